package supervisor

import (
	"context"
	"errors"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
)

// This file connects a run to package jobdir, and decides which jobs use it. Three other places must select the same
// jobs: lockname.Lost, the agent's checkUnlocked, and shipped.Is.

// inPlace reports whether the job runs in the submitter's directory. The agent sets Cwd if this worker shares it.
func (it *StartItem) inPlace() bool {
	spec := &it.Assignment.Spec
	return (spec.Batch != nil || spec.Here != nil) && spec.Cwd != ""
}

// inCopy reports whether a batch job runs in a private copy of the submitter's directory.
func (it *StartItem) inCopy() bool {
	return it.Assignment.Spec.Batch != nil && it.Assignment.Spec.Cwd == ""
}

func (it *StartItem) attempt() jobdir.Attempt {
	return jobdir.Attempt{Assignment: &it.Assignment, Worker: it.Worker, As: &it.As}
}

// lockDirectory locks the submitter's directory if the job runs there. Call unlock even after an error.
func (r *run) lockDirectory(c *entropy.Completion, log io.Writer) (unlock func(), err error) {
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

// restoreCopy completes the job's copy of the submitter's directory, if it runs in one.
func (r *run) restoreCopy(c *entropy.Completion, log io.Writer) (err error) {
	if a := &r.item.Assignment; a.Spec.Here != nil && !r.item.inPlace() { // the agent has placed its files
		warnings, err := jobdir.CheckStart(r.dir)
		for i := 0; i < len(warnings) && !a.Guest(); i++ {
			note := "[entropy: " + warnings[i] + "]\n"
			_, _ = io.WriteString(log, note) // never fails
			r.console.say(note)
			c.Notes = append(c.Notes, cut(warnings[i]))
		}
		return err
	}
	if !r.item.inCopy() {
		return nil
	}
	r.copy, err = jobdir.Restore(jobdir.Config{Attempt: r.item.attempt(), Source: batch.Source(&r.item.Assignment),
		Workspace: r.dir, Plan: &r.plan, Alias: r.shared, OwnPaths: r.view.Paths(), Placed: r.placed}, c)
	if err != nil && !errors.As(err, new(jobdir.PermanentError)) {
		return workerFault(err)
	}
	if r.copy != nil {
		r.placed = r.copy.Placed // later on the nodes after the first, which do not save restored files
	}
	return err
}
