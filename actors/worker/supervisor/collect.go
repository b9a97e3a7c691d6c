package supervisor

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

// stampProject records the time at which the project's files were in place, so that files written later count as the
// job's output. Comparing content is not enough: a project often contains results of an earlier run, which the job may
// rewrite unchanged.
func (r *run) stampProject() (err error) {
	if r.plan.Project == "" || len(r.item.Assignment.Spec.Artifacts) == 0 && !r.item.inCopy() {
		return nil
	}
	if r.placed, err = r.dir.Stamp(); err != nil {
		return workerFault(fmt.Errorf("read the file system's clock: %w", err))
	}
	return nil
}

// collect gathers a run's artifacts.
func (r *run) collect(x *spool.Exit) {
	spec := &r.item.Assignment.Spec
	if len(spec.Artifacts) == 0 && !r.item.inCopy() && (r.untouched || r.dir.NoArtifacts()) {
		return
	}
	w := workspace.Wanted{Workdir: r.workdir(), Artifacts: r.dir.Artifacts(), Shared: r.item.Assignment.SharedArtifacts,
		Placed: r.placed, Written: r.item.inCopy()}
	if spec.HasInputs() {
		w.Inputs = r.dir.Inputs()
	}
	if spec.Cwd == "" {
		w.Given = spec.Inputs
	}
	if r.plan.InWorkdir && (len(spec.Artifacts) > 0 || w.Written) {
		w.Given, _ = r.plan.Given() // on error, wildcards also collect the unchanged input files
		w.Given = append(w.Given, r.copy.Inherited()...)
	}
	r.copy.PreventLosses(&x.Completion)
	if r.box != nil {
		w.Names = map[string]string{boxWork: r.dir.Scratch(), boxRoot + "artifact": w.Artifacts, boxRoot + "input": r.dir.Inputs()}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.interruptible(cancel)
	r.e.reading.Store(r.item.Assignment.AssignmentID, nil)
	defer r.e.reading.Delete(r.item.Assignment.AssignmentID)
	err := r.item.As.Do(func() (err error) {
		x.Files, err = collect.Gather(ctx, &x.Completion, spec, w, r.e.collectShortage(x.Completion.JobID))
		return err
	})
	r.noteReader(x)
	if err == nil {
		r.copy.Save(ctx, x)
	} else if ctx.Err() == nil {
		r.broken(&x.Completion, err)
	} else {
		r.mu.Lock()
		defer r.mu.Unlock()
		x.Completion.Outcome, x.Completion.Reason, x.Completion.Message = entropy.OutcomeStopped,
			r.unwanted, "it was stopped while its artifacts were being collected"
	}
}

// interruptible registers a function that aborts artifact collection if the job is canceled.
func (r *run) interruptible(interrupt context.CancelFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interrupt = interrupt; r.unwanted != "" {
		interrupt()
	}
}
