package fleetcmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const policyCommandLong = `Set the policy for the actions of one command. "*" sets the default for all commands that
have no policy of their own. Settings that you omit are unchanged.

--mode is allow, ask (a user other than the requester must approve), dry_run (only dry runs)
or deny. --rate and --burst limit how fast orders are sent to executors. After --break-after
consecutive failures, a circuit breaker stops orders for --break-for; one trial order then
decides whether they resume.

The control plane stops executing a built-in command as soon as an executor has a token for
it, even if that executor is not running. --executor fabric makes the control plane execute
it anyway, --executor subscriber leaves it to external executors even without a token, and
--executor '' restores the default.`

func policyCommandCommand(a *cli.App) *cobra.Command {
	var mode, reason, executor string
	var rate float64
	var burst, breakAfter int
	var breakFor time.Duration
	var reset bool
	c := &cobra.Command{Use: "command NAME", Short: "Set the approval mode and rate limit of an action command",
		Long: policyCommandLong, Args: cli.Argument(1, 1, "a command name or *"),
		Example: `  entropy policy command deploy --mode ask
  entropy policy command restart_job --rate 0.5 --burst 3 --break-after 5
  entropy policy command restart_job --executor fabric
  entropy policy command deploy --reset`}
	s := c.Flags()
	s.StringVar(&mode, "mode", "", "approval `MODE`: allow, ask, dry_run or deny")
	s.Float64Var(&rate, "rate", 0, "maximum orders per second; 0 means no limit")
	s.IntVar(&burst, "burst", 0, "maximum orders sent at once after an idle period")
	s.IntVar(&breakAfter, "break-after", 0, "consecutive failed attempts that open the circuit breaker; 0 disables it")
	cli.DurationVar(s, &breakFor, "break-for", 0, "how long the circuit breaker stays open (default 30s)")
	s.StringVar(&executor, "executor", "", "`EXECUTOR` of the command: fabric (the control plane), subscriber, or '' to decide by executor tokens")
	s.BoolVar(&reset, "reset", false, "remove this command's policy")
	s.StringVar(&reason, "reason", "", "reason to record in the event log")
	return a.Command(c, func(ctx context.Context, args []string) error {
		given := c.Flags().Changed
		p, err := changePolicy(ctx, a, reason, func(p *entropy.Policy) error {
			if p.Commands == nil {
				p.Commands = make(map[string]actions.CommandPolicy)
			}
			now := p.Commands[args[0]]
			if given("mode") {
				now.Mode = actions.CommandMode(mode)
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
				now.Executor = actions.CommandExecutor(executor)
			}
			withdrawn := given("executor") && now == actions.CommandPolicy{} // no settings remain, so the default policy ("*") applies again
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

var executorWords = map[actions.CommandExecutor]string{
	actions.ByFabric: "executed by the control plane", actions.BySubscriber: "executed by a subscriber",
}

// commandWords formats a command's policy as one line.
func commandWords(c actions.CommandPolicy) string {
	words := []string{string(actions.CommandAllow)}
	if c.Mode != "" {
		words[0] = string(c.Mode)
	}
	if c.Rate > 0 {
		words = append(words, cli.Float(c.Rate)+" per second, "+strconv.Itoa(c.BurstOrDefault())+" at once")
	}
	if c.BreakAfter > 0 {
		words = append(words, "pauses "+c.BreakForOrDefault().String()+" after "+strconv.Itoa(c.BreakAfter)+" failures")
	}
	if c.Executor != "" {
		words = append(words, executorWords[c.Executor])
	}
	return strings.Join(words, ", ")
}
