// Package bell wakes the calls that wait for a change, and ends them when the control plane stops.
package bell

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// Bell wakes goroutines that wait for a key. Being woken (a "ring") only means that something may have changed, so the
// waiter must check its condition again. A Bell is safe for concurrent use.
type Bell struct {
	done chan struct{}

	mu      sync.Mutex
	waiters map[string]map[*waiter]struct{}
}

// waiter waits for the first ring of any of its keys.
type waiter struct {
	keys []string
	rung chan struct{}
}

// AnyEvent is the key that rings at every commit.
const AnyEvent = ""

// JobKey returns the key that rings when a job starts or ends, or an array ends.
func JobKey(id entropy.JobID) string { return core.Entity(entropy.KindJob, string(id)) }

// EndKey returns the key that rings when a job or an array ends.
func EndKey(id entropy.JobID) string { return "end:" + string(id) }

// New returns an open bell.
func New() *Bell {
	return &Bell{done: make(chan struct{}), waiters: make(map[string]map[*waiter]struct{})}
}

// Close ends all current and future waits. Call it once.
func (b *Bell) Close() { close(b.done) }

// Done returns a channel that Close closes.
func (b *Bell) Done() <-chan struct{} { return b.done }

// Stopping returns the error for a call that the control plane's shutdown ends.
func Stopping() error {
	return entropy.Errorf(entropy.CodeUnavailable, "the control plane is stopping").WithHint("try again in a few seconds")
}

// Canceled returns the error for a wait whose context has ended.
func Canceled(ctx context.Context) error {
	return entropy.Errorf(entropy.CodeUnavailable, "the wait was canceled: %v", context.Cause(ctx))
}

// Wait calls check at once and after each ring of any of the keys, until check reports true or fails.
// It reports false if ctx ends first, and returns [Stopping] if the bell is closed.
func (b *Bell) Wait(ctx context.Context, check func() (bool, error), keys ...string) (bool, error) {
	for {
		rung, quit := b.Listen(keys...)
		done, err := check()
		if !done && err == nil {
			select {
			case <-rung:
				continue
			case <-b.done:
				err = Stopping()
			case <-ctx.Done():
			}
		}
		quit()
		return done, err
	}
}

// Poll is like Wait, but calls check once more when ctx ends, so that the caller always sees the latest state.
func (b *Bell) Poll(ctx context.Context, check func() (bool, error), keys ...string) error {
	done, err := b.Wait(ctx, func() (bool, error) {
		done, err := check()
		return done || ctx.Err() != nil, err
	}, keys...)
	if !done && err == nil {
		_, err = check()
	}
	return err
}

// Listen returns a channel that is closed at the next ring of any of the keys, and a function that cancels the
// wait.
func (b *Bell) Listen(keys ...string) (<-chan struct{}, func()) {
	w := &waiter{keys: keys, rung: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, key := range keys {
		if b.waiters[key] == nil {
			b.waiters[key] = make(map[*waiter]struct{})
		}
		b.waiters[key][w] = struct{}{}
	}
	return w.rung, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.forget(w)
	}
}

// forget removes a waiter from all its keys. The caller holds mu.
func (b *Bell) forget(w *waiter) {
	for _, key := range w.keys {
		delete(b.waiters[key], w)
		if len(b.waiters[key]) == 0 {
			delete(b.waiters, key)
		}
	}
}

// Ring wakes the waiters of a key.
func (b *Bell) Ring(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for w := range b.waiters[key] {
		b.forget(w)
		close(w.rung)
	}
}
