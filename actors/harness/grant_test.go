package harness

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// takeGrants configures a simulation in which workers accept grants, which are assignments that may start without an
// ACK. Its jobs are short, mostly alike, and mostly succeed.
func (s *shape) takeGrants() {
	s.maxRunning = []int{0, 0, 0, 2, 12}[s.jobs%5]
	s.grants, s.ahead, s.hosts, s.jobs = true, true, 1+s.hosts%3, 80+s.jobs
	s.longestRun, s.horizon = 400*time.Millisecond, 20*time.Second+s.horizon/4
	s.isolating, s.failing, s.breaking, s.refusing, s.drop = s.isolating/16, s.failing/4, s.breaking/8, s.refusing/8, s.drop/4
	s.cuts, s.late, s.slowSync = s.cuts/3, s.late/4, s.slowSync/4
}

// makeAlike gives most jobs the same requirements, so that their grants share one pool of slots on a worker; see
// jobs.Grant.
func (w *world) makeAlike(s *entropy.JobSpec) {
	if !w.shape.grants || w.chance(.1) {
		return
	}
	*s = entropy.JobSpec{Command: s.Command, Artifacts: s.Artifacts, Preemptible: w.shape.preemptible > 0,
		Retry: entropy.RetryPolicy{Backoff: s.Retry.Backoff, BackoffCap: s.Retry.BackoffCap}}
	if w.shape.needing > 0 {
		s.Resources = entropy.Resources{"cpu": 3 * entropy.Unit / 2}
	}
}

// startLimited limits the default queue, and then starts the client.
func (cl *client) startLimited() {
	cl.call("limit", func(ctx context.Context, s *actors.System) (any, error) {
		p := entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: cl.w.shape.maxRunning}}}
		return s.SetPolicy(ctx, p, entropy.Operation{ID: "limit"})
	}, func(any, error) { cl.start() })
}

// acceptsGrants reports whether the host accepts assignments that start without an ACK. The second host never does, so
// that plain prefetching is tested alongside.
func (h *host) acceptsGrants() bool { return h.w.shape.grants && h.id != "w2" }

// takeGrants queues the grants among the assignments of the newest claim, and returns the others.
func (a *agent) takeGrants(items []jobs.Assignment) []jobs.Assignment {
	if !a.h.acceptsGrants() {
		return items
	}
	items = slices.Clone(items)
	for i := range items {
		if items[i].Grant.Slots == 0 {
			continue
		}
		switch a.w.disturb(a.h, items[i].JobID); a.w.mutant {
		case GrantNeverExpires:
			items[i].AckTimeout *= 1000
		case PoolIgnored:
			items[i].Grant.Slots++
		}
	}
	defer a.h.advance()
	return a.h.grants.Add(items, a.claimSeq, a.claimSent)
}

// disturb sometimes cancels or holds a job that was just granted, or makes its host fail. Randomly timed faults would
// rarely coincide with a grant.
func (w *world) disturb(h *host, id entropy.JobID) {
	if !w.chaos || !w.chance(.08) {
		return
	}
	faults := []func(){
		func() { w.client.cancel(id, w.name("cancel")) },
		func() { w.client.hold(id) },
		func() { w.cutLink(&h.link); w.client.cancel(id, w.name("cancel")) },
		func() { h.suspend(2 * w.shape.ttl); w.client.hold(id) },
		func() { h.crashAgent(w.between(0, time.Second)) },
		func() { h.reboot(time.Second) },
		h.registerLate,
		func() { w.crashControl(w.between(100*time.Millisecond, time.Second)) },
	}
	w.after(nil, 0, faults[w.rng.IntN(len(faults))])
}

// registerLate delivers a delayed registration from an earlier agent process, which died before it had any job. It then
// cuts the host's link, so that the live agent does not learn for a while that it has been superseded.
func (h *host) registerLate() {
	r := h.registration(nil)
	q := &request{w: h.w, link: &h.link, from: h.plane, what: "late registration", ctx: as(core.RoleWorker, string(h.id)), limit: timeout,
		do: func(ctx context.Context, s *actors.System) (any, error) { return s.Register(ctx, r) }, heard: func(any, error) {}}
	q.arrive()
	h.w.cutLink(&h.link)
}

// advance starts the grants that can start, and gives back those that are due to be returned.
func (h *host) advance() {
	start, back := h.grants.Advance(h.w.now(), h.recalled, h.w.check.Executing)
	for _, item := range start {
		if h.start(item, 0); h.agent != nil {
			h.agent.reportStart(item)
		}
	}
	if h.w.mutant == StartedReturned {
		back = append(back, start...)
	}
	if a := h.agent; a != nil {
		for _, item := range back {
			a.returns = append(a.returns, jobs.Refusal{JobID: item.JobID, AssignmentID: item.AssignmentID, Transient: true})
		}
		if a.inc != 0 && len(a.returns) > 0 {
			a.refuse(a.returns)
			a.returns = nil
		}
	}
}

// reportStart reports the start of a granted job with an ACK, if the job is still running after a delay. A shorter
// job's completion reports its start.
func (a *agent) reportStart(item *jobs.Assignment) {
	a.later(a.w.shape.longestRun/2, func() {
		if a.inc != 0 && a.h.running(item.AssignmentID) != nil {
			a.ack([]jobs.Assignment{*item}, nil, a.w.now())
		}
	})
}

// recall gives back the waiting grants whose claim number is at most the given one.
func (h *host) recall(through uint64) {
	h.recalled = through
	h.advance()
}

// proves INV-1 to INV-14, J-14, LIV-1 and LIV-2 for the real actors, when some workers take grants
func TestHarnessGrants(t *testing.T) {
	testenv.Integration(t)
	n := count(testenv.Count(12, 60), 4)
	total := sum{tally: make(tally.Counts[hard])}
	each(t, options{seed: *seed, grants: true, verbose: *show}, n, func(t *testing.T, r *report) {
		if *show {
			t.Log("\n" + strings.Join(r.all, "\n"))
		}
		if total.add(r); r.broken != nil {
			t.Errorf("seed %d: %v\n%s\nagain: go test ./actors/harness -run HarnessGrants -seed %d -histories 1 -show -v", r.seed, r.broken, strings.Join(r.tail, "\n"), r.seed)
		}
	})
	states := []hard{tally.Granted, tally.GrantReturned, tally.GrantsRecalled, tally.GrantLost, tally.StartedGrantLost, tally.GrantWithdrawn, tally.StartedAhead}
	t.Logf("%d histories\n%s", n, total.tally.Table(append(states, tally.LostGrantReturned)))
	if missing := total.tally.Rare(states, 1); n >= 12 && len(missing) > 0 {
		t.Errorf("these states were never reached: %q", missing)
	}
}
