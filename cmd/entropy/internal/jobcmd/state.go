package jobcmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const stateLong = `Print the state that an actor has saved, or nothing if there is none. Inside an actor, JOB
defaults to the actor itself.

--save stores a new state together with the actor's position: its next attempt receives only
what entropy recv has not printed so far, and the children that it submits are new. The state
is JSON of at most 64 KiB, @FILE, or - for standard input.

--sleep then gives up the process and the slot until the next message, timer or child's end.
It exits with 75, and the job must exit with that code too, so call it with exec.
See docs/reference/actors.md.`

func stateCommand(a *cli.App) *cobra.Command {
	var save string
	var sleep bool
	c := &cobra.Command{Use: "state [JOB]", Short: "Print or save the state of an actor", Long: stateLong, Args: cli.Argument(0, 1, "a job"),
		Example: "  total=$(entropy state)\n  exec entropy state --save \"$total\" --sleep"}
	c.Flags().StringVar(&save, "save", "", "save this `JSON`, inside an actor")
	c.Flags().BoolVar(&sleep, "sleep", false, "with --save, sleep until something happens")
	return a.Command(c, func(ctx context.Context, args []string) error {
		switch saves := c.Flags().Changed("save"); {
		case saves && len(args) > 0:
			return cli.Usagef("--save takes no job: only an actor itself can save its state")
		case saves:
			return saveState(ctx, a, save, sleep)
		case sleep:
			return cli.Usagef("--sleep requires --save; an actor without state saves null")
		}
		service, id, err := ownMailbox(a, "state without a job")
		if len(args) > 0 {
			service, id, err = cli.ConnectJob(ctx, a, args[0])
		}
		if err != nil {
			return err
		}
		state, err := service.LoadState(ctx, id)
		if err == nil && state.Value != nil && len(args) > 0 {
			err = checkNotRemoved(ctx, service, id, args[0])
		}
		if err != nil {
			return err
		}
		return a.One(state, func() error {
			if state.Value == nil {
				return nil
			}
			return printBody(a, state.Value)
		})
	})
}

// checkNotRemoved fails if ref is the name of a canceled actor. Its job keeps the last state, but the name no longer has one.
func checkNotRemoved(ctx context.Context, service cli.Client, id entropy.JobID, ref string) error {
	j, err := service.Job(ctx, id)
	if err != nil || j.Spec.Named == nil || ref != j.Spec.Name || !j.State.Terminal() && !j.CancelRequested {
		return err
	}
	return entropy.Errorf(entropy.CodeNotFound, "actor %q was canceled, so it has no state; its next message creates a new actor", ref).
		WithHint("print the state that it had with entropy state %s, or bring it back with entropy retry %[1]s", cli.JobRef(j))
}

func saveState(ctx context.Context, a *cli.App, arg string, sleep bool) error {
	service, self, err := ownMailbox(a, "state --save")
	if err != nil {
		return err
	}
	body, invalid := mailBody(a, arg)
	through, lost := position(a, receivedCounter)
	ends, err := position(a, endsCounter)
	if err := cmp.Or(invalid, lost, err); err != nil {
		return err
	}
	if err := service.SaveState(ctx, self, jobs.ActorState{Value: body, Through: value(through), Ends: ends, Sleep: sleep}); err != nil || !sleep {
		return err
	}
	return snooze(a, 0)
}
