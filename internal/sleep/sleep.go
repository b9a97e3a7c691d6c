// Package sleep waits for a duration, or until a context ends.
package sleep

import (
	"context"
	"time"
)

// For waits until d has passed or ctx has ended, and returns ctx.Err().
// It does not wait if d is zero or negative.
func For(ctx context.Context, d time.Duration) error { return Wakeable(ctx, d, nil) }

// Wakeable is like [For], but also returns when it receives from wake.
// A nil channel never wakes it.
func Wakeable(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err()
}
