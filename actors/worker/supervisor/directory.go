package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/internal/ownpath"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// This file connects a run to package jobdir.

// inPlace reports whether the job runs in the submitter's directory.
func (it *StartItem) inPlace() bool { return dirid.ChosenMode(&it.Assignment.Spec) == dirid.InPlace }

// inCopy reports whether a batch job runs in a private copy of the submitter's directory.
func (it *StartItem) inCopy() bool {
	return it.Assignment.Spec.Batch != nil && dirid.ChosenMode(&it.Assignment.Spec) == dirid.InCopy
}

// hereInCopy reports whether a --here job runs in a copy of the submitter's directory.
func hereInCopy(spec *entropy.JobSpec) bool {
	return spec.Here != nil && dirid.ChosenMode(spec) == dirid.InCopy
}

func (it *StartItem) attempt() jobdir.Attempt {
	return jobdir.Attempt{Assignment: &it.Assignment, Worker: it.Worker, As: &it.As}
}

// lockDirectory locks the submitter's directory if the job runs there. Call unlock even after an error.
func (r *run) lockDirectory(c *jobs.Completion, log io.Writer) (unlock func(), err error) {
	if !r.item.inPlace() {
		return func() {}, nil
	}
	r.tethered = true
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	go func() {
		select {
		case <-r.halted:
			cancel(errors.New("stopped before it started"))
		case <-r.e.closing:
			cancel(errClosing)
		case <-ctx.Done():
		}
	}()
	return jobdir.Lock(ctx, &jobdir.Holder{
		Attempt: r.item.attempt(), Clock: &r.clock, Log: r.e.log, Halted: r.halted, Signal: r.signalAll, Kill: r.Kill,
		TimedOut: func() bool { return r.reason == entropy.ReasonTimeout },
		Print: func(line string) {
			r.mu.Lock()
			running := r.tree != nil && !r.ended
			r.mu.Unlock()
			if running {
				r.batch.Print(line)
			}
		},
	}, c, log)
}

// directory prepares the files in a run's working directory, and the path at which the job sees them.
type directory struct {
	e       *Engine
	item    *StartItem
	place   *place
	console *console // nil unless the job is interactive

	placed time.Time     // see workspace.Wanted.Placed
	view   *ownpath.View // nil unless the job is from sbatch or --here
	copy   *jobdir.Copy  // its copy of the submitter's directory; nil unless it is a batch job that runs in one
}

// stampProject records the time at which the project's files were in place, so that files written later count as the
// job's output. Comparing content is not enough: a project often contains results of an earlier run, which the job may
// rewrite unchanged.
func (d *directory) stampProject() (err error) {
	if d.place.plan.Project == "" {
		return nil
	}
	if d.placed, err = d.place.dir.Stamp(); err != nil {
		return workerFault(fmt.Errorf("read the file system's clock: %w", err))
	}
	if a := &d.item.Assignment; shipped.KeepsLostCopy(&a.Spec) {
		if err := undeclared.MarkStart(d.place.dir, a.JobID); err != nil {
			return workerFault(err)
		}
	}
	return nil
}

// restoreCopy completes the job's copy of the submitter's directory, if it runs in one.
func (d *directory) restoreCopy(c *jobs.Completion, log io.Writer) (err error) {
	if a := &d.item.Assignment; hereInCopy(&a.Spec) { // the agent has placed its files
		warnings, err := jobdir.CheckStart(d.place.dir)
		for i := 0; i < len(warnings) && !a.Guest(); i++ {
			note := "[entropy: " + warnings[i] + "]\n"
			_, _ = io.WriteString(log, note) // never fails
			d.console.say(note)
			c.Notes = append(c.Notes, cut(warnings[i]))
		}
		return err
	}
	if !d.item.inCopy() {
		return nil
	}
	d.copy, err = jobdir.Restore(jobdir.Config{Attempt: d.item.attempt(), Source: batch.Source(&d.item.Assignment),
		Workspace: d.place.dir, Plan: &d.place.plan, Aliases: append(d.view.Paths(), d.place.shared), Placed: d.placed}, c)
	if err != nil && !errors.As(err, new(jobdir.PermanentError)) {
		return workerFault(err)
	}
	return err
}
