package spool

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Ends returns the assignments whose exits have a sequence number greater than `after`, and the last such number. It
// blocks until there is one, but does not wait for an fsync. Callers may therefore give these jobs' slots to new jobs,
// but must not report the exits to the control plane yet.
func (s *Spool) Ends(ctx context.Context, after uint64) (ids []entropy.AssignmentID, last uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		i, _ := slices.BinarySearchFunc(s.ended, after+1, compareSeq)
		for _, e := range s.ended[i:] {
			ids, last = append(ids, e.exit.ID()), e.exit.Completion.CompletionSeq
		}
		if len(ids) > 0 {
			return ids, last, nil
		}
		if s.failed != nil {
			return nil, 0, s.failed
		}
		if s.exited == nil {
			s.exited = make(chan struct{})
		}
		if err := s.await(ctx, s.exited); err != nil {
			return nil, 0, err
		}
	}
}

// Gather lets exits accumulate, so that the next call to [Spool.Exits] makes them durable with one flush. It blocks
// until there is an exit with a sequence number greater than `after`. If there are fewer than `enough` of them, it then
// sleeps for the given delay. With no delay, it returns at once. Any error is left for Exits to return.
func (s *Spool) Gather(ctx context.Context, after uint64, enough int, delay time.Duration) {
	if delay <= 0 {
		return
	}
	if ids, _, err := s.Ends(ctx, after); err == nil && len(ids) < enough {
		_ = retry.Sleep(ctx, delay)
	}
}

// announceExit wakes the callers of Ends. The caller holds mu.
func (s *Spool) announceExit() {
	if s.exited != nil {
		close(s.exited)
		s.exited = nil
	}
}
