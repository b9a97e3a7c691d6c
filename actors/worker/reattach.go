package worker

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// After an outage a claim can reach the control plane before a heartbeat, and return a job that is still running here.
// An ACK would supersede the running attempt and lose its work. So the worker first sends a heartbeat, which reattaches
// that attempt and revokes the new assignment.

// awaitEarlierAttempt returns a channel that is closed once the control plane has heard of an earlier attempt of the
// assignment's job that is running or has succeeded here. It returns nil if the assignment need not wait.
func (n *Node) awaitEarlierAttempt(a *entropy.Assignment) <-chan struct{} {
	if reported := n.slots.awaitReattach(a); reported != nil {
		retry.Wake(n.evac.news) // send the heartbeat now
		return reported
	}
	return n.out.awaitSuccess(a)
}

// awaitReattach returns a channel that is closed after the next heartbeat, if an earlier attempt of the assignment's job
// is still running. It returns nil if there is none, or if the assignment has already waited.
func (s *slots) awaitReattach(a *entropy.Assignment) <-chan struct{} {
	if a.Attempt <= 1 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.held {
		if h.job == a.JobID && h.settled && h.successor < a.Attempt {
			if h.successor = a.Attempt; s.reported == nil {
				s.reported = make(chan struct{})
			}
			return s.reported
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
