package fleetcmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const policyCommandLong = `Say how the actions of one command may be carried out; "*" stands for those that are
not named. What is not given stays as it is.

The mode is allow, ask (a human approves first, another than who asked), dry_run
(only dry runs) or deny. --rate is how many orders are issued in a second, --burst
how many at once. After --break-after failed attempts in a row, nothing is issued
for --break-for; then one order is, whose outcome decides.

A command that the control plane can carry out itself is a subscriber's from when an
executor has a token for it, whether that is there or not. --executor fabric gives it
back to the control plane, --executor subscriber keeps it for who has no token, and
--executor '' leaves it to the tokens.`

func policyCommandCommand(a *cli.App) *cobra.Command {
	var mode, reason, executor string
	var rate float64
	var burst, breakAfter int
	var breakFor time.Duration
	var reset bool
	c := &cobra.Command{Use: "command NAME", Short: "Say how the actions of a command may be carried out", Long: policyCommandLong, Args: cli.Argument(1, 1, "a command, or *"),
		Example: `  entropy policy command deploy --mode ask
  entropy policy command restart_job --rate 0.5 --burst 3 --break-after 5
  entropy policy command restart_job --executor fabric
  entropy policy command deploy --reset`}
	s := c.Flags()
	s.StringVar(&mode, "mode", "", "allow, ask, dry_run or deny")
	s.Float64Var(&rate, "rate", 0, "orders in a second, 0 for no limit")
	s.IntVar(&burst, "burst", 0, "orders at once after a pause")
	s.IntVar(&breakAfter, "break-after", 0, "failed attempts in a row that break the circuit, 0 for none")
	cli.DurationVar(s, &breakFor, "break-for", 0, "how long it stays broken (default 30s)")
	s.StringVar(&executor, "executor", "", "who carries it out: fabric, subscriber, or '' for who has a token for it")
	s.BoolVar(&reset, "reset", false, "forget what was said of this command")
	s.StringVar(&reason, "reason", "", "why, for people; recorded with the event")
	return a.Command(c, func(ctx context.Context, args []string) error {
		given := c.Flags().Changed
		p, err := changePolicy(ctx, a, reason, func(p *entropy.Policy) error {
			if p.Commands == nil {
				p.Commands = make(map[string]entropy.CommandPolicy)
			}
			now := p.Commands[args[0]]
			if given("mode") {
				now.Mode = entropy.CommandMode(mode)
			}
			if given("rate") {
				now.Rate = rate
			}
			if given("burst") {
				now.Burst = burst
			}
			if given("break-after") {
				now.BreakAfter = breakAfter
			}
			if given("break-for") {
				now.BreakFor = entropy.Duration(breakFor)
			}
			if given("executor") {
				now.Executor = entropy.CommandExecutor(executor)
			}
			withdrawn := given("executor") && now == entropy.CommandPolicy{} // nothing is left: "*" is in force again
			if p.Commands[args[0]] = now; reset || withdrawn {
				delete(p.Commands, args[0])
			}
			return p.Validate()
		})
		if err != nil {
			return err
		}
		return a.One(p, func() error { return policyTable(&p).Write(a.Stdout) })
	})
}

var executorWords = map[entropy.CommandExecutor]string{
	entropy.ByFabric: "carried out by the control plane", entropy.BySubscriber: "carried out by a subscriber",
}

// commandWords is the policy of a command on one line.
func commandWords(c entropy.CommandPolicy) string {
	words := []string{string(entropy.CommandAllow)}
	if c.Mode != "" {
		words[0] = string(c.Mode)
	}
	if c.Rate > 0 {
		words = append(words, cli.Float(c.Rate)+" a second, "+strconv.Itoa(c.BurstOrDefault())+" at once")
	}
	if c.BreakAfter > 0 {
		words = append(words, "rests "+c.BreakForOrDefault().String()+" after "+strconv.Itoa(c.BreakAfter)+" failures")
	}
	if c.Executor != "" {
		words = append(words, executorWords[c.Executor])
	}
	return strings.Join(words, ", ")
}
