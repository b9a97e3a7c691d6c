// Package earlystop keeps the stop requests that arrive while a run's start is being written to disk. The deadline watch
// does not know such a run yet, and would ignore them.
package earlystop

import (
	"sync"

	"github.com/entropy-fabric/entropy"
)

// Set holds the assignments that are starting. The zero value is an empty set. It is safe for concurrent use.
type Set struct {
	stops sync.Map // entropy.StopDirective by assignment; zero unless it was stopped
}

// Add marks an assignment as starting. Call it before anything that can block.
func (s *Set) Add(id entropy.AssignmentID) { s.stops.LoadOrStore(id, entropy.StopDirective{}) }

// Remove forgets an assignment that has started, or failed to start.
func (s *Set) Remove(id entropy.AssignmentID) { s.stops.Delete(id) }

// Stop keeps d if it is the first stop request for a starting assignment. Call it before passing d to the watch.
func (s *Set) Stop(d entropy.StopDirective) {
	s.stops.CompareAndSwap(d.AssignmentID, entropy.StopDirective{}, d)
}

// Stopped returns an assignment's stop request, if it has one. Call it after adding the run to the watch, so that a
// concurrent request reaches at least one of the two.
func (s *Set) Stopped(id entropy.AssignmentID) (entropy.StopDirective, bool) {
	v, _ := s.stops.Load(id)
	d, _ := v.(entropy.StopDirective)
	return d, d.AssignmentID != ""
}
