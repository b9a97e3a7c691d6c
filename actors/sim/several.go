package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file generates and assigns multi-node jobs. Histories without such jobs consume no random numbers here, so
// they are unaffected.

// severalPlanner is a [Planner] that supports multi-node jobs, as the production planner does.
type severalPlanner interface {
	PickSeveral(ready []planner.Ready, now time.Time) (planner.Several, bool)
	Growths(now time.Time) []planner.Preemption
}

// drawSeveral decides whether a history has multi-node jobs, using its own random source.
func (w *world) drawSeveral() {
	r := drawing{rand.New(rand.NewPCG(w.cfg.Seed, 0x6d656d62657273))}
	s := &w.shape
	_, able := w.cfg.Planner(epoch).(severalPlanner)
	if drawn := r.IntN(severalEvery) == 0; !able || !drawn && !slices.Contains(severalMutants, w.cfg.Mutant) {
		return
	}
	s.several, s.reference = .2+.8*r.Float64(), false
	s.workers, s.jobs, s.slots = 2+r.IntN(4), 2+r.IntN(12), 1+r.IntN(2)
	s.longestRun = time.Duration((.5 + 1.5*r.Float64()) * float64(s.ttl))
	s.reserves = r.IntN(2) == 0
	s.saving, s.stranded = r.Float64(), r.some(.5, .5)
	if r.IntN(3) == 0 { // long jobs whose hosts are repeatedly disconnected
		s.longestRun, s.horizon = 3*s.ttl, 6*s.ttl
		s.cuts, s.suspends, s.flaps, s.failing, s.refusing = 2+r.IntN(8), r.IntN(4), r.IntN(2), 0, 0
	}
}

// severalEvery sets how often a simulation has multi-node jobs: one in this many does. Simulations of the mutants in
// severalMutants always do.
const severalEvery = 8

// drawNodes turns s into a multi-node job, if enough workers could run it.
func (w *world) drawNodes(s *entropy.JobSpec) {
	if s.Tenant == "t0" { // its limit of GPUs could keep such a job waiting for ever
		s.Tenant = "t1"
	}
	// Members may share a host only if no worker is ever quarantined. After a quarantine, a worker runs one job at a
	// time for a while.
	n := &entropy.Nodes{Most: 4, Wait: entropy.Duration(w.between(0, 2*time.Second)), Share: w.shape.operated == 0 && w.chance(.25)}
	s.Nodes = n
	places := 0
	for _, wk := range w.workers {
		places += (&jobs.Worker{Labels: wk.labels, Resources: wk.resources, Slots: wk.slots}).Places(s)
	}
	if w.shape.gates {
		places-- // the slot that is kept for more urgent jobs
	}
	if places < 2 {
		s.Nodes = nil
		return
	}
	n.Most = 2 + w.rng.IntN(min(places, 4)-1)
	if w.chance(.5) {
		n.Least = 1 + w.rng.IntN(n.Most)
	}
	s.Disconnect = entropy.Disconnect{Worker: jobs.DisconnectStop}
	// A worker sends SIGTERM one grace period before the lease would expire. Keep the grace period short enough for the
	// next heartbeat to renew the lease first. Otherwise, with the shortest leases, some member would always be
	// stopped.
	s.Grace = min(s.Grace, entropy.Duration(trusted(w.shape.ttl)-killLead-w.shape.heartbeat-200*time.Millisecond))
	if w.chance(w.shape.saving) {
		s.Checkpoint = &entropy.CheckpointPolicy{}
	}
}

// offerSeveral assigns multi-node jobs to the claims that are waiting. All members of a job are assigned in one event.
func (c *control) offerSeveral() {
	p, able := c.planner.(severalPlanner)
	if !able || c.w.shape.several == 0 {
		return
	}
	for {
		var ready []planner.Ready
		for _, s := range c.sessions {
			if s.waits() {
				ready = append(ready, planner.Ready{Worker: s.id, Want: s.claim.want})
			}
		}
		if c.w.mutant(HostsHoarded) {
			ready = c.hoard(ready)
		}
		x, ok := p.PickSeveral(ready, c.now())
		if !ok {
			return
		}
		c.w.check.pickedSeveral(&x)
		c.grantSeveral(&x)
	}
}

// grantSeveral assigns all members of a job and adds them to the replies to their workers' claims.
func (c *control) grantSeveral(x *planner.Several) {
	id := c.newAssignment()
	members := make([]jobs.JobMember, len(x.Places))
	claims := make(map[entropy.WorkerID]*openClaim, len(x.Places))
	var parts []*session
	for i, p := range x.Places {
		s := c.session(p.Worker)
		if claims[s.id] == nil {
			claims[s.id], parts = s.claim, append(parts, s)
			s.claim.granting++
		}
		members[i] = jobs.JobMember{AssignmentID: jobs.MemberAssignment(id, i), WorkerID: s.id, Incarnation: s.worker.Incarnation,
			ClaimSeq: s.claim.seq, Resources: p.Resources, GPUs: p.GPUs}
	}
	c.jobs[x.ID].granting = true
	first := &members[0]
	cmd := jobs.Assign{AssignmentID: id, WorkerID: first.WorkerID, Incarnation: first.Incarnation, ClaimSeq: first.ClaimSeq,
		TTL: c.w.shape.ttl, Resources: first.Resources, GPUs: first.GPUs, Members: members}
	c.exec(byControl, x.ID, cmd, func(_ jobs.Decision, err error) {
		c.offered(c.jobs[x.ID], err)
		for _, s := range parts {
			c.granted(s, claims[s.id], c.jobs[x.ID].job, id, err)
		}
	})
}

// grow preempts checkpointed multi-node jobs so that they can continue on more hosts.
func (c *control) grow() {
	p, able := c.planner.(severalPlanner)
	if !able || c.w.shape.several == 0 {
		return
	}
	for _, g := range p.Growths(c.now()) {
		cmd := jobs.Preempt{AssignmentID: g.Assignment, Message: "to go on with more hosts", Grow: true}
		c.exec(byControl, g.Job, cmd, func(d jobs.Decision, err error) {
			if err == nil && !d.Repeat {
				c.w.tally[Grown]++
			}
		})
	}
}

// saveRequest is sent by a job's first member when all members have checkpointed.
type saveRequest struct {
	incarnation uint64
	held        entropy.Held
}

func (c *control) onSave(s *session, m *saveRequest, reply func(any, error)) {
	if err := s.check(m.incarnation); err != nil {
		reply(nil, err)
		return
	}
	cmd := jobs.SaveCheckpoint{AssignmentID: m.held.AssignmentID, WorkerID: s.id, Seq: 1, Manifest: jobs.CheckpointPart{SHA256: strings.Repeat("0", 64)}}
	c.exec(string(s.id), m.held.JobID, cmd, func(_ jobs.Decision, err error) { reply(nil, err) })
}

// saves makes a job's first member report one checkpoint, halfway through its run.
func (wk *worker) saves(r *run) {
	if r.spec.Checkpoint == nil || r.rank > 0 {
		return
	}
	wk.at(max((r.started+r.exits)/2, r.started+5*time.Second), func() { // a younger job is never restarted on more hosts
		if a := wk.agent; !r.over && a != nil && a.inc != 0 {
			a.w.request(&wk.link, &saveRequest{a.inc, r.held}, func(any, error) {})
		}
	})
}
