package sim

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// session holds one worker's state in the control plane.
type session struct {
	c      *control
	id     entropy.WorkerID
	worker *jobs.Worker // as committed

	busy  bool // a change is under way
	queue []func(release func())

	beatSeq uint64
	heard   time.Duration // the value of control.listening() at the worker's last contact
	met     bool          // heard from since the control plane started
	stops   []jobs.StopDirective
	claim   *openClaim
	early   []func() // claims that came before the first sign of life
}

func newSession(c *control, id entropy.WorkerID) *session {
	return &session{c: c, id: id, worker: &jobs.Worker{ID: id}}
}

// check returns CodeStale for an incarnation that is not the newest.
func (s *session) check(incarnation uint64) error {
	if s.worker.State == "" || incarnation != s.worker.Incarnation {
		return entropy.Errorf(entropy.CodeStale, "incarnation %d is not the newest (%d)", incarnation, s.worker.Incarnation)
	}
	return nil
}

// stop asks the worker, with the answer to its next heartbeat, to end an assignment.
func (s *session) stop(id entropy.AssignmentID, why entropy.Reason) {
	is := func(d jobs.StopDirective) bool { return d.AssignmentID == id }
	if !slices.ContainsFunc(s.stops, is) {
		s.stops = append(s.stops, jobs.StopDirective{AssignmentID: id, Reason: why})
	}
}

// exclusively runs f after all earlier changes have finished. f must call release when it is done.
func (s *session) exclusively(f func(release func())) {
	if s.busy {
		s.queue = append(s.queue, f)
		return
	}
	s.busy = true
	f(func() {
		s.busy = false
		if len(s.queue) > 0 {
			next := s.queue[0]
			s.queue = s.queue[1:]
			s.exclusively(next)
		}
	})
}

// append makes worker events durable. If done receives an error, nothing was recorded.
func (s *session) append(events []jobs.WorkerEvent, done func(error)) {
	if len(events) == 0 {
		done(nil)
		return
	}
	next := s.worker.Clone()
	for i := range events {
		if err := next.Apply(events[i]); err != nil {
			s.c.w.fail(Determinism, "worker %s: %v", s.id, err)
			return
		}
	}
	s.c.journal.append(&change{entity: core.Entity(core.KindWorker, string(s.id)), wkEvents: events, worker: next, done: func() {
		s.worker = next
		s.c.planner.SetWorker(next)
		s.c.wantMatch()
		done(nil)
	}, failed: done})
}

func (s *session) mark(event, reason string) {
	if s.busy {
		return // the cause of this change will be detected again
	}
	s.exclusively(func(release func()) {
		s.append(s.worker.Mark(event, reason, entropy.Operation{}, s.c.now()), func(error) { release() })
	})
}

// onBeat answers a heartbeat. It never waits for the journal.
func (s *session) onBeat(h *jobs.Heartbeat) (*jobs.HeartbeatReply, error) {
	stale := s.c.w.mutant(StaleHeartbeat)
	if err := s.check(h.Incarnation); err != nil && !stale {
		return nil, err
	}
	if h.Seq <= s.beatSeq && !stale {
		s.c.w.tally[StaleBeatDropped]++
		return s.beatReply(), nil
	}
	s.c.w.check.beat(s, h)
	s.beatSeq = h.Seq
	_ = s.onHeard() // on a full disk, the reply shortens the renewal instead
	named := make(map[entropy.AssignmentID]bool, len(h.Held))
	for _, held := range h.Held {
		named[held.AssignmentID] = true
		s.c.renew(s, held)
	}
	s.stops = slices.DeleteFunc(s.stops, func(d jobs.StopDirective) bool { return !named[d.AssignmentID] })
	if s.worker.State == jobs.WorkerLost {
		s.mark(jobs.WorkerReturned, "")
	}
	s.releaseEarly()
	return s.beatReply(), nil
}

func (s *session) beatReply() *jobs.HeartbeatReply {
	deduct := s.overlooked()
	if deduct > 0 {
		s.c.w.tally[ShortTrust]++
	}
	return &jobs.HeartbeatReply{Directives: jobs.Directives{Stop: slices.Clone(s.stops)}, Deduct: entropy.Duration(deduct)}
}

// onHeard records that the worker was heard. After a long silence the time is saved immediately, ahead of the periodic
// save, so that a restart never overestimates the silence by more than one interval.
func (s *session) onHeard() error {
	s.heard, s.met = s.c.listening(), true
	if s.heard-s.c.w.disk.heard[s.id] <= s.c.w.shape.heartbeat || s.c.w.mutant(RestartForgets) {
		return nil
	}
	if s.c.w.now < s.c.w.disk.fullUntil {
		if s.overlooked() == 0 {
			return nil
		}
		return entropy.Errorf(entropy.CodeDiskFull, "no room to save who was heard")
	}
	s.c.w.disk.heard[s.id] = s.heard
	return nil
}

