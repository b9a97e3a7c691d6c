package supervisor

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// minSetupLimit is the shortest time limit of a job's setup.
const minSetupLimit = time.Hour

// runClock measures a run's time and the age of its lease, on the boot clock. It implements jobdir.Clock, and is safe
// for concurrent use.
//
// The job's time limit counts from the end of its setup. The setup has a limit of its own, which is the job's but at
// least minSetupLimit. If maxTime is set, both together stay within it. Pauses count toward neither.
type runClock struct {
	job *runClock // for a setup or an interpreter, the clock of its job, which has the time limit

	assignment *jobs.Assignment
	watch      *deadline.Watch
	began      time.Duration
	maxTime    time.Duration
	renewed    atomic.Int64                  // time of the last lease renewal, or 0
	edited     atomic.Pointer[time.Duration] // replaces the RunTimeout of the spec

	mu            sync.Mutex // also orders the changes of the timeout
	pauses        int        // how many are in progress
	inSetup       bool
	paused, setup time.Duration // their totals up to since
	since         time.Duration
}

// lock locks the clock that has the time limit, brings its totals up to date, and returns it.
func (c *runClock) lock() *runClock {
	for c.job != nil {
		c = c.job
	}
	c.mu.Lock()
	now := boottime.Now()
	if c.pauses > 0 {
		c.paused += now - c.since
	} else if c.inSetup {
		c.setup += now - c.since
	}
	c.since = now
	return c
}

// change applies f to the clock that has the time limit, and moves the timeout.
func (c *runClock) change(f func(*runClock)) {
	c = c.lock()
	defer c.mu.Unlock()
	f(c)
	c.watch.SetTimeout(c.assignment.AssignmentID, c.timeout(c.given()))
}

// Pause stops Elapsed and the countdown to the run timeout until resume is called.
func (c *runClock) Pause() (resume func()) {
	c.change(func(c *runClock) { c.pauses++ })
	return func() { c.change(func(c *runClock) { c.pauses-- }) }
}

// setInSetup selects the limit that applies from now on: the setup's, or the job's.
func (c *runClock) setInSetup(in bool) { c.change(func(c *runClock) { c.inSetup = in }) }

// given returns the job's time limit, or 0.
func (c *runClock) given() time.Duration {
	if limit := c.edited.Load(); limit != nil {
		return *limit
	}
	return c.assignment.Spec.RunTimeout.D()
}

// allowed returns how long the program may run under a time limit, or 0. The caller holds mu.
func (c *runClock) allowed(limit time.Duration) time.Duration {
	if c.maxTime > 0 && c.setup > 0 {
		return min(limit, max(c.maxTime-c.setup, 1))
	}
	return limit
}

// setupLimit returns how long the setup may take under a time limit that is not 0.
func (c *runClock) setupLimit(limit time.Duration) time.Duration {
	return min(max(limit, minSetupLimit), cmp.Or(c.maxTime, math.MaxInt64))
}

// timeout returns when the run reaches a limit, or 0 for never. The caller holds mu.
func (c *runClock) timeout(limit time.Duration) time.Duration {
	switch {
	case c.pauses > 0 || limit == 0:
		return 0
	case c.inSetup:
		return c.began + c.paused + c.setupLimit(limit)
	}
	return c.began + c.paused + c.setup + c.allowed(limit)
}

// Limit returns how long the program may run, or 0.
func (c *runClock) Limit() time.Duration {
	c = c.lock()
	defer c.mu.Unlock()
	return c.allowed(c.given())
}

// setLimit replaces the time limit. It reports false if the run is being stopped.
func (c *runClock) setLimit(limit time.Duration) bool {
	c = c.lock()
	defer c.mu.Unlock()
	return c.watch.MoveTimeout(c.assignment.AssignmentID, c.timeout(limit), func() { c.edited.Store(&limit) })
}

// exceeded describes the limit that a run has reached.
func (c *runClock) exceeded() string {
	c = c.lock()
	defer c.mu.Unlock()
	switch limit := c.given(); {
	case c.inSetup:
		return "it exceeded the setup's time limit of " + entropy.Duration(c.setupLimit(limit)).String()
	case c.allowed(limit) < limit:
		return "it exceeded the worker's max_time of " + entropy.Duration(c.maxTime).String() + ", which includes its setup"
	default:
		return "it exceeded its run timeout of " + entropy.Duration(limit).String()
	}
}

// Paused returns the total length of the pauses.
func (c *runClock) Paused() time.Duration {
	c = c.lock()
	defer c.mu.Unlock()
	return c.paused
}

// Elapsed returns the time since the start, without the pauses and the setup.
func (c *runClock) Elapsed() time.Duration {
	c = c.lock()
	defer c.mu.Unlock()
	return c.since - c.paused - c.setup - c.began
}

// Renewed returns the time of the last lease renewal, or 0.
func (c *runClock) Renewed() time.Duration { return time.Duration(c.renewed.Load()) }

// Silence returns the time since the last lease renewal, or since the start if there was none.
func (c *runClock) Silence() time.Duration { return boottime.Now() - max(c.began, c.Renewed()) }
