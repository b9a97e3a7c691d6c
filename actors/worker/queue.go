package worker

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// queue is an unbounded first-in, first-out queue that many goroutines may wait
// on. Its owner bounds what is put in.
type queue[T any] struct {
	mu    sync.Mutex
	items []T
	wake  chan struct{} // holds a token while there may be items
	crowd chan struct{} // holds a token while there may be many
}

// many is from how many items on a second one is worth its call while another is under way.
const many = 64

func newQueue[T any]() *queue[T] {
	return &queue[T]{wake: make(chan struct{}, 1), crowd: make(chan struct{}, 1)}
}

func (q *queue[T]) put(items ...T) {
	if len(items) == 0 {
		return
	}
	q.mu.Lock()
	q.items = append(q.items, items...)
	left := len(q.items)
	q.mu.Unlock()
	q.signal(left)
}

func (q *queue[T]) signal(left int) {
	if left > 0 {
		retry.Wake(q.wake)
	}
	if left >= many {
		retry.Wake(q.crowd)
	}
}

// take blocks for at least one item and returns up to limit, or none when ctx ends.
func (q *queue[T]) take(ctx context.Context, limit int) []T { return q.takeOn(ctx, q.wake, limit) }

// takeMany is take for those who help when there are many items, and leave few to others:
// a call with few costs the control plane nearly as much as one with many.
func (q *queue[T]) takeMany(ctx context.Context, limit int) []T {
	return q.takeOn(ctx, q.crowd, limit)
}

func (q *queue[T]) takeOn(ctx context.Context, wake chan struct{}, limit int) []T {
	for {
		select {
		case <-wake:
		case <-ctx.Done():
			return nil
		}
		q.mu.Lock()
		n := min(limit, len(q.items))
		out := q.items[:n:n]
		q.items = q.items[n:]
		left := len(q.items)
		q.mu.Unlock()
		q.signal(left)
		if n > 0 {
			return out
		}
	}
}