// overlooked returns by how much a restarted control plane could overestimate this worker's silence. That happens when
// a full disk prevents saving the time of the worker's last contact. The worker's leases would then expire early, so
// the heartbeat reply tells it to shorten them by this amount (H-3, L-3).
func (s *session) overlooked() time.Duration {
	if s.c.w.mutant(DeductionForgotten) {
		return 0
	}
	return max(0, s.c.w.disk.listening-s.c.heardBefore(s.id))
}

func (s *session) releaseEarly() {
	early := s.early
	s.early = nil
	for _, f := range early {
		f()
	}
}

// onRegister registers an agent process and reconciles its inventory.
func (s *session) onRegister(r *jobs.Registration, reply func(any, error)) {
	s.exclusively(func(release func()) {
		answer := func(v any, err error) {
			reply(v, err)
			release()
		}
		if err := s.admit(r); err != nil {
			answer(nil, err)
			return
		}
		unproven := !r.Host().Same(s.worker.Host()) && !s.c.w.mutant(BootTrusted)
		events, rebooted, err := s.worker.Register(*r, s.c.now())
		if err != nil {
			if entropy.ErrorCode(err) == entropy.CodeStale {
				s.c.w.tally[OldRegistration]++
			}
			answer(nil, err)
			return
		}
		s.append(events, func(err error) {
			if err != nil {
				answer(nil, err)
				return
			}
			if len(events) > 0 {
				s.dropClaim()
				s.beatSeq, s.stops = 0, nil
			}
			if err := s.onHeard(); err != nil { // also for a repeat: the renewed leases must survive a restart
				answer(nil, err)
				return
			}
			s.releaseEarly()
			inc := s.worker.Incarnation
			s.reconcile(r.Inventory, rebooted, unproven, func(held []jobs.HeldVerdict, err error) {
				if err != nil { // only partly recorded; a retry finishes the rest
					answer(nil, err)
					return
				}
				answer(&jobs.Registered{WorkerID: s.id, Incarnation: inc, Held: held}, nil)
			})
		})
	})
}

// reconcile compares an agent's inventory with the journal, and ends the assignments that the agent no longer has.
func (s *session) reconcile(inventory []entropy.Held, rebooted, unproven bool, then func([]jobs.HeldVerdict, error)) {
	verdicts := make([]jobs.HeldVerdict, len(inventory))
	open, failed := 1, error(nil)
	closed := func(err error) {
		if err != nil && retryable(err) {
			failed = err
		}
		if open--; open == 0 {
			then(verdicts, failed)
		}
	}
	has := make(map[entropy.AssignmentID]bool, len(inventory))
	for i, h := range inventory {
		has[h.AssignmentID] = true
		verdicts[i] = jobs.HeldVerdict{AssignmentID: h.AssignmentID, Verdict: jobs.VerdictReport}
		if !h.Spooled {
			open++
			s.c.reattach(s, h, func(v jobs.Verdict, stop entropy.Reason, err error) {
				verdicts[i].Verdict = v
				closed(err)
			})
		}
	}
	end := jobs.EndLease{Cause: jobs.CauseForgotten, Before: s.worker.Incarnation, Unproven: unproven}
	if s.c.w.mutant(RegisterTwice) {
		end.Before = 0
	}
	if rebooted {
		end.Cause, end.Uncounted = jobs.CauseRebooted, s.c.outage(s.id)
	}
	for _, a := range s.c.order {
		for _, id := range s.openAssignments(a.job) {
			if has[id] {
				continue
			}
			open++
			end.AssignmentID = id
			s.c.exec(byControl, a.id, end, func(d jobs.Decision, err error) {
				if err == nil && rebooted && !d.Repeat {
					s.c.w.tally[HostRebooted]++
				}
				closed(err)
			})
		}
	}
	closed(nil)
}

// openAssignments returns the assignments of a job that the worker must account for: its lease, its members, or an attempt that
// was lost while it was silent.
func (s *session) openAssignments(j *entropy.Job) (ids []entropy.AssignmentID) {
	if j.Spec.Nodes != nil {
		for _, m := range j.Members() {
			if m.WorkerID == s.id && m.End == "" {
				ids = append(ids, m.AssignmentID)
			}
		}
		return ids
	}
	if l := j.Lease; l != nil && l.WorkerID == s.id {
		return []entropy.AssignmentID{l.AssignmentID}
	}
	if t := j.Awaited(); t != nil && t.WorkerID == s.id {
		return []entropy.AssignmentID{t.AssignmentID}
	}
	return nil
}

// retryable reports whether err is transient: the request had no effect, or its outcome is unknown.
func retryable(err error) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeDiskFull, entropy.CodeUnavailable, entropy.CodeUnknown, entropy.CodeOverloaded:
		return true
	}
	return false
}
