package sim

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// follow updates a job's timers to match its state, and forwards any stop request to its worker.
func (c *control) follow(a *actor, d *jobs.Decision) {
	l := a.job.Lease
	switch {
	case l == nil:
		a.leaseTimer++
		a.assignment = ""
	case l.AssignmentID != a.assignment:
		a.assignment, a.renewedAt, a.ackBy = l.AssignmentID, c.listening(), 0
		if !l.Acked {
			a.ackBy = c.w.now + a.job.AckTimeout()
		}
		c.arm(a)
	case l.Acked && a.ackBy != 0: // the ACK renews the lease
		a.ackBy, a.renewedAt = 0, c.listening()
		c.arm(a)
	}
	if a.job.Spec.Nodes != nil {
		c.followCrew(a, d.Stop)
	} else if d.Stop != "" && l != nil {
		c.session(l.WorkerID).stop(l.AssignmentID, d.Stop)
	}
	if at := a.job.WakeAt(); !at.Equal(a.wakeAt) {
		a.wakeAt = at
		c.rewake(a)
	}
}

func (c *control) leaseLeft(a *actor) time.Duration {
	if a.job.Lease == nil { // only where a mutant changes the state too early
		return 0
	}
	return a.renewedAt + a.job.Lease.TTL.D() - c.listening()
}

// arm sets the lease timer. Renewals do not reset it; it rechecks the lease when it fires.
func (c *control) arm(a *actor) {
	a.leaseTimer++
	timer := a.leaseTimer
	left := c.leaseLeft(a)
	if a.job.Granted() {
		left = max(left, a.ackBy-c.w.now)
	} else if a.ackBy != 0 {
		left = min(left, a.ackBy-c.w.now)
	}
	c.after(max(left, time.Millisecond), func() {
		if a.leaseTimer == timer {
			c.leaseTick(a)
		}
	})
}

// postponed is the delay before retrying a lease expiry that could not be written.
const postponed = 2 * time.Second

func (c *control) leaseTick(a *actor) {
	again := func(_ jobs.Decision, err error) {
		if err != nil {
			timer := a.leaseTimer
			c.after(postponed, func() {
				if a.leaseTimer == timer {
					c.arm(a)
				}
			})
		}
	}
	l := a.job.Lease
	switch {
	case l == nil: // the lease has just ended
	case a.busy, c.mayStart(a):
		c.arm(a)
	case c.leaseLeft(a) <= 0:
		c.w.note("lease of %s %s on %s expires", a.id, l.AssignmentID, l.WorkerID)
		c.exec(byControl, a.id, jobs.EndLease{AssignmentID: a.quietest(), Cause: jobs.CauseLeaseExpired}, again)
	case a.ackBy != 0 && a.ackBy <= c.w.now && !a.job.Granted():
		c.exec(byControl, a.id, jobs.GiveBack{AssignmentID: l.AssignmentID, WorkerID: l.WorkerID, Cause: jobs.CauseNoAck}, again)
	default:
		c.arm(a)
	}
}

// wakeAgain is the delay before repeating a wake-up that did not change the job.
const wakeAgain = time.Second

// rewake arms a job's wake-up timer.
func (c *control) rewake(a *actor) {
	a.wakeTimer++
	if at := a.wakeAt; !at.IsZero() {
		c.armWake(a, max(at.Sub(c.waitTime(a)), 0))
	}
}

// waitTime returns the current time for a job's timers. That is c.now(), which ignores jumps of the wall clock, except
// under the WallTimers mutant.
func (c *control) waitTime(a *actor) time.Time {
	if c.w.mutant(WallTimers) && !wakesAtAbsoluteTime(a.job) {
		return c.w.wall()
	}
	return c.now()
}

// maxWait returns the longest possible wait in a job's current state. It caps the timer, because after a restart the
// control plane cannot tell whether the wall clock was stepped.
func maxWait(j *entropy.Job) time.Duration {
	switch j.State {
	case entropy.Retrying:
		return max(j.Spec.Retry.BackoffCap.D(), j.Spec.Retry.Backoff.D())
	case entropy.Lost:
		if j.RetryAt != nil {
			return max(j.Spec.Retry.BackoffCap.D(), j.Spec.Retry.Backoff.D(), j.Spec.Disconnect.ReassignAfter.D())
		}
		return j.Spec.Retry.LostTimeout.D()
	case entropy.Pending:
		return j.Spec.QueueTimeout.D()
	}
	return 0
}

func (c *control) armWake(a *actor, left time.Duration) {
	if most := maxWait(a.job); most > 0 && !c.w.mutant(WallTimers) {
		left = min(left, most)
	}
	a.wakeTimer++
	timer := a.wakeTimer
	c.after(max(left, time.Millisecond), func() {
		if a.wakeTimer != timer {
			return
		}
		c.armWake(a, wakeAgain)
		if c.mayWake(a) {
			a.waking, a.wokenFor = true, a.wakeAt
			c.exec(byControl, a.id, jobs.Wake{}, func(jobs.Decision, error) { a.waking = false })
		}
	})
}

// wakesAtAbsoluteTime reports whether the job's next wake-up is at an absolute time, not after a delay.
func wakesAtAbsoluteTime(j *entropy.Job) bool {
	return j.State == entropy.Scheduled || j.Spec.NotAfter != nil && !j.Spec.NotAfter.After(j.WakeAt())
}

func (c *control) mayWake(a *actor) bool {
	if wakesAtAbsoluteTime(a.job) {
		return c.settled() && !a.job.WakeAt().After(c.now())
	}
	if c.w.mutant(WallTimers) && c.w.wall().Before(a.job.WakeAt()) {
		return false
	}
	if a.job.State == entropy.Retrying && !a.waking && c.w.shape.maxRetrying > 0 && !c.w.mutant(RetryStorm) {
		return c.retrySlot(a)
	}
	return true
}

