package sim

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// newPlanner creates the planner after a start and loads the recovered workers and jobs into it.
func (c *control) newPlanner() {
	c.planner = c.w.cfg.Planner(c.now())
	if c.w.shape.reference && c.w.cfg.swarm {
		c.planner = NewReference(c.now())
	}
	if c.w.cfg.Mutant != "" {
		c.planner = mutantPlanner{c.planner, c.w.cfg.Mutant}
	}
	c.planner.SetPolicy(&c.w.policy, c.now())
	for _, s := range c.sessions {
		if s.worker.State != "" {
			c.planner.SetWorker(s.worker)
		}
	}
	for _, a := range c.order {
		c.planner.Sync(a.job, c.now())
	}
}

// wantMatch schedules a call of match, which assigns queued jobs. Requests at the same instant share one call.
func (c *control) wantMatch() {
	if c.matching {
		return
	}
	c.matching = true
	c.after(0, func() {
		c.matching = false
		c.match()
	})
}

// waits reports whether a worker waits for work.
func (s *session) waits() bool { return s.claim != nil && !s.claim.done && s.claim.granting == 0 }

// match assigns queued jobs to the waiting claims, as the planner chooses.
func (c *control) match() {
	c.preempt()
	c.offerSeveral()
	for _, s := range c.sessions {
		if !s.waits() {
			continue
		}
		if c.w.mutant(KeyFreedByLoss) {
			c.freeSilent()
		}
		cl := s.claim
		picked := c.pick(s, cl)
		c.w.check.picked(c, s.worker, picked)
		cl.granting = len(picked)
		for _, ch := range picked {
			c.jobs[ch.ID].granting = true
		}
		for _, ch := range picked {
			c.grant(s, cl, ch)
		}
		c.earmark(s, cl)
	}
	c.recall()
}

// freeSilent implements the KeyFreedByLoss mutant: it releases a silent worker's concurrency keys.
func (c *control) freeSilent() {
	for _, a := range c.order {
		l := a.job.Lease
		if l == nil || a.job.Spec.ConcurrencyKey == "" || c.listening()-c.session(l.WorkerID).heard <= c.w.shape.heartbeat {
			continue
		}
		j := a.job.Clone()
		j.State, j.Lease = entropy.Lost, nil
		c.planner.Sync(j, c.now())
	}
}

// preempt requests the preemptions that the planner has chosen.
func (c *control) preempt() {
	for _, p := range c.planner.Preemptions(c.now()) {
		if p.Assignment == "" {
			continue
		}
		cmd := jobs.Preempt{AssignmentID: p.Assignment, Message: "for " + string(p.For)}
		c.exec(byControl, p.Job, cmd, func(d jobs.Decision, err error) {
			if err == nil && !d.Repeat {
				c.w.tally[Preempted]++
			}
		})
	}
}

func (c *control) grant(s *session, cl *openClaim, ch planner.Choice) {
	cmd := jobs.Assign{AssignmentID: c.newAssignment(), WorkerID: s.id, Incarnation: s.worker.Incarnation,
		ClaimSeq: cl.seq, TTL: c.w.shape.ttl, Resources: ch.Resources, GPUs: ch.GPUs, Grant: ch.Grant}
	c.exec(byControl, ch.ID, cmd, func(_ jobs.Decision, err error) {
		c.offered(c.jobs[ch.ID], err)
		c.granted(s, cl, c.jobs[ch.ID].job, cmd.AssignmentID, err)
		if ch.Grant.Slots > 0 {
			c.w.disturb(c.host(s), ch.ID)
		}
	})
}

// offered handles the result of an Assign command.
func (c *control) offered(a *actor, err error) {
	switch {
	case err != nil && retryable(err): // avoid a busy loop while the disk is full
		c.after(putBackDelay, func() { c.putBack(a) })
	case err != nil:
		c.putBack(a)
	default:
		a.granting = false
	}
}

// granted adds a job's assignments to a claim's reply, and sends the reply once no Assign is outstanding.
func (c *control) granted(s *session, cl *openClaim, j *entropy.Job, id entropy.AssignmentID, err error) {
	cl.granting--
	if err == nil && j.Lease != nil && j.Lease.AssignmentID == id {
		cl.granted = append(cl.granted, j.AssignmentsOf(s.id, cl.seq)...)
	}
	if s.claim != cl { // superseded: its assignments are released when their ACKs time out
		return
	}
	if cl.granting == 0 && len(cl.granted) > 0 {
		s.answer(cl)
	}
}

// putBackDelay is how long a job stays out of the queue after a full disk prevented its assignment.
const putBackDelay = time.Second

// putBack tells the planner that a job it chose got no lease.
func (c *control) putBack(a *actor) {
	a.granting = false
	c.planner.Undo(a.id, c.now())
	c.planner.Sync(a.job, c.now())
	c.wantMatch()
}

// free returns the jobs that are waiting to be assigned, oldest first.
func (c *control) free() (out []*entropy.Job) {
	for _, a := range c.order {
		if a.job.State == entropy.Pending && !a.job.Held && !a.busy {
			out = append(out, a.job)
		}
	}
	return out
}

// rooms returns the free capacity of each worker with an open claim, according to the reference planner.
func (c *control) rooms() map[entropy.WorkerID]*room {
	r := newOrdered(byKey)
	r.SetPolicy(&c.w.policy, c.now())
	for _, a := range c.order {
		if a.job.Lease != nil {
			r.Sync(a.job, c.now())
		}
	}
	rooms := make(map[entropy.WorkerID]*room, len(c.sessions))
	for _, s := range c.sessions {
		if s.worker.Schedulable() && s.openRequest() && !slices.ContainsFunc(c.order, func(a *actor) bool { return a.granting }) {
			rooms[s.id] = r.room(s.worker)
		}
	}
	return rooms
}
