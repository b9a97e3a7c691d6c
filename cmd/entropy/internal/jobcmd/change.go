package jobcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

const cancelLong = `Cancel jobs. A queued job is canceled immediately. A running job is canceled once its
processes have exited or its lease has expired. Canceling a job twice is harmless.

A canceled named actor loses its state, so flags cancel one only if they include --name
or --label entropy.kind=KIND, and entropy ps lists one only then. Jobs given as arguments or on
standard input are always canceled. Canceling a runner, whose name is KIND/, loses nothing.
Until a message creates a new actor of the same name, entropy retry brings the old one back.`

const cancelExample = `  entropy cancel 17
  entropy cancel --user alice --yes    # all of a user's jobs, except named actors
  entropy cancel --queue night --state pending --yes`

func cancelCommand(a *cli.App) *cobra.Command {
	r := &entropy.BulkRequest{Verb: entropy.VerbCancel}
	c := &cobra.Command{
		Use:     "cancel JOB… | - | --queue Q --yes",
		Short:   "Cancel jobs",
		Long:    cancelLong,
		Example: cancelExample,
	}
	c.Flags().StringVar(&r.Operation.Reason, "reason", "", "`TEXT` to record as the reason in the event log")
	c.Flags().StringVar(&r.Filter.User, "user", "", "select jobs submitted by this `USER`")
	return changeCommand(a, c, r, func(ctx context.Context, args []string) error {
		cancel := &change{bulk: r, reason: r.Operation.Reason, do: cli.Client.Cancel, say: func(j *entropy.Job) string {
			if j.State.Terminal() {
				return string(j.ID) + "  " + string(j.State)
			}
			return string(j.ID) + "  cancel requested, " + string(j.State) + " until its processes are gone"
		}}
		err := cancel.apply(ctx, a, args)
		noteCanceledActors(ctx, a, cancel.service, cancel.actors)
		return err
	})
}

const retryLong = `Submit a new job with the specification of a finished one, and print the new job's ID.
Retrying an array creates a new array of the members that have not succeeded, in the array or
in an earlier retry. A member, such as 17.3, then means its latest run.

Flags such as --mem and --here change the new jobs as in entropy edit, and arguments after
"--" replace the command. Later retries keep the changes. --queue, --name and --label select jobs.

The new job starts from the beginning, and a copy of your directory lacks the files that the old
job wrote. With --resume, it starts with those files and the old job's last checkpoint, and a
failed or canceled actor with its saved state, waiting messages and timers.

Retrying a lost job creates no new job: it stops waiting for the worker, and requeues the job.
Retrying a named actor ends its backoff or, if its turn is running, restarts its runner. Retrying
a canceled one brings it back with its state and timers, unless a new actor has taken its name.
Messages that the cancel rejected stay rejected. Flags select named actors only if they include
--name or --label entropy.kind=KIND.`

func retryCommand(a *cli.App) *cobra.Command {
	r := &entropy.BulkRequest{Verb: entropy.VerbRetry}
	c := &cobra.Command{
		Use:     "retry JOB… | - | --queue Q --yes",
		Short:   "Run finished jobs again as new jobs",
		Long:    retryLong,
		Example: "  entropy retry 17 --project . --mem 8G\n  entropy retry --queue night --state failed --yes",
	}
	var f submit.Flags
	f.Register(c.Flags(), submit.RetryOptions...)
	c.Flags().StringVar(&r.Operation.Reason, "reason", "", "`TEXT` to record as the reason in the event log")
	c.Flags().BoolVar(&r.Dependents, "dependents", false, "also retry the jobs that failed because they depend on these, all in one transaction")
	c.Flags().BoolVar(&r.Resume, "resume", false, "start with the job's files and last checkpoint, or an actor's state and messages")
	c.Flags().Func("failed", "select the failed jobs with these `NUMBERS`, such as 6-9,14, unless they have been retried", func(list string) (err error) {
		r.Failed, err = appendNumbers(r.Failed, list)
		return err
	})
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if name := f.GivenOption(); name != "" && len(args) == 0 {
			return cli.Usagef("--%s applies only to jobs or arrays that are given as arguments", name)
		}
		return nil
	}
	return changeCommand(a, c, r, func(ctx context.Context, args []string) error {
		if err := submit.RefuseStdin(a); err != nil && !slices.Contains(args, "-") {
			return err
		}
		if dash := c.ArgsLenAtDash(); dash > 0 {
			return retryInBulk(ctx, a, r, &f, args[:dash], args[dash:])
		}
		if r.Dependents || r.Resume || f.GivenOption() != "" {
			return retryInBulk(ctx, a, r, &f, args, nil)
		}
		var index *reruns.Index
		retry := func(service cli.Client, ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
			index = cmp.Or(index, reruns.NewIndex(service))
			warnOfRerun(ctx, a, service, index, id, false)
			j, err := service.Retry(ctx, id, op)
			if err == nil && j.Spec.Named == nil {
				noteRetriedCopy(ctx, a, service, j, nil)
			} else if err == nil {
				noteRetriedActor(ctx, a, service, id, j)
			}
			return j, err
		}
		return (&change{reason: r.Operation.Reason, do: retry, say: func(j *entropy.Job) string { return string(j.ID) }}).apply(ctx, a, args)
	})
}

