package executor

import (
	"context"
	"sync"
)

// slots is a semaphore that limits the number of concurrent handlers.
type slots struct {
	mu    sync.Mutex
	free  int
	freed chan struct{} // closed when a slot becomes free
}

func newSlots(n int) *slots { return &slots{free: n, freed: make(chan struct{})} }

// take takes a slot if one is free.
func (s *slots) take() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free == 0 {
		return false
	}
	s.free--
	return true
}

func (s *slots) give() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	close(s.freed)
	s.freed = make(chan struct{})
}

// wait blocks until a slot is free or ctx is done. It does not reserve the slot.
func (s *slots) wait(ctx context.Context) error {
	for {
		s.mu.Lock()
		free, freed := s.free, s.freed
		s.mu.Unlock()
		if free > 0 {
			return nil
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
