// Package retry provides backoff between retries, and classifies errors by whether a retry may help.
package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff produces delays that double from First up to Max. It is not safe for concurrent use.
type Backoff struct {
	First, Max time.Duration
	// Jitter replaces each delay d with a random one between d/2 and d, so that callers that failed together do not retry
	// together.
	Jitter bool

	last time.Duration
}

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.First), b.Max)
	if b.Jitter {
		return b.last/2 + rand.N(b.last/2+1)
	}
	return b.last
}

// Wait sleeps for the next delay, and reports false if ctx ended.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) == nil }

// Reset starts again from First.
func (b *Backoff) Reset() { b.last = 0 }
