package worker

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// After an outage a claim can reach the control plane before a heartbeat, and return a job that is still running here, or
// whose result is still here. An ACK would supersede that attempt and lose its work. So the worker first sends a
// heartbeat, which reattaches the attempt and revokes the new assignment.

// awaitEarlierAttempt returns a channel that is closed when an earlier attempt of the assignment's job no longer needs
// to be waited for. It returns nil if the worker holds no such attempt.
func (n *Node) awaitEarlierAttempt(a *jobs.Assignment) <-chan struct{} {
	if reported := n.slots.awaitReattach(a); reported != nil {
		return reported
	}
	return n.out.awaitResult(a)
}

// takeAfter sends a heartbeat, and takes the assignment once settled is closed. It refuses the assignment if that takes
// longer than its acceptBudget.
func (s *session) takeAfter(settled <-chan struct{}, a jobs.Assignment) {
	retry.Wake(s.n.evac.news)
	select {
	case <-settled:
		a.AckTimeout = entropy.Duration(acceptBudget(&a))
		s.take([]jobs.Assignment{a})
		return
	case <-time.After(acceptBudget(&a)):
	case <-s.ctx.Done():
	}
	s.refuse([]jobs.Refusal{refusal(&a, entropy.Errorf(entropy.CodeUnavailable, "an earlier attempt is still running or uploading on this worker"), true)})
}

// awaitReattach returns a channel that is closed after the next heartbeat, if an earlier attempt of the assignment's job
// is still running. It returns nil if there is none, or if the assignment has already waited.
func (s *slots) awaitReattach(a *jobs.Assignment) <-chan struct{} {
	if a.Attempt <= 1 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.earlierAttempt(a)
	if h == nil || h.waited == a.AssignmentID {
		return nil
	}
	if h.waited = a.AssignmentID; s.reported == nil {
		s.reported = make(chan struct{})
	}
	return s.reported
}

// runsEarlierAttempt reports whether an earlier attempt of the assignment's job is still running.
func (s *slots) runsEarlierAttempt(a *jobs.Assignment) bool {
	if a.Attempt <= 1 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.earlierAttempt(a) != nil
}

// earlierAttempt returns another ACKed attempt of the assignment's job, or nil. The caller holds s.mu.
func (s *slots) earlierAttempt(a *jobs.Assignment) *holding {
	for id, h := range s.held {
		if h.job == a.JobID && h.acked && id != a.AssignmentID {
			return h
		}
	}
	return nil
}

// noteHeartbeat releases the assignments that wait for a heartbeat.
func (s *slots) noteHeartbeat() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reported != nil {
		close(s.reported)
		s.reported = nil
	}
}
