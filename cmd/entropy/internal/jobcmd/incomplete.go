package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

func onWorker(j *entropy.Job) bool { return j.State == entropy.Assigned || j.State == entropy.Running }

// checkArrived returns an error if artifacts of a job are still on its worker. Attempt 0 means the job's result.
func checkArrived(ctx context.Context, service cli.Client, j *entropy.Job, attempt int) error {
	if j.State == entropy.Canceled || shipped.Is(&j.Spec) && j.State.Terminal() {
		return changes.CheckArrived(j)
	}
	if !onWorker(j) || attempt != 0 && attempt != j.Attempt {
		return nil
	}
	x, err := service.Explain(ctx, j.ID)
	if err == nil && slices.ContainsFunc(x.Causes, func(c jobs.Hurdle) bool { return c.Code == floor.Hurdle }) {
		return entropy.Errorf(entropy.CodeConflict, "job %s: %s", cli.JobRef(j), x.Summary).WithHint("%s", floor.AdviceFor(x.Summary))
	}
	return err
}

// lateFiles returns the error of the first array that has partly failed, or else of the first job whose artifacts have not arrived.
func lateFiles(all []jobFiles) (err error) {
	var partial error
	for i := range all {
		err, partial = cmp.Or(err, all[i].late), cmp.Or(partial, all[i].partial)
	}
	if partial != nil && err != nil {
		return fmt.Errorf("%w; %v", partial, err) //nolint:errorlint // the first error decides the exit code
	}
	return cmp.Or(partial, err)
}

// warnIncomplete warns if some of a job's output was lost, or waits on its worker.
func (p *logPrinter) warnIncomplete(ctx context.Context, j *entropy.Job) {
	newest, _ := newestStarted(j)
	number := cmp.Or(p.flags.attempt, newest, j.Attempt)
	var notes []string
	for i := range j.Attempts {
		if j.Attempts[i].Number == number {
			notes = j.Attempts[i].Notes
		}
	}
	if onWorker(j) && number == j.Attempt {
		x, _ := p.service.Explain(ctx, j.ID) // the warning is optional
		notes = slices.DeleteFunc(x.Notes, func(note string) bool { return !reasons.OutputWaits.In(note) })
	}
	lost := reasons.NotStored
	if p.flags.stderr {
		lost = reasons.StderrNotStored
	}
	for _, note := range notes {
		if lost.In(note) || reasons.OutputWaits.In(note) {
			p.a.Notef("warning: job %s: %s", cli.JobRef(j), cli.Printable(note))
		}
	}
}
