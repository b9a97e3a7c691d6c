package sim

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The principals that issue commands.
const (
	byControl = invariant.ByControl // the control plane's timers and checks
	byClient  = invariant.ByClient
)

// outcome receives a command's result once it is durable.
type outcome func(jobs.Decision, error)

// exec runs a command on a job, after any commands already queued.
func (c *control) exec(principal string, id entropy.JobID, cmd jobs.JobCommand, then outcome) {
	a := c.actor(id)
	if a.busy {
		a.queue = append(a.queue, func() { c.decide(a, principal, cmd, then) })
		return
	}
	c.decide(a, principal, cmd, then)
}

// decide processes one command as the real control plane does: decide, append, apply, and only then reply.
func (c *control) decide(a *actor, principal string, cmd jobs.JobCommand, then outcome) {
	if _, ends := cmd.(jobs.EndLease); ends && c.mayStart(a) { // the worker may still start this grant; the lease timer ends it later
		then(jobs.Decision{Repeat: true}, nil)
		return
	}
	base, cmd := c.w.mutate(a.job, c.withFleetState(a.job, cmd))
	now := c.now()
	if _, ok := cmd.(jobs.Wake); ok {
		if wakesAtAbsoluteTime(a.job) && !c.settled() { // the wall clock was stepped after the timer fired
			then(jobs.Decision{}, nil)
			return
		}
		now = c.wakeTime(a)
	}
	d, err := base.Decide(cmd, now)
	if err != nil || len(d.Events) == 0 {
		c.follow(a, &d)
		then(d, err)
		return
	}
	base = c.w.unmutate(a.job, base, &d)
	next, err := base.Next(d.Events)
	if err != nil {
		c.w.fail(Determinism, "%T was decided into what Apply refuses: %v", cmd, err)
		return
	}
	c.w.check.decided(a.job, cmd, &d)
	c.append(a, principal, next, &d, then)
}

func (c *control) append(a *actor, principal string, next *entropy.Job, d *jobs.Decision, then outcome) {
	a.busy = true
	early := c.w.mutant(ReplyBeforeCommit)
	if early {
		then(*d, nil)
	}
	before := a.job
	if c.w.mutant(ApplyBeforeCommit) {
		a.job = next
	}
	c.journal.append(&change{entity: core.Entity(entropy.KindJob, string(a.id)), principal: principal, jobEvents: d.Events, job: next, done: func() {
		a.job, a.busy = next, false
		c.committed(a, before)
		c.follow(a, d)
		if !early {
			then(*d, nil)
		}
		c.drain(a)
		c.wantMatch()
	}, failed: func(err error) {
		a.busy = false
		if c.w.mutant(QueueDropped) {
			a.queue = nil
		}
		if !early {
			then(jobs.Decision{}, err)
		}
		c.drain(a)
	}})
}

// drain runs a job's queued commands until it is busy again.
func (c *control) drain(a *actor) {
	for len(a.queue) > 0 && !a.busy && !c.dead {
		f := a.queue[0]
		a.queue = a.queue[1:]
		f()
	}
}

// committed updates the timers, the planner and dependent jobs after a change to a job.
func (c *control) committed(a *actor, before *entropy.Job) {
	c.watch(a)
	c.planner.Sync(a.job, c.now())
	c.judge(a, before)
	if before.Retried() && !a.job.Retried() {
		c.nextRetry()
	}
	switch {
	case a.job.State.Terminal() && !before.State.Terminal():
		for _, id := range c.waiting[a.id] {
			c.settleSoon(c.jobs[id])
		}
		delete(c.waiting, a.id)
	case before.State == "":
		c.settleSoon(a) // its dependencies may have ended meanwhile
	}
}

// judge records a job's outcome for its worker, if the worker is on probation after a quarantine (W-8).
func (c *control) judge(a *actor, before *entropy.Job) {
	l := before.Lease
	if l == nil || !l.Acked || a.job.Lease != nil {
		return
	}
	s, j := c.session(l.WorkerID), a.job
	if s.worker.Probation == 0 || s.busy {
		return
	}
	good := j.State == entropy.Succeeded
	if !good && attemptOf(j, l.AssignmentID).Counted != jobs.CountLoss {
		return // not the worker's fault
	}
	s.exclusively(func(release func()) {
		s.append(s.worker.Judge(good, "a job was lost", c.now()), func(error) { release() })
	})
}
