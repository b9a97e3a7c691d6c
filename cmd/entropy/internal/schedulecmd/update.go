package schedulecmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
)

const updateLong = `Change a schedule. It keeps its history, and jobs that it has already submitted run on
unchanged. Only the settings that you give change. A new --cron or --zone applies from now on.

The job flags work as in entropy clone. Arguments after "--" replace the command; a local
script or program is uploaded again. --input adds a file, or replaces the input of the same
name, and --array "" removes the array. For a schedule of actions, only the times and
policies can change.

Whoever changes the job becomes its owner: its jobs then run as that user.`

// timing lists the flags of "schedule update" that apply to the schedule rather than to its job.
var timing = []string{"cron", "zone", "catch-up", "catch-up-max", "overlap"}

func updateCommand(a *cli.App) *cobra.Command {
	var cron, zone, catchUp, overlap, reason string
	var most int
	c := &cobra.Command{Use: "update NAME [flags] [-- ARGV…]", Short: "Change a schedule's times or its job", Long: updateLong,
		Example: `  entropy schedule update nightly --cron "30 2 * * *"
  entropy schedule update nightly --mem 8G -- ./backup --full`}
	s := c.Flags()
	job := submit.NewTemplate(s)
	s.StringVar(&cron, "cron", "", "`CRON` expression that sets when it fires")
	s.StringVar(&zone, "zone", "", "time `ZONE` of the cron expression, such as Europe/Berlin")
	s.StringVar(&catchUp, "catch-up", "", "`POLICY` for missed runs: none, last or all")
	s.IntVar(&most, "catch-up-max", 0, "with --catch-up all, run only the latest `N` missed runs")
	s.StringVar(&overlap, "overlap", "", "`POLICY` if an earlier run has not finished: allow or skip")
	s.StringVar(&reason, "reason", "", "`TEXT` to record as the reason in the event log")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := nameThenCommand(c, args); err != nil {
			return err
		}
		for _, name := range timing { // the control plane reads a zero value as "unchanged"
			if f := s.Lookup(name); f.Changed && f.Value.String() == f.DefValue {
				return cli.Usagef("--%s cannot be %q", name, f.DefValue)
			}
		}
		change := entropy.ScheduleSpec{Name: args[0], Cron: cron, Zone: zone,
			CatchUp: schedules.CatchUp(catchUp), CatchUpMax: most, Overlap: schedules.Overlap(overlap)}
		if job.Changed() || len(args) > 1 {
			if err := changeJob(ctx, a, job, &change, args[1:]); err != nil {
				return err
			}
		} else if !slices.ContainsFunc(timing, s.Changed) {
			return cli.Usagef("nothing to change").WithHint("give the new settings as flags, or a new command after --")
		}
		return update(ctx, a, change, entropy.Operation{ID: entropy.NewID(), Reason: reason})
	})
}

// changeJob applies the flags and the new command (argv) to the schedule's current job, and stores the result in the
// given schedule update.
func changeJob(ctx context.Context, a *cli.App, job *submit.Template, change *entropy.ScheduleSpec, argv []string) error {
	old, err := schedule(ctx, a, change.Name, 0)
	if err != nil {
		return err
	}
	if len(old.Action) > 0 {
		return cli.Usagef("schedule %s requests an action, so job flags and a command do not apply", old.Name).
			WithHint("to change the action, run entropy schedule delete %s and create it again", old.Name)
	}
	if err := job.Change(ctx, a, &old.ScheduleSpec, argv); err != nil {
		return err
	}
	change.Job, change.Array, change.Hold = old.Job, old.Array, old.Hold
	return nil
}

func update(ctx context.Context, a *cli.App, change entropy.ScheduleSpec, op entropy.Operation) error {
	if err := schedules.ValidateScheduleName(change.Name); err != nil {
		return err
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	info, err := cli.Patiently(ctx, a, func() (entropy.ScheduleInfo, error) { return service.UpdateSchedule(ctx, change, op) })
	if err != nil {
		return err
	}
	if change.HasWork() {
		if r := info.Replaced; r != nil && r.Version == info.Version {
			a.Notef("you changed another user's job, so the schedule's jobs now run as %s", r.Principal)
		}
		defer warnUnfit(ctx, a, service, &info.Job)
	}
	return a.One(info, func() error {
		return a.Printf("%s  %s, next %s\n", info.Name, scheduleState(&info.Schedule), nextOf(&info))
	})
}
