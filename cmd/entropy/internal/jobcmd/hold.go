package jobcmd

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const holdLong = `Prevent jobs from starting until entropy release. Running attempts continue. Holding an
array holds all its members. A held named actor keeps receiving messages, but begins no turn.
Flags select named actors only if they include --name or --label entropy.kind=KIND.`

func holdCommand(a *cli.App) *cobra.Command {
	r := &entropy.BulkRequest{Verb: entropy.VerbHold}
	c := &cobra.Command{Use: "hold JOB… | - | --queue Q --yes", Short: "Prevent jobs from starting", Long: holdLong,
		Example: "  entropy hold --queue night --reason 'cooling is down' --yes"}
	c.Flags().StringVar(&r.Operation.Reason, "reason", "", "`TEXT` to record as the reason in the event log")
	return changeCommand(a, c, r, func(ctx context.Context, args []string) error {
		return (&change{bulk: r, reason: r.Operation.Reason, do: cli.Client.Hold, say: idAndState}).apply(ctx, a, args)
	})
}

func idAndState(j *entropy.Job) string { return string(j.ID) + "  " + stateOf(j) }

const releaseLong = `Release held jobs. A released job is queued as if it had just been submitted.

A persistent or named actor is held after its last allowed failure, and retries at growing
intervals. Releasing it retries at once. If one message causes the failures, --skip rejects
that message; entropy job shows its number.`

func releaseCommand(a *cli.App) *cobra.Command {
	r := &entropy.BulkRequest{Verb: entropy.VerbRelease}
	c := &cobra.Command{Use: "release JOB… | - | --queue Q --yes", Short: "Release held jobs", Long: releaseLong,
		Example: "  entropy release 17\n  entropy release --skip 42 counter"}
	skip := c.Flags().Uint64("skip", 0, "first reject the actor's waiting message with this `NUMBER`")
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if c.Flags().Changed("skip") && (*skip == 0 || len(args) != 1 || args[0] == "-") {
			return cli.Usagef("--skip needs a message number of at least 1, and exactly one actor")
		}
		return nil
	}
	return changeCommand(a, c, r, func(ctx context.Context, args []string) error {
		if *skip > 0 {
			return (&change{do: skipMessage(*skip), say: idAndState}).apply(ctx, a, args)
		}
		return (&change{bulk: r, do: cli.Client.Release, say: idAndState}).apply(ctx, a, args)
	})
}

func prioritizeCommand(a *cli.App) *cobra.Command {
	r := &entropy.BulkRequest{Verb: entropy.VerbPrioritize}
	var priority string
	c := &cobra.Command{Use: "prioritize --priority N JOB… | - | --queue Q --yes", Short: "Change the priority of jobs",
		Long:    "Change the priority of jobs. The new priority, from -100 to 100, replaces the submitted one.",
		Example: "  entropy prioritize --priority 50 17"}
	c.Flags().StringVar(&priority, "priority", "", "new priority, a `NUMBER` from -100 to 100; higher runs first (required)")
	read := func(_ *cobra.Command, _ []string) (err error) {
		if r.Priority, err = strconv.Atoi(priority); err != nil || r.Priority < jobs.MinPriority || r.Priority > jobs.MaxPriority {
			return cli.Usagef("--priority must be an integer from %d to %d, not %q", jobs.MinPriority, jobs.MaxPriority, priority)
		}
		return nil
	}
	c.PreRunE = read
	return changeCommand(a, c, r, func(ctx context.Context, args []string) error {
		set := func(s cli.Client, ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
			return s.Prioritize(ctx, id, r.Priority, op)
		}
		say := func(j *entropy.Job) string { return string(j.ID) + "  priority " + strconv.Itoa(r.Priority) }
		return (&change{bulk: r, do: set, say: say}).apply(ctx, a, args)
	})
}
