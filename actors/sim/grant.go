package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// favorGrants makes the short jobs of a history mostly succeed, on a single host each.
func (s *shape) favorGrants() {
	s.tenants, s.several, s.longestRun = 1, 0, 300*time.Millisecond
	s.failing, s.breaking, s.refusing = s.failing/4, s.breaking/8, s.refusing/8
}

// acceptsGrants reports whether the worker accepts assignments that start without an ACK. The second worker never does,
// so that plain prefetching is tested alongside.
func (wk *worker) acceptsGrants() bool { return wk.w.cfg.grants && wk.id != "w2" }

// disturb sometimes cancels a job that was just granted, or suspends its worker. Randomly timed faults rarely coincide
// with a grant.
func (w *world) disturb(wk *worker, id entropy.JobID) {
	if w.chaos && w.chance(.05) {
		w.client.open++
		w.client.sendCommand(id, jobs.Cancel{Message: "by request"}, nil)
	}
	if w.chaos && w.chance(.02) {
		wk.suspend(w.between(0, 2*w.shape.ttl))
	}
}

// advance starts the granted jobs for which a slot is free, and gives back those that have expired or were recalled. It
// sends no ACKs: the control plane learns of the starts from heartbeats and completions.
func (wk *worker) advance() {
	if !wk.acceptsGrants() {
		return
	}
	start, back := wk.grants.Advance(wk.w.now, wk.recalled, wk.w.check.Executing)
	for _, item := range start {
		wk.start(item, 0)
	}
	if a := wk.agent; a != nil && a.inc != 0 {
		for _, item := range back {
			a.refuse(item, true)
		}
	}
}

// recall gives back the unstarted grants whose claim number is at most the given one.
func (wk *worker) recall(through uint64) {
	wk.recalled = through
	wk.advance()
}

// pick chooses the jobs for a claim: first those that fit now, then grants that will wait on the worker for a slot.
func (c *control) pick(s *session, cl *openClaim) []planner.Choice {
	p, ok := c.planner.(*planner.Planner)
	if !ok || !cl.grants {
		return c.planner.Pick(s.id, cl.want, c.now())
	}
	p.SetGrants(s.id, true)
	return append(p.Pick(s.id, cl.want, c.now()), p.Grant(s.id, entropy.MaxBatch, c.now())...)
}

// recall asks workers to give back the grants that the planner has recalled.
func (c *control) recall() {
	p, ok := c.planner.(*planner.Planner)
	if !ok || !c.w.cfg.grants {
		return
	}
	idle := func(yield func(entropy.WorkerID) bool) {
		for _, s := range c.sessions {
			if s.waits() && !yield(s.id) {
				return
			}
		}
	}
	for _, id := range p.Recalls(idle) {
		if cl := c.session(id).claim; cl != nil {
			cl.recalled = cl.seq
			c.w.tally[tally.GrantsRecalled]++
		}
	}
}

// recalled returns the number of the agent's newest claim whose grants were recalled.
func (s *session) recalled() uint64 {
	if s.claim == nil {
		return 0
	}
	return s.claim.recalled
}

// mayStart reports whether a job has a grant that its worker may still start.
func (c *control) mayStart(a *actor) bool { return a != nil && a.job.Granted() && c.w.now < a.ackBy }

// awaitRecall delays the reply to a cancel or hold request for as long as a worker could still start the job under a
// grant, which needs no ACK.
func (c *control) awaitRecall(id entropy.JobID, answer func()) {
	if a := c.jobs[id]; c.mayStart(a) && (a.job.CancelRequested || a.job.Held) {
		c.after(10*time.Millisecond, func() { c.awaitRecall(id, answer) })
		return
	}
	answer()
}
