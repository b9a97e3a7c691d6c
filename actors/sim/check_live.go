package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/service"
)

// bound returns the time allowed for progress once the faults have stopped: two leases, three heartbeats, and five
// seconds for retries.
func (k *checker) bound() time.Duration {
	return 2*k.w.shape.ttl + 3*k.w.shape.heartbeat + 5*time.Second
}

// advances checks for stuck requests, results and jobs. It runs every half heartbeat once the faults have stopped.
func (k *checker) advances(c *control) {
	w, bound := k.w, k.bound()
	if w.chaos || w.now < w.healedAt+bound || w.broken != nil {
		return
	}
	for _, call := range c.calls {
		if w.now > call.by+bound {
			w.fail(Answered, "a request to %s has waited for its answer since %s", call.what, call.by)
		}
	}
	for _, wk := range w.workers {
		for _, e := range wk.spool {
			if e.durable && w.now-max(e.at, w.healedAt) > bound {
				w.fail(Spools, "the result of %s is still in the spool of %s", e.completion.AssignmentID, wk.id)
			}
		}
	}
	var rooms map[entropy.WorkerID]*room // computed lazily
	for _, j := range k.Jobs() {
		if j.Submitted && j.Ended == "" && w.now-k.timesOf(j).eventAt > bound {
			if rooms == nil {
				rooms = c.rooms()
			}
			k.advance(c, rooms, j)
		}
	}
}

// advance fails the simulation if a job has been able to progress for longer than k.bound() but has not.
func (k *checker) advance(c *control, rooms map[entropy.WorkerID]*room, j *invariant.Job) {
	t := k.timesOf(j)
	switch {
	case k.waits(c, rooms, j):
		t.stuckSince = 0
	case t.stuckSince == 0:
		t.stuckSince = k.w.now
	case k.w.now-t.stuckSince > k.bound():
		broken := Advance
		if j.Spec.Nodes != nil && j.Fold.State == entropy.Pending {
			broken = SeveralAdvance
		}
		k.w.fail(broken, "%s is %s and nothing has happened to it since %s, though it could go on since %s", j.ID, j.Fold.State, t.eventAt, t.stuckSince)
	}
}

// waits reports whether a job has a valid reason not to progress.
func (k *checker) waits(c *control, rooms map[entropy.WorkerID]*room, j *invariant.Job) bool {
	w, f := k.w, j.Fold
	since := w.now - k.timesOf(j).eventAt
	if wakesAtAbsoluteTime(f) && (f.State == entropy.Scheduled || f.State == entropy.Lost || f.State == entropy.Retrying) &&
		(c.clock.unsettled || f.WakeAt().After(c.now())) {
		return f.State != entropy.Scheduled || !f.Blocked || k.upstream(j)
	}
	switch f.State {
	case entropy.Scheduled:
		return k.upstream(j)
	case entropy.Pending:
		_, strict := orders(c.planner)
		return strict || w.shape.reserves || k.gated(f) || !claimable(rooms, f, since)
	case entropy.Assigned:
		return since <= f.Spec.AckTimeoutOrDefault()
	case entropy.Running:
		return !slices.ContainsFunc(j.Live.Crew(), func(m *invariant.Assignment) bool { return !m.Ended && !k.alive(m.ID) })
	case entropy.Lost:
		return since <= maxWait(f)
	case entropy.Retrying:
		return since <= maxWait(f) || w.shape.maxRetrying > 0 && c.retries() >= w.shape.maxRetrying
	}
	return false
}

// upstream reports whether a job waits for another that has not ended.
func (k *checker) upstream(j *invariant.Job) bool {
	for _, d := range j.Spec.After {
		if k.Job(d.Job).Ended == "" {
			return true
		}
	}
	return false
}

// claimable reports whether enough workers are waiting for work and could run the job now. A worker that the
// job has failed on counts only after the job has waited for [planner.RetryWait].
func claimable(rooms map[entropy.WorkerID]*room, j *entropy.Job, waited time.Duration) bool {
	missing := 1
	if n := j.Spec.Nodes; n != nil {
		missing = n.Fewest()
	}
	for id, m := range rooms {
		avoided := waited < planner.RetryWait && slices.Contains(j.FailedOn(), id)
		if _, ok := m.fits(j); ok && !avoided {
			missing--
		}
	}
	return missing <= 0
}

// gated reports whether the policy reserves slots for jobs of a higher priority than j's. Such a job may wait while
// slots are free, but must still finish before the simulation's deadline (LIV-3).
func (k *checker) gated(j *entropy.Job) bool {
	return slices.ContainsFunc(k.w.policy.Gates, func(g service.Gate) bool { return j.Spec.Priority < g.Priority })
}

// alive reports whether an assignment is being executed, or its result waits in
// a spool.
func (k *checker) alive(id entropy.AssignmentID) bool {
	for _, wk := range k.w.workers {
		for _, r := range wk.runs {
			if r.held.AssignmentID == id {
				return true
			}
		}
		for _, e := range wk.spool {
			if e.completion.AssignmentID == id {
				return true
			}
		}
	}
	return false
}

// atRest reports whether all requests, jobs and runs have finished and all spools are empty.
func (k *checker) atRest() bool {
	if k.w.client.open > 0 || k.Open() > 0 {
		return false
	}
	for _, wk := range k.w.workers {
		if len(wk.runs)+len(wk.spool) > 0 {
			return false
		}
	}
	return true
}

// final checks every job's stored record and in-memory state at the end of the run.
func (k *checker) final() {
	k.Final(k.w.disk.seq, func(entity string) (record, spec []byte, ok bool) {
		h := k.w.disk.heads[entity]
		if h == nil {
			return nil, nil, false
		}
		return h.record, h.spec, true
	})
	for _, j := range k.Jobs() {
		if live := k.w.ctl.jobs[j.ID]; live == nil {
			k.w.fail(Determinism, "%s: the control plane has forgotten it", j.ID)
		} else {
			k.sameJob("the control plane's "+string(j.ID), live.job, j.Fold)
		}
	}
}

// failUnfinished fails the run, listing the jobs and spools that did not finish in time.
func (k *checker) failUnfinished() {
	var stuck []string
	for _, j := range k.Jobs() {
		if j.Ended == "" {
			stuck = append(stuck, string(j.ID)+" ("+string(j.Fold.State)+")")
		}
	}
	for _, wk := range k.w.workers {
		if len(wk.spool) > 0 {
			stuck = append(stuck, "the spool of "+string(wk.id))
		}
	}
	broken := Baseline
	if k.compete() {
		broken = SeveralAdvance
	}
	k.w.fail(broken, "%s after the healing there is no rest: %d calls of the client are open; %s",
		k.w.now-k.w.healedAt, k.w.client.open, strings.Join(stuck, ", "))
}
