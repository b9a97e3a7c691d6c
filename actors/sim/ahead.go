package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// shorten changes the shape to many short jobs on few workers, so that a queue forms.
func (s *shape) shorten() {
	s.workers, s.jobs, s.longestRun = 1+s.workers%3, 60+s.jobs%60, time.Second
	s.horizon, s.tenants, s.reference = 10*time.Second+s.horizon/4, 1+s.tenants/3, false
	s.keyed /= 8
}

func (a *agent) free() int {
	return a.wk.slots - len(a.wk.runs) - len(a.claimed) + a.wk.grants.Running()
}

// vacate makes the slot of a finished run available to a prefetched job, without waiting for the run's result to reach
// the disk.
func (a *agent) vacate(h entropy.Held) { a.vacated, a.runEnded = append(a.vacated, h), true }

// lacksAhead returns how many jobs the next claim prefetches, in addition to those for free slots.
func (a *agent) lacksAhead() int {
	if !a.runEnded || len(a.ahead) > a.wk.slots {
		return 0
	}
	return 2 * a.wk.slots
}

// fillVacatedSlots gives the slots of finished runs to prefetched jobs. Unlike a real worker, it also tries jobs whose
// ACK timeout has passed.
func (a *agent) fillVacatedSlots() {
	for a.inc != 0 && len(a.ahead) > 0 && len(a.vacated) > 0 && a.free() > 0 {
		item, last := &a.ahead[0], len(a.vacated)-1
		if a.ahead = a.ahead[1:]; a.wk.refuses(item.JobID) || !a.wk.hasRoom(item) {
			continue
		}
		ended := a.vacated[last]
		a.vacated, a.claimed = a.vacated[:last], append(a.claimed, item.AssignmentID)
		a.w.check.Vacated(ended)
		a.ack(item, []entropy.Held{ended}, a.w.now)
	}
}

// earmark has the planner set aside the jobs that a new claim asks to prefetch. If no regular assignment is being made
// for the claim, earmark answers it, provided that it got prefetched jobs or wanted no others.
func (c *control) earmark(s *session, cl *openClaim) {
	if p, ok := c.planner.(*planner.Planner); ok && cl.wantMore > 0 {
		for _, m := range p.Earmark(s.id, cl.wantMore, c.newAssignment, c.now()) {
			a, ok := c.jobs[m.ID].job.Preview(jobs.Assign{AssignmentID: m.Assignment, WorkerID: s.id, TTL: c.w.shape.ttl, Resources: m.Resources}, c.now())
			if !ok {
				p.Unsuited(s.id, c.now())
				cl.ahead = nil
				break
			}
			cl.ahead = append(cl.ahead, a)
		}
	}
	if cl.wantMore = 0; !cl.done && cl.granting == 0 && len(cl.granted) == 0 && (len(cl.ahead) > 0 || cl.want == 0) {
		s.answer(cl)
	}
}

// confirm handles the ACK of a prefetched job. It assigns and starts the job if the planner agrees.
func (c *control) confirm(s *session, m *jobs.AckRequest, asked time.Duration) {
	p, ok := c.planner.(*planner.Planner)
	if !ok {
		return
	}
	defer c.wantMatch()
	h := m.Items[0]
	p.Vacate(s.id, m.Ended)
	ch, ok := p.Confirm(s.id, h, c.now())
	if !ok {
		c.w.tally[tally.RefusedAhead]++
		return
	}
	c.w.check.picked(c, s.worker, []planner.Choice{ch})
	a := c.jobs[ch.ID]
	a.granting = true
	cmd := jobs.Assign{AssignmentID: h.AssignmentID, WorkerID: s.id, Incarnation: m.Incarnation, TTL: c.w.shape.ttl, Resources: ch.Resources, Acked: true}
	c.exec(string(s.id), ch.ID, cmd, func(_ jobs.Decision, err error) {
		if c.offered(a, err); err == nil {
			c.w.tally[tally.StartedAhead]++
			c.w.check.renewed(s.id, h, asked)
		}
	})
}
