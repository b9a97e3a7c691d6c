package fleetcmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const queueLong = `Pause queues and limit how many of their jobs run at once.

A queue exists as soon as a job names it, and has no limits by default. Pausing a queue
stops its waiting jobs from starting; running jobs are not affected.`

func queueCommand(a *cli.App) *cobra.Command {
	group := a.Group(&cobra.Command{Use: "queue", Short: "Pause and limit queues", Long: queueLong})
	ls := lsCommand("List paused or limited queues")
	group.AddCommand(a.ClientCommand(ls, func(ctx context.Context, client cli.Client, _ []string) error {
		p, err := client.Policy(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, queuesOf(&p), queueTable)
	}))
	group.AddCommand(
		queueChange(a, "pause NAME", "Stop a queue's jobs from starting", func(q *service.QueuePolicy, reason string) { q.Paused, q.Reason = true, reason }),
		queueChange(a, "resume NAME", "Let a paused queue's jobs start again", func(q *service.QueuePolicy, _ string) { q.Paused, q.Reason = false, "" }),
		queueSetCommand(a), queueShowCommand(a), queueRemoveCommand(a))
	return group
}

func queueShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a queue's state and limits", Args: cli.Argument(1, 1, "a queue's name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("queue", args[0]); err != nil {
			return err
		}
		client, err := a.Connect()
		if err != nil {
			return err
		}
		p, err := client.Policy(ctx)
		if err != nil {
			return err
		}
		q := namedQueue{args[0], p.Queues[args[0]]} // queues exist implicitly, and have no limits by default
		return a.One(q, func() error { return queueTable([]namedQueue{q}).Write(a.Stdout) })
	})
}

const queueRemoveLong = `Remove a queue's limits, and resume it if it is paused. Its jobs are not canceled,
and new jobs can still name the queue.`

func queueRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME", Aliases: []string{"delete"}, Short: "Remove a queue's limits and resume it",
		Long: queueRemoveLong, Args: cli.Argument(1, 1, "a queue's name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		name := args[0]
		_, err := changePolicy(ctx, a, "", func(p *entropy.Policy) error {
			if _, ok := p.Queues[name]; !ok {
				return entropy.Errorf(entropy.CodeNotFound, "queue %q has no settings to remove", name).WithHint("list the paused or limited queues with: entropy queue ls")
			}
			p.Queues = maps.Clone(p.Queues)
			delete(p.Queues, name)
			return nil
		})
		if err != nil {
			return err
		}
		return a.One(namedQueue{Name: name}, func() error { return a.Printf("%s  open, no limit\n", name) })
	})
}

// namedQueue is a queue's name and policy, for output.
type namedQueue struct {
	Name string `json:"name"`
	service.QueuePolicy
}

func queuesOf(p *entropy.Policy) []namedQueue {
	var queues []namedQueue
	for _, name := range slices.Sorted(maps.Keys(p.Queues)) {
		queues = append(queues, namedQueue{name, p.Queues[name]})
	}
	return queues
}

func queueTable(queues []namedQueue) *cli.Table {
	t := new(cli.Table)
	t.Row("QUEUE", "STATE", "MAX RUNNING", "MAX RETRYING", "REASSIGN AFTER")
	for _, q := range queues {
		state := "open"
		if q.Paused {
			state = "paused" + human.InBrackets(q.Reason)
		}
		t.Row(q.Name, state, limit(q.MaxRunning), limit(q.MaxRetrying), cmp.Or(shownDuration(q.ReassignAfter), "policy default"))
	}
	return t
}

func queueChange(a *cli.App, use, short string, change func(q *service.QueuePolicy, reason string)) *cobra.Command {
	var reason string
	c := &cobra.Command{Use: use, Short: short, Args: cli.Argument(1, 1, "a queue's name")}
	c.Flags().StringVar(&reason, "reason", "", "reason to show in the queue's state")
	return a.Command(c, func(ctx context.Context, args []string) error {
		return changeQueue(ctx, a, args[0], reason, func(q *service.QueuePolicy) { change(q, reason) })
	})
}

func queueSetCommand(a *cli.App) *cobra.Command {
	var running, retrying int
	var reassign time.Duration
	c := &cobra.Command{Use: "set NAME", Short: "Set a queue's limits",
		Long: "Set a queue's limits. Limits that you omit are unchanged.", Args: cli.Argument(1, 1, "a queue's name"),
		Example: "  entropy queue set gpu --max-running 8"}
	s := c.Flags()
	s.IntVar(&running, "max-running", 0, "run at most `N` of its jobs at once; 0 means no limit")
	s.IntVar(&retrying, "max-retrying", 0, "allow at most `N` of its retried jobs to be queued or running at once; 0 means no limit")
	cli.DurationVar(s, &reassign, "reassign-after", 0,
		"reassign an unresponsive worker's jobs after this `DURATION`, unless a job sets its own; 0 uses the policy's value")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if s.NFlag() == 0 {
			return cli.Usagef("no setting was given").WithHint("set a limit, as in entropy queue set %s --max-running 8", args[0])
		}
		return changeQueue(ctx, a, args[0], "", func(q *service.QueuePolicy) {
			if s.Changed("max-running") {
				q.MaxRunning = running
			}
			if s.Changed("max-retrying") {
				q.MaxRetrying = retrying
			}
			if s.Changed("reassign-after") {
				q.ReassignAfter = entropy.Duration(reassign)
			}
		})
	})
}

// changeQueue changes one queue's policy and shows it. A queue without any limit
// is left out of the policy.
func changeQueue(ctx context.Context, a *cli.App, name, reason string, change func(*service.QueuePolicy)) error {
	if err := core.ValidateID("queue", name); err != nil {
		return err
	}
	p, err := changePolicy(ctx, a, reason, func(p *entropy.Policy) error {
		q := p.Queues[name]
		change(&q)
		p.Queues = maps.Clone(p.Queues)
		if p.Queues == nil {
			p.Queues = make(map[string]service.QueuePolicy)
		}
		if p.Queues[name] = q; q == (service.QueuePolicy{}) {
			delete(p.Queues, name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	q := namedQueue{name, p.Queues[name]}
	return a.One(q, func() error { return a.Printf("%s  %s\n", name, queueWords(q.QueuePolicy)) })
}
