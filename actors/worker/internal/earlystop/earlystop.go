// Package earlystop keeps the stop requests that arrive while a run's start is being written to disk. The deadline watch
// does not know such a run yet, and would ignore them.
package earlystop

import (
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Set holds the assignments that are starting. The zero value is an empty set. It is safe for concurrent use.
type Set struct {
	mu    sync.Mutex
	stops map[entropy.AssignmentID]*jobs.StopDirective // nil unless the assignment was stopped
}

// Add marks the assignments of starts as starting. Call it before anything that can block.
func (s *Set) Add(starts []spool.Start) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stops == nil {
		s.stops = map[entropy.AssignmentID]*jobs.StopDirective{}
	}
	for i := range starts {
		if _, ok := s.stops[starts[i].AssignmentID]; !ok {
			s.stops[starts[i].AssignmentID] = nil
		}
	}
}

// Remove forgets assignments that have started, or failed to start.
func (s *Set) Remove(starts []spool.Start) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range starts {
		delete(s.stops, starts[i].AssignmentID)
	}
}

// Stop keeps d if it is the first stop request for a starting assignment. Call it before passing d to the watch.
func (s *Set) Stop(d jobs.StopDirective) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier, starting := s.stops[d.AssignmentID]; starting && earlier == nil {
		s.stops[d.AssignmentID] = new(d)
	}
}

// Stopped returns an assignment's stop request, if it has one. Call it after adding the run to the watch, so that a
// concurrent request reaches at least one of the two.
func (s *Set) Stopped(id entropy.AssignmentID) (jobs.StopDirective, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.stops[id]; d != nil {
		return *d, true
	}
	return jobs.StopDirective{}, false
}
