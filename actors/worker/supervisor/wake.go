package supervisor

import (
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/poolcall"
)

// startFactor is how many times its run timeout a kind's program may take to become ready.
const startFactor = 10

// These explain the failure of a program that never asked for a wake.
const (
	notReady   = "the program never became ready for turns: with reuse=True, it must call current().serve or current().turns"
	notStarted = "the program failed while starting"
	oldClient  = "; with cwd and reuse=True, the worker needs the Python client 0.6 or later"
)

// isWake reports whether the item is a named actor that runs in an interpreter.
func (it *StartItem) isWake() bool { return it.Call != nil && it.Assignment.Spec.Actor }

// wake runs a named actor in an interpreter until it sleeps, and fills in its completion. cold means that the
// interpreter has just started. It returns an error if the worker was at fault.
func (w *warmCall) wake(c *jobs.Completion, i *interpreter, cold bool) (reply poolcall.Reply, err error) {
	if cold {
		if err := w.awaitReady(i); err != nil {
			return reply, w.describeNotReady(c, i, err)
		}
	}
	reply, err = w.exchange(i)
	if err = w.describe(c, i, &reply, err); c.Outcome == jobs.OutcomeSucceeded { // report a sleep as a process of its own does
		c.Outcome, c.Reason, c.ExitCode, c.Snooze = jobs.OutcomeFailed, entropy.ReasonExit, new(jobs.ExitSnooze), true
	}
	return reply, err
}

// startLimit returns how long a new interpreter may take to become ready, or 0.
func (w *warmCall) startLimit() time.Duration {
	return min(w.clock.Limit(), math.MaxInt64/startFactor) * startFactor
}

// awaitReady waits for a new interpreter's first message. Until then, the wake's time counts as setup, so that slow imports
// leave the turns their whole run timeout.
func (w *warmCall) awaitReady(i *interpreter) error {
	if limit := w.startLimit(); limit > 0 {
		_ = i.socket.SetReadDeadline(time.Now().Add(limit)) // both calls fail only if the socket is closed, and so does the next read
		defer func() { _ = i.socket.SetReadDeadline(time.Time{}) }()
	}
	w.clock.setInSetup(true) // the end of a setup has reset it
	_, err := i.conn.Receive()
	if err == nil {
		w.clock.setInSetup(false)
	}
	return err
}

// describeNotReady is [warmCall.describe] for an error of [warmCall.awaitReady].
func (w *warmCall) describeNotReady(c *jobs.Completion, i *interpreter, err error) error {
	late := errors.Is(err, os.ErrDeadlineExceeded) && w.stop.stopReason() == ""
	if late {
		i.stop(0)
	}
	if err := w.describe(c, i, new(poolcall.Reply), err); err != nil {
		return err
	}
	if late {
		c.Outcome, c.Reason, c.ExitCode, c.Signal = jobs.OutcomeFailed, entropy.ReasonTimeout, nil, ""
		c.Message = fmt.Sprintf("its start took more than %s, which is %d times its run timeout", entropy.Duration(w.startLimit()), startFactor)
	}
	if c.Outcome != jobs.OutcomeFailed || c.Snooze {
		return nil
	}
	why := notReady
	if c.Signal != "" || c.ExitCode != nil && *c.ExitCode != 0 {
		why = notStarted
	}
	if w.item.Assignment.Spec.Cwd != "" {
		why += oldClient
	}
	c.Message = cut(c.Message + "; " + why)
	return nil
}
