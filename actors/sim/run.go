package sim

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// start executes an assignment, unless it was started before.
func (wk *worker) start(a *jobs.Assignment, trust time.Duration) {
	w := wk.w
	if wk.started[a.AssignmentID] && !w.mutant(StartTwice) {
		return
	}
	wk.started[a.AssignmentID] = true
	r := &run{held: entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}, spec: &a.Spec, trust: trust, started: w.now,
		attempt: a.Attempt, rank: a.Rank, resources: a.Resources, gpus: a.GPUs}
	stops := a.Spec.Disconnect.Worker == jobs.DisconnectStop
	if stops && w.now >= r.term() {
		wk.end(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract}) // the answer came too late
		return
	}
	w.check.starts(wk, a, r)
	wk.runs = append(wk.runs, r)
	w.happens('e', string(a.AssignmentID))
	w.note("%s starts %s %s", wk.id, a.JobID, a.AssignmentID)
	r.exits = w.now + w.between(10*time.Millisecond, w.shape.longestRun)
	wk.at(r.exits, func() { wk.exit(r) })
	wk.saves(r)
	if d := a.Spec.RunTimeout.D(); d > 0 {
		wk.after(d, func() {
			wk.end(r, jobs.Completion{Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonTimeout})
		})
	}
	if stops && !w.mutant(StopOutlives) && !(w.mutant(MemberOutlives) && a.Members > 0) {
		wk.watch(r)
	}
}

// killLead is a safety margin. A job that must not outlive its lease is killed this long before run.trust, the time
// until which the worker can rely on the lease.
const killLead = 200 * time.Millisecond

// term returns when to send SIGTERM, so that SIGKILL after the full grace period still precedes r.trust (L-2).
func (r *run) term() time.Duration { return r.trust - killLead - r.spec.Grace.D() }

// renew extends r.trust, unless that has passed. In that case the reply is too late: the control plane may have ended
// the lease while the host was suspended.
func (r *run) renew(now, trust time.Duration) {
	if now < r.trust {
		r.trust = max(r.trust, trust)
	}
}

// watch ends a run before the control plane can expire its lease. It uses the boot-time clock, which advances during
// suspend, so the first timer after a resume detects the expiry.
func (wk *worker) watch(r *run) {
	look := func() {
		switch w := wk.w; {
		case r.over || r.stopping == entropy.ReasonContract:
		case w.now < r.term():
			wk.watch(r)
		default:
			r.stopping = entropy.ReasonContract
			gone := min(w.now+w.between(0, r.spec.Grace.D()+time.Millisecond), max(r.trust-killLead, w.now))
			wk.atBoot(gone, func() { wk.end(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonContract}) })
		}
	}
	if wk.w.mutant(MonotonicTrust) {
		wk.at(r.term(), look)
		return
	}
	wk.atBoot(r.term(), look)
}

// stop ends a run on request, with SIGTERM and then SIGKILL after the grace period. The run may finish first.
func (wk *worker) stop(id entropy.AssignmentID, why entropy.Reason) {
	r := wk.running(id)
	if r == nil || r.stopping != "" {
		return
	}
	r.stopping = why
	wk.after(wk.w.between(0, max(r.spec.Grace.D(), 10*time.Millisecond)), func() {
		if r.stopping == why {
			wk.end(r, jobs.Completion{Outcome: jobs.OutcomeStopped, Reason: why})
		}
	})
}

// exit ends a run naturally, with a random outcome.
func (wk *worker) exit(r *run) {
	c := jobs.Completion{Outcome: jobs.OutcomeSucceeded}
	code := 0
	switch s := &wk.w.shape; {
	case wk.w.chance(s.breaking):
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, "the executor broke"
	case wk.w.chance(s.failing):
		code = 1 + wk.w.rng.IntN(2)
		c.Outcome, c.Reason, c.ExitCode = jobs.OutcomeFailed, entropy.ReasonExit, &code
	default:
		c.ExitCode = &code
		if wk.w.cfg.grants {
			c.Usage = &jobs.Usage{Wall: entropy.Duration(wk.w.now - r.started)}
		}
	}
	wk.end(r, c)
}

// end spools a run's result. The agent reports it once it is on disk.
func (wk *worker) end(r *run, c jobs.Completion) {
	if r.over {
		return
	}
	r.over = true
	wk.runs = slices.DeleteFunc(wk.runs, func(o *run) bool { return o == r })
	wk.spooled++
	c.JobID, c.AssignmentID, c.SpoolID, c.CompletionSeq = r.held.JobID, r.held.AssignmentID, wk.spoolID, wk.spooled
	e := &entry{completion: c, agent: wk.agent, at: wk.w.now}
	wk.spool = append(wk.spool, e)
	wk.w.check.Spooled(&c)
	wk.w.happens('o', string(c.AssignmentID))
	wk.w.note("%s ended %s %s: %s %s", wk.id, c.JobID, c.AssignmentID, c.Outcome, c.Reason)
	wk.sync(e)
	wk.advance()
	if wk.agent != nil && wk.w.cfg.Ahead {
		wk.agent.vacate(r.held)
	}
	wk.wakeAgent()
}

// sync writes a spool entry to disk, retrying while the disk fails.
func (wk *worker) sync(e *entry) {
	w, boot := wk.w, wk.bootID
	took := w.between(0, 4*w.shape.fsync)
	if w.chaos && w.chance(w.shape.slowSync) {
		took += w.between(0, 5*time.Second)
	}
	wk.after(took, func() {
		switch {
		case wk.bootID != boot || !wk.up:
		case w.now < wk.spoolBadUntil:
			wk.after(time.Second, func() {
				if wk.bootID == boot && wk.up {
					wk.sync(e)
				}
			})
		default:
			e.durable, e.at = true, w.now
			wk.wakeAgent()
		}
	})
}

func (wk *worker) wakeAgent() {
	if wk.agent != nil {
		wk.agent.report()
		wk.agent.claim()
	}
}

// forget deletes a result from the spool. The checker requires that the control plane has given its verdict on the
// result.
func (wk *worker) forget(e *entry) {
	wk.w.check.Forgotten(&e.completion)
	wk.spool = slices.DeleteFunc(wk.spool, func(o *entry) bool { return o == e })
}

// refuses reports whether the worker's local policy rejects the job.
func (wk *worker) refuses(id entropy.JobID) bool {
	h := uint32(2166136261)
	for _, b := range []byte(string(wk.id) + string(id)) {
		h = (h ^ uint32(b)) * 16777619
	}
	return float64(h%1000)/1000 < wk.w.shape.refusing
}

// hasRoom reports whether an assignment's slot and resources are free. A lost attempt may still be using them.
func (wk *worker) hasRoom(a *jobs.Assignment) bool {
	if len(wk.runs) >= wk.slots {
		return false
	}
	for _, g := range a.GPUs {
		used := g.Amount
		for _, r := range wk.runs {
			for _, o := range r.gpus {
				if o.Index == g.Index {
					used += o.Amount
				}
			}
		}
		if used > entropy.Unit {
			return false
		}
	}
	for name, n := range a.Resources {
		for _, r := range wk.runs {
			n += r.resources[name]
		}
		if n > wk.resources[name] {
			return false
		}
	}
	return true
}
