package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/internal/dirlock"
	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
)

// lockDirectory waits until no other attempt of a batch job runs in its shared directory, and takes the directory's
// lock. That wait does not count toward the run timeout. While it holds the lock, it suspends the run whenever another
// attempt may have replaced it. Call unlock even after an error.
func (r *run) lockDirectory(c *entropy.Completion, log io.Writer) (unlock func(), err error) {
	a := &r.item.Assignment
	lock := dirlock.For(a, r.item.Worker, r.item.As)
	if lock == nil {
		return func() {}, nil
	}
	noteUnlocked := func(err error) {
		c.Notes = append(c.Notes, cut("it ran without a lock against a second copy in its directory: "+err.Error()))
	}
	if interrupted, err := r.acquire(lock, log); interrupted {
		return func() {}, err
	} else if err != nil { // a job may run in a directory that it cannot write to
		if len(a.LostLocks) > 0 {
			fmt.Fprintf(log, "[entropy: warning: cannot check whether a lost attempt still runs in this directory: %v]\n", err)
		}
		return func() { noteUnlocked(err) }, nil
	}
	ctx, release := context.WithCancel(context.Background())
	held, waited := make(chan error), r.pauses.total()
	go func() { held <- lock.Hold(ctx, r.leaseInDoubt, func(why string) { r.suspend(ctx, why) }) }()
	return func() {
		release()
		if err := <-held; err != nil {
			noteUnlocked(err)
		}
		if d := r.pauses.total() - waited; d > 0 {
			c.Notes = append(c.Notes, fmt.Sprintf("it was suspended for %s, while its worker could not tell whether it had been replaced", d.Round(time.Second)))
		}
	}, nil
}

// stopwatch adds up periods on the boot clock. It is safe for concurrent use.
type stopwatch struct {
	mu         sync.Mutex
	running    bool
	sum, since time.Duration
}

func (s *stopwatch) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.since = true, boottime.Now()
}

func (s *stopwatch) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.sum = false, s.sum+boottime.Now()-s.since
}

func (s *stopwatch) total() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running {
		return s.sum + boottime.Now() - s.since
	}
	return s.sum
}

// pauseTimeout pauses the countdowns to the run timeout and to the signal requested with --signal, until the returned
// function is called.
func (r *run) pauseTimeout() (resume func()) {
	a := &r.item.Assignment
	r.pauses.start()
	r.e.watch.SetTimeout(a.AssignmentID, 0)
	return func() {
		if r.pauses.stop(); a.Spec.RunTimeout > 0 {
			r.e.watch.SetTimeout(a.AssignmentID, r.began+r.pauses.total()+a.Spec.RunTimeout.D())
		}
	}
}

// leaseInDoubt reports whether the renewal of the run's lease is overdue, so that the control plane may soon start
// another attempt of the job.
func (r *run) leaseInDoubt() bool {
	return boottime.Now()-max(r.began, time.Duration(r.renewed.Load())) > min(r.item.Assignment.TTL.D()/2, dirlock.MaxSilence)
}

// suspend pauses the run's processes until its lease has been renewed twice. One renewal is not enough, because after
// an outage the first heartbeat reply may arrive before the order to stop this attempt. If that order arrives, suspend
// kills the processes outright, because a SIGTERM handler could write to the next attempt's files.
func (r *run) suspend(ctx context.Context, why string) {
	r.e.log.Warn("a job may have been replaced, and is suspended until the control plane confirms it", "job_id", r.item.Assignment.JobID, "why", why)
	defer r.pauseTimeout()()
	r.signalAll(unix.SIGSTOP)
	r.announce("is suspended until that worker reaches the control plane; it may have been replaced, because " + why)
	halted := r.halted
	for last, renewals := r.renewed.Load(), 0; renewals < 2; {
		r.signalAll(unix.SIGSTOP) // repeat on every iteration, to catch a process that was being forked
		select {
		case <-ctx.Done():
			return
		case <-halted:
			if halted = nil; r.reason != entropy.ReasonTimeout { // after a timeout, a renewal lets it use the rest of its grace period
				r.Kill()
				return
			}
		case <-time.After(time.Second):
		}
		if at := r.renewed.Load(); at != last {
			last, renewals = at, renewals+1
		}
	}
	r.announce("continues")
	r.signalAll(unix.SIGCONT)
}

// announce adds a line about the attempt to the job's output while its script runs.
func (r *run) announce(what string) {
	r.mu.Lock()
	running := r.tree != nil && !r.ended
	r.mu.Unlock()
	if running {
		r.batch.files.writeStderr(fmt.Sprintf("entropy: attempt %d on worker %s %s\n", r.item.Assignment.Attempt, r.item.Worker, what))
	}
}

// tether makes the kernel kill a batch job in a shared directory if the supervisor dies, because nothing would maintain
// the directory's lock then. Call release when the job's processes are gone.
func (r *run) tether(c *entropy.Completion) (release func()) {
	if r.batch == nil || r.inCopy() {
		return func() {}
	}
	tether, err := procgroup.KillAtExit(r.tree.leader)
	if err != nil {
		return func() { c.Notes = append(c.Notes, cut("it could have outlived its supervisor: "+err.Error())) }
	}
	return tether.Close
}

func (r *run) signalAll(signal unix.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tree == nil || r.ended {
		return
	}
	_ = unix.Kill(-r.tree.leader, signal) // the process may have exited already
	others, _ := r.tree.processes()
	for pid := range others {
		_ = unix.Kill(pid, signal) // the process may have exited already
	}
}

func (r *run) acquire(lock *dirlock.Lock, log io.Writer) (interrupted bool, err error) {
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
	defer r.pauseTimeout()()
	var once sync.Once
	err = lock.Acquire(ctx, func(holder string) {
		once.Do(func() { fmt.Fprintf(log, "[entropy: waiting for %s, which still runs in this directory]\n", holder) })
	})
	if err != nil && ctx.Err() != nil {
		return true, context.Cause(ctx)
	}
	return false, err
}
