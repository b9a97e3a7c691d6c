package spool

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Ends returns the assignments whose exits have a sequence number above the argument after, and the last such number. It blocks
// until there is one, but does not wait for an fsync. Callers may reuse the slots, but must not report the exits yet.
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

// Gather blocks until there is an exit beyond the given sequence number. If there are fewer exits than requested, it
// then waits for delay, so that more can accumulate. The following [Spool.Exits] makes them durable with one flush, and
// returns any error. Without a delay, Gather returns at once.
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
