package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/internal/dirlock"
)

// lockDirectory waits until no other copy of a batch job runs in its shared directory, and kills the run
// if one takes its place later. The wait does not count toward the run timeout. Call unlock in any case.
func (r *run) lockDirectory(c *entropy.Completion, log io.Writer) (unlock func(), err error) {
	a := &r.item.Assignment
	lock := dirlock.For(a, r.item.Worker, r.item.As)
	if lock == nil {
		return func() {}, nil
	}
	if interrupted, err := r.acquire(lock, log); interrupted {
		return func() {}, err
	} else if err != nil { // a job may run in a directory that it cannot write to
		return func() {
			c.Notes = append(c.Notes, cut("it ran without a lock against a second copy in its directory: "+err.Error()))
		}, nil
	}
	ctx, release := context.WithCancel(context.Background())
	var holder sync.WaitGroup
	holder.Go(func() {
		if !lock.Hold(ctx, r.leaseInDoubt) && ctx.Err() == nil {
			r.e.watch.Stop(a.AssignmentID, entropy.ReasonSuperseded)
			r.Kill() // a handler of SIGTERM would write to the successor's files
		}
	})
	return func() { release(); holder.Wait() }, nil
}

// leaseInDoubt reports whether a renewal of the run's lease is overdue, so that it may soon be replaced.
func (r *run) leaseInDoubt() bool {
	return boottime.Now()-max(r.began, time.Duration(r.renewed.Load())) > min(r.item.Assignment.TTL.D()/2, dirlock.MaxSilence)
}

func (r *run) acquire(lock *dirlock.Lock, log io.Writer) (interrupted bool, err error) {
	a := &r.item.Assignment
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
	began := boottime.Now()
	r.e.watch.SetTimeout(a.AssignmentID, 0)
	var once sync.Once
	err = lock.Acquire(ctx, func(holder string) {
		once.Do(func() { fmt.Fprintf(log, "[entropy: waiting for %s, which still runs in this directory]\n", holder) })
	})
	if r.lockWait = boottime.Now() - began; a.Spec.RunTimeout > 0 {
		r.e.watch.SetTimeout(a.AssignmentID, r.began+r.lockWait+a.Spec.RunTimeout.D())
	}
	if err != nil && ctx.Err() != nil {
		return true, context.Cause(ctx)
	}
	return false, err
}
