package jobdir

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/dirlock"
	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Clock measures a run's time and the age of its lease. It must be safe for concurrent use.
type Clock interface {
	// Pause stops the countdown to the run timeout until resume is called.
	Pause() (resume func())
	// Paused returns the total length of the pauses.
	Paused() time.Duration
	// Renewed returns the time of the last lease renewal, or 0.
	Renewed() time.Duration
	// Silence returns the time since the last lease renewal, or since the start if there was none.
	Silence() time.Duration
}

// Holder is an attempt that takes a lock, with the means to suspend it. Its functions are called from another
// goroutine, possibly before the job's processes exist or after they are gone.
type Holder struct {
	Attempt
	Clock Clock
	Log   *slog.Logger

	Halted   <-chan struct{}   // closed when the run is told to stop
	TimedOut func() bool       // reports whether the run timeout closed Halted
	Signal   func(unix.Signal) // signals all of the job's processes
	Kill     func()            // kills them
	Print    func(line string) // adds a line to the output of the running job
}

// Lock waits until no other attempt of a job runs in its shared directory, and takes the directory's lock. That wait
// does not count toward the run timeout, and fails with the cause of ctx if ctx ends. Until unlock is called, the run is
// suspended whenever another attempt may have replaced it. Call unlock even after an error; it may add notes to c.
func Lock(ctx context.Context, h *Holder, c *jobs.Completion, log io.Writer) (unlock func(), err error) {
	a := h.Assignment
	lock := dirlock.For(a, h.Worker, *h.As)
	if lock == nil {
		return func() {}, nil
	}
	noteUnlocked := func(err error) {
		c.Notes = append(c.Notes, cut("it ran without a lock against a second copy in its directory: "+err.Error()))
	}
	if interrupted, err := h.acquire(ctx, lock, log); interrupted {
		return func() {}, err
	} else if err != nil { // a job may run in a directory that it cannot write to
		if len(a.LostLocks) > 0 {
			fmt.Fprintf(log, "[entropy: warning: cannot check whether a lost attempt still runs in this directory: %v]\n", err)
		}
		return func() { noteUnlocked(err) }, nil
	}
	holding, release := context.WithCancel(context.Background())
	held, waited := make(chan error), h.Clock.Paused()
	go func() { held <- lock.Hold(holding, h.leaseInDoubt, func(why string) { h.suspend(holding, why) }) }()
	return func() {
		release()
		if err := <-held; err != nil {
			noteUnlocked(err)
		}
		if d := h.Clock.Paused() - waited; d > 0 {
			c.Notes = append(c.Notes, fmt.Sprintf("it was suspended for %s, while its worker could not tell whether it had been replaced", d.Round(time.Second)))
		}
	}, nil
}

func (h *Holder) acquire(ctx context.Context, lock *dirlock.Lock, log io.Writer) (interrupted bool, err error) {
	defer h.Clock.Pause()()
	var once sync.Once
	err = lock.Acquire(ctx, func(holder string) {
		once.Do(func() { fmt.Fprintf(log, "[entropy: waiting for %s, which still runs in this directory]\n", holder) })
	})
	if err != nil && ctx.Err() != nil {
		return true, context.Cause(ctx)
	}
	return false, err
}

// leaseInDoubt reports whether the renewal of the run's lease is overdue, so that the control plane may soon start
// another attempt of the job.
func (h *Holder) leaseInDoubt() bool {
	return h.Clock.Silence() > min(h.Assignment.TTL.D()/2, dirlock.MaxSilence)
}

// suspend pauses the run's processes until its lease has been renewed twice. One renewal is not enough, because after
// an outage the first heartbeat reply may arrive before the order to stop this attempt. If that order arrives, suspend
// kills the processes outright, because a SIGTERM handler could write to the next attempt's files.
func (h *Holder) suspend(ctx context.Context, why string) {
	h.Log.Warn("a job may have been replaced, and is suspended until the control plane confirms it", "job_id", h.Assignment.JobID, "why", why)
	defer h.Clock.Pause()()
	h.Signal(unix.SIGSTOP)
	h.announce("is suspended until that worker reaches the control plane; it may have been replaced, because " + why)
	halted := h.Halted
	for last, renewals := h.Clock.Renewed(), 0; renewals < 2; {
		h.Signal(unix.SIGSTOP) // repeat on every iteration, to catch a process that was being forked
		select {
		case <-ctx.Done():
			return
		case <-halted:
			if halted = nil; !h.TimedOut() { // after a timeout, a renewal lets it use the rest of its grace period
				h.Kill()
				return
			}
		case <-time.After(time.Second):
		}
		if at := h.Clock.Renewed(); at != last {
			last, renewals = at, renewals+1
		}
	}
	h.announce("continues")
	h.Signal(unix.SIGCONT)
}

func (h *Holder) announce(what string) {
	h.Print(fmt.Sprintf("entropy: attempt %d on worker %s %s\n", h.Assignment.Attempt, h.Worker, what))
}

// Tether makes the kernel kill a job's process group if this process dies, because nothing would maintain the
// directory's lock then. Call release when the job's processes are gone; it may add a note to c.
func Tether(group int, c *jobs.Completion) (release func()) {
	tether, err := procgroup.KillAtExit(group)
	if err != nil {
		return func() { c.Notes = append(c.Notes, cut("it could have outlived its supervisor: "+err.Error())) }
	}
	return tether.Close
}
