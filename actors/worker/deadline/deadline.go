// Package deadline decides when a running job receives TERM and KILL: on its timeout, on a stop request, or before
// its trust deadline, the time until which the worker can rely on holding the lease.
//
// [Limits] is pure: the time is an argument. [Watch] enforces the limits of many runs on the boot clock.
package deadline

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// DefaultGrace is the time between TERM and KILL for a job that sets no grace period.
const DefaultGrace = 5 * time.Second

// killLead is how long before its trust deadline a run is killed, so that it has exited by the deadline.
const killLead = 200 * time.Millisecond

// Margin returns the safety margin that a worker subtracts from a lease's TTL, to allow for clock drift and
// scheduling delays: 1 s + 1 %.
func Margin(ttl time.Duration) time.Duration { return time.Second + ttl/100 }

// Trust returns the boot clock time until which a lease can be relied on, given the time at which the request for it
// was sent. The result is never later than the lease's expiry at the control plane, which counts from the request's
// arrival.
func Trust(sent, ttl time.Duration) time.Duration { return sent + ttl - Margin(ttl) }

// Action is a step in stopping a run.
type Action int

// The steps in stopping a run.
const (
	None Action = iota
	Term        // ask the run to exit
	Kill        // kill the run
)

// Limits holds the deadlines of one run, as boot clock times. Zero means no deadline.
type Limits struct {
	Timeout  time.Duration // when the run times out
	Trust    time.Duration // the lease can be relied on until this time; renewals extend it
	Contract bool          // the run must be stopped before Trust
	Grace    time.Duration // time between TERM and KILL; 0 means DefaultGrace

	termed time.Duration // when TERM was sent
	killed bool
	reason entropy.Reason
}

func (l *Limits) grace() time.Duration {
	if l.Grace > 0 {
		return l.Grace
	}
	return DefaultGrace
}

// Next returns the time of the next action, the action, and its reason. Invariant: if l.Contract is set, Kill is due
// before l.Trust.
func (l *Limits) Next() (time.Duration, Action, entropy.Reason) {
	switch {
	case l.killed:
		return 0, None, ""
	case l.termed != 0:
		at := l.termed + l.grace()
		if l.Contract {
			at = min(at, l.Trust-killLead)
		}
		return at, Kill, l.reason
	}
	at, act, reason := time.Duration(0), None, entropy.Reason("")
	if l.Timeout != 0 {
		at, act, reason = l.Timeout, Term, entropy.ReasonTimeout
	}
	if c := l.Trust - killLead - l.grace(); l.Contract && (act == None || c < at) {
		at, act, reason = c, Term, entropy.ReasonContract
	}
	return at, act, reason
}

// Due returns the action that is due now and marks it as done, so each action is returned once.
func (l *Limits) Due(now time.Duration) (Action, entropy.Reason) {
	at, act, reason := l.Next()
	if act == None || now < at {
		return None, ""
	}
	if act == Kill {
		l.killed = true
		return Kill, reason
	}
	l.termed, l.reason = now, reason
	return Term, reason
}

// Stop records that TERM is being sent now for the given reason. It reports false if TERM was already sent.
func (l *Limits) Stop(now time.Duration, reason entropy.Reason) bool {
	if l.termed != 0 {
		return false
	}
	l.termed, l.reason = now, reason
	return true
}

// Renew extends l.Trust, the time until which the lease can be relied on, and never shortens it. If l.Contract is set
// and that time has already passed, Renew does nothing, because the lease may have ended while the machine was
// suspended.
func (l *Limits) Renew(now, trust time.Duration) {
	if trust > l.Trust && !(l.Contract && now >= l.Trust) {
		l.Trust = trust
	}
}