// retryInBulk retries the named jobs with options that only a bulk request has.
func retryInBulk(ctx context.Context, a *cli.App, r *entropy.BulkRequest, f *submit.Flags, args, argv []string) (err error) {
	var service cli.Client
	if service, r.IDs, err = cli.ConnectJobs(ctx, a, args); err != nil || len(r.IDs) == 0 {
		return err
	}
	index := reruns.NewIndex(service)
	for _, id := range r.IDs {
		if r.Resume {
			if err := awaitCheckpoint(ctx, a, service, id); err != nil {
				return err
			}
		}
		warnOfRerun(ctx, a, service, index, id, r.Resume)
	}
	if f.GivenOption() != "" || len(argv) > 0 {
		if r.Changes, err = f.RetryChanges(ctx, a, r.IDs, argv); err != nil {
			return err
		}
	}
	return bulk(ctx, a, r, true)
}

// warnOfRerun warns if an earlier retry of the job has succeeded or is still unfinished. It also warns if the job is an
// array member that succeeded, because the array then keeps the original result and ignores the retry's, or if the retry
// leaves a checkpoint or an actor's state behind.
func warnOfRerun(ctx context.Context, a *cli.App, service cli.Client, index *reruns.Index, id entropy.JobID, resume bool) {
	j, err := service.Job(ctx, id)
	if err == nil && !resume && j.ActorResumable() {
		a.Notef("warning: the new actor starts empty; to continue with the old state and messages, cancel it and run: entropy retry --resume %s", cli.JobRef(j))
	} else if err == nil && !resume && reruns.Unsuccessful(j) && (len(j.Checkpoints) > 0 || shipped.CheckpointSender(j) != "") {
		a.Notef("warning: the new job starts from the beginning; to continue from the checkpoint, cancel it and run: entropy retry --resume %s", cli.JobRef(j))
	}
	switch {
	case err != nil || j.Array != nil || j.Spec.Named != nil: // the retry request itself reports errors, and skips array members that were already retried
	case j.State == entropy.Succeeded && j.Spec.Array != nil && j.Spec.RetryOf == "":
		a.Notef("warning: member %s has succeeded, so its array keeps that result, and the retry's is only under the new ID; "+
			"to get all results in one array, submit it again", id)
	case reruns.Unsuccessful(j):
		runs, err := index.Runs(ctx, j)
		if again := reruns.Current(runs); err == nil && !reruns.Unsuccessful(again) && (j.OriginalArray() == "" || !again.State.Terminal()) {
			a.Notef("warning: job %s has already been retried as job %s (%s); this runs it once more", cli.JobRef(j), cli.JobRef(again), again.State)
		}
	}
}

// warnOfStaleDependents names the jobs that ran after a retried job because of ":end", and so were not retried. Each
// search reads many jobs, so it covers only the first few items. The warning is optional, so errors are ignored.
func warnOfStaleDependents(ctx context.Context, a *cli.App, service cli.Client, items []jobs.BulkItem) {
	var stale []string
	for _, it := range items[:min(len(items), 10)] {
		if it.New == "" {
			continue
		}
		page, _ := service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Collapse: true, Search: string(it.ID)})
		for _, j := range page.Jobs {
			ran := j.State == entropy.Succeeded || j.State == entropy.Running
			retried := slices.ContainsFunc(items, func(o jobs.BulkItem) bool { return o.ID == j.ID || o.New == j.ID })
			if ran && !retried && slices.ContainsFunc(j.Spec.After, func(d entropy.Dependency) bool { return d.Job == it.ID && d.On == jobs.OnEnd }) &&
				!slices.Contains(stale, numberAndName(j)) {
				stale = append(stale, numberAndName(j))
			}
		}
	}
	if len(stale) > 0 {
		a.Notef("warning: dependents that already ran because of :end are not retried, so they keep their old results: %s", cli.Printable(human.Some(stale, 5)))
	}
}
