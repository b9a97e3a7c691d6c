// Package guesses rate-limits failed authentication attempts per address. This bounds the log lines that an attacker
// can cause, and the responses that reveal why a credential failed.
package guesses

import (
	"sync"
	"time"
)

// maxAddresses limits the addresses that are tracked individually. The rest share one bucket.
const maxAddresses = 4096

// Limit is a token bucket per address. It allows an initial burst of failures, and then one failure per refill
// interval. It is safe for concurrent use.
type Limit struct {
	mu     sync.Mutex
	burst  int
	refill time.Duration
	now    func() time.Time
	full   map[string]time.Time // when the address's bucket is full again
}

// New returns a Limit that uses now as its clock.
func New(burst int, refill time.Duration, now func() time.Time) *Limit {
	return &Limit{burst: burst, refill: refill, now: now, full: map[string]time.Time{}}
}

// Take takes a token from the address's bucket, and reports whether one was available.
func (b *Limit) Take(address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	if _, known := b.full[address]; !known && len(b.full) >= maxAddresses {
		b.forget(now)
		if len(b.full) >= maxAddresses {
			address = "" // addresses beyond the limit share one bucket
		}
	}
	full := b.full[address]
	if full.Before(now) {
		full = now
	}
	full = full.Add(b.refill)
	if full.Sub(now) > time.Duration(b.burst)*b.refill {
		return false
	}
	b.full[address] = full
	return true
}

func (b *Limit) forget(now time.Time) {
	for a, full := range b.full {
		if !full.After(now) {
			delete(b.full, a)
		}
	}
}
