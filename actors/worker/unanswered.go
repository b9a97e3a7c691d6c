package worker

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// An unanswered ACK may have been committed, in which case the control plane expects the job to run. So the worker
// suspends the assignment: it keeps it, lists it in its registration and heartbeats, and repeats the ACK after the
// next heartbeat.

// suspend marks an assignment's ACK as unanswered. The assignment keeps its slot until the ACK is repeated.
func (s *slots) suspend(a jobs.Assignment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[a.AssignmentID]; h != nil {
		h.acked, h.repeated, h.unanswered = true, true, &a
	}
}

// resume returns those of the listed assignments whose ACK is unanswered, and clears that mark so that the caller can
// repeat the ACK.
func (s *slots) resume(held []entropy.Held) (as []jobs.Assignment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range held {
		if h := s.held[held[i].AssignmentID]; h != nil && h.unanswered != nil {
			as, h.unanswered = append(as, *h.unanswered), nil
		}
	}
	return as
}

// repeatAcks resends the ACKs of suspended assignments whose leases a heartbeat has just renewed.
func (s *session) repeatAcks(held []entropy.Held) {
	for _, a := range s.n.slots.resume(held) {
		s.work.Go(func() {
			if a.NeedsFetch() {
				if old := s.n.fetches.find(a.AssignmentID); old != nil {
					<-old.done // it removes its workspace and secrets
				}
				s.n.dropDir(&a)
				s.ackDuringFetch(&a, s.startFetch(&a, true))
			} else {
				s.begin([]jobs.Assignment{a})
			}
		})
	}
}

// undecided reports whether an ACK that failed with e may still have been committed.
func undecided(e *entropy.Error) bool {
	return e != nil && (e.Code == entropy.CodeUnknown || e.Code == entropy.CodeUnavailable)
}