// retrySlot reports whether the retry limit lets a job be requeued after its backoff. Slots go to jobs in the order
// in which they asked. A job that gets none is woken when one is free.
func (c *control) retrySlot(a *actor) bool {
	if !slices.Contains(c.retryWaiters, a) {
		c.retryWaiters = append(c.retryWaiters, a)
	}
	c.retryWaiters = slices.DeleteFunc(c.retryWaiters, func(o *actor) bool { return o.job.State != entropy.Retrying || o.waking })
	if c.retries()+slices.Index(c.retryWaiters, a) >= c.w.shape.maxRetrying {
		return false
	}
	c.retryWaiters = slices.DeleteFunc(c.retryWaiters, func(o *actor) bool { return o == a })
	return true
}

// nextRetry wakes the jobs that are waiting for a retry slot.
func (c *control) nextRetry() {
	for _, a := range c.retryWaiters {
		c.armWake(a, 0)
	}
}

// wakeTime returns the timestamp for a Wake command. A relative delay ends when its timer fires, regardless of any
// change to the wall clock.
func (c *control) wakeTime(a *actor) time.Time {
	now, at := c.now(), a.job.WakeAt()
	if wakesAtAbsoluteTime(a.job) || !at.Equal(a.wokenFor) {
		return now
	}
	if at.After(now) || !c.settled() { // after a clock jump, a later time could wrongly trigger the job's deadline
		return at
	}
	return now
}

// retries counts the jobs that hold, or are about to hold, a slot under the retry limit (J-7).
func (c *control) retries() int {
	n := 0
	for _, a := range c.order {
		if a.job.Retried() || a.waking && a.job.State == entropy.Retrying {
			n++
		}
	}
	return n
}

// renew renews or reattaches an assignment that a heartbeat lists.
func (c *control) renew(s *session, h entropy.Held) {
	a := c.jobs[h.JobID]
	switch {
	case c.renewed(s, a, h.AssignmentID):
		c.w.check.renewed(s.id, h, c.w.check.listened()-s.overlooked())
		if granted := a.job.Granted(); granted && h.Spooled || !granted && !a.job.Ending() {
			return
		}
	case h.Spooled:
		return // it has ended, and its completion will follow
	}
	c.reattach(s, h, func(v jobs.Verdict, stop entropy.Reason, err error) {
		switch {
		case err != nil:
		case stop != "":
			s.stop(h.AssignmentID, stop)
		case v == jobs.VerdictStop:
			s.stop(h.AssignmentID, entropy.ReasonSuperseded)
		}
	})
}

// owns reports whether a worker holds the lease of a job.
func (c *control) owns(s *session, a *actor) bool {
	return a.job.Lease != nil && a.job.Lease.WorkerID == s.id || c.w.mutant(IdentityFromBody)
}

// reattach decides on an assignment that a worker still runs.
func (c *control) reattach(s *session, h entropy.Held, then func(jobs.Verdict, entropy.Reason, error)) {
	cmd := jobs.Reattach{AssignmentID: h.AssignmentID, WorkerID: s.id, Incarnation: s.worker.Incarnation, TTL: c.w.shape.ttl}
	asked := c.w.check.listened() - s.overlooked()
	c.exec(string(s.id), h.JobID, cmd, func(d jobs.Decision, err error) {
		if err == nil && d.Verdict == jobs.VerdictReattached {
			c.w.tally[Reattached]++
			c.w.check.renewed(s.id, h, asked)
		}
		then(d.Verdict, d.Stop, err)
	})
}

// lookForSilence handles workers that have been silent for a whole TTL, or that gossip reports dead.
func (c *control) lookForSilence() {
	for _, s := range c.sessions {
		if s.worker.State == jobs.WorkerAlive && c.listening()-s.heard > c.w.shape.ttl {
			s.mark(jobs.WorkerWentLost, "silent")
		}
		if s.met && c.w.now < c.host(s).rumorUntil {
			c.endLeasesByGossip(s)
		}
	}
}

func (c *control) host(s *session) *worker {
	for _, wk := range c.w.workers {
		if wk.id == s.id {
			return wk
		}
	}
	return nil
}

// endLeasesByGossip ends the leases of a worker that gossip reports dead, provided that it has also been silent for a heartbeat
// interval plus a second and has no open request. Jobs that must never run twice at once keep their lease until it
// expires (L-4, H-9).
func (c *control) endLeasesByGossip(s *session) {
	if c.listening()-s.heard <= c.w.shape.heartbeat+time.Second || s.openRequest() {
		return
	}
	for _, a := range c.order {
		l := a.job.Lease
		if l == nil || l.WorkerID != s.id || !l.Acked && !a.job.Granted() || a.busy {
			continue
		}
		c.exec(byControl, a.id, jobs.EndLease{AssignmentID: l.AssignmentID, Cause: jobs.CauseWorkerLost}, func(d jobs.Decision, err error) {
			if err == nil && !d.Repeat {
				c.w.tally[LostByGossip]++
			}
		})
	}
}

// outage records a host's reboot and reports whether it is part of a wider outage. Losses in an outage do not count
// against a job's limit.
func (c *control) outage(id entropy.WorkerID) bool {
	const window = 2 * time.Minute
	c.reboots[id] = c.w.now
	down, all := 0, 0
	for _, s := range c.sessions {
		if s.worker.State == "" {
			continue
		}
		all++
		at, rebooted := c.reboots[s.id]
		if rebooted && c.w.now-at <= window || !s.met || c.listening()-s.heard > 2*c.w.shape.heartbeat {
			down++
		}
	}
	return all >= 2 && 2*down >= all
}
