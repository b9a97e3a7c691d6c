package fleetcmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

const evacuateLong = `Make a worker save its jobs and hand them back by a deadline. It takes no new jobs,
lets those finish that can, asks the others to save, and uploads their checkpoints. The jobs
are requeued without using an attempt or a loss. Jobs with --no-retry keep running.

The command waits and lists the outcome for each job. It fails if a job is still running or
a checkpoint was not uploaded. Interrupting it does not end the evacuation; entropy worker
resume does.`

func evacuateCommand(a *cli.App) *cobra.Command {
	var reason string
	var within time.Duration
	c := &cobra.Command{
		Use:     "evacuate NAME",
		Short:   "Make a worker save its jobs and hand them back by a deadline",
		Long:    evacuateLong,
		Example: "  entropy worker evacuate lab-3 --within 2m\n  entropy worker resume lab-3",
		Args:    cli.Argument(1, 1, "a worker's name"),
	}
	cli.DurationVar(c.Flags(), &within, "within", 2*time.Minute, "`TIME` that the jobs have to finish, or to save and upload")
	c.Flags().StringVar(&reason, "reason", "", "reason to show in the worker's state")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("worker name", args[0]); err != nil {
			return err
		}
		if err := CheckWithin(within); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		id, op := entropy.WorkerID(args[0]), entropy.Operation{ID: entropy.NewID(), Reason: reason, Within: entropy.Duration(within)}
		_, err = cli.Patiently(ctx, a, func() (entropy.WorkerInfo, error) { return service.SetWorker(ctx, id, jobs.WorkerEvacuate, op) })
		if err != nil {
			return err
		}
		poll := evacuation.Ordered(func(ctx context.Context) (entropy.WorkerInfo, error) { return findWorker(ctx, a, service, id) })
		if err := AwaitEvacuation(ctx, a, within, poll); err != nil || a.Global.Output != cli.OutputText {
			return err
		}
		return a.Printf("Worker %s is evacuated. To end the evacuation, run: entropy worker resume %[1]s\n", id)
	})
}

func findWorker(ctx context.Context, a *cli.App, service cli.Client, id entropy.WorkerID) (entropy.WorkerInfo, error) {
	workers, err := cli.Patiently(ctx, a, func() ([]entropy.WorkerInfo, error) { return service.Workers(ctx) })
	if err != nil {
		return entropy.WorkerInfo{}, err
	}
	if i := slices.IndexFunc(workers, func(w entropy.WorkerInfo) bool { return w.ID == id }); i >= 0 {
		return workers[i], nil
	}
	return entropy.WorkerInfo{}, entropy.Errorf(entropy.CodeNotFound, "worker %s no longer exists", id)
}

// CheckWithin checks the value of --within.
func CheckWithin(within time.Duration) error {
	if within <= 0 || within > jobs.MaxEvacuation {
		return cli.Usagef("--within must be more than 0 and at most 24h, not %s", within).WithHint("use a time such as 30s or 2m")
	}
	return nil
}

// AwaitEvacuation waits for the end of an evacuation, and prints the outcome for each job.
func AwaitEvacuation(ctx context.Context, a *cli.App, within time.Duration, poll evacuation.Poll) error {
	report, err := evacuation.Await(ctx, within, poll)
	if report == nil {
		return err
	}
	if failed := a.One(report, func() error { return drawEvacuation(a, report) }); failed != nil {
		return errors.Join(err, failed)
	}
	return err
}

func drawEvacuation(a *cli.App, report *jobs.Evacuation) error {
	if len(report.Jobs) == 0 {
		return nil
	}
	t := new(cli.Table)
	t.Row("JOB", "OUTCOME", "DETAIL")
	for _, j := range report.Jobs {
		t.Row(string(j.JobID), evacuation.Words(j.State), j.Detail)
	}
	if err := t.Write(a.Stdout); err != nil || report.Omitted == 0 {
		return err
	}
	return a.Printf("and %d more jobs\n", report.Omitted)
}
