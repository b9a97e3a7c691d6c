// Package guesses limits what an address can make of wrong credentials: log lines, and
// answers that tell them from others.
package guesses

import (
	"sync"
	"time"
)

// maxAddresses bounds the addresses that are told apart; the rest share one.
const maxAddresses = 4096

// Limit counts failures per address: burst at once, then one per refill interval. It is
// safe for concurrent use.
type Limit struct {
	mu     sync.Mutex
	burst  int
	refill time.Duration
	now    func() time.Time
	full   map[string]time.Time // when the address's bucket is full again
}

// New returns a limit; now tells the time.
func New(burst int, refill time.Duration, now func() time.Time) *Limit {
	return &Limit{burst: burst, refill: refill, now: now, full: map[string]time.Time{}}
}

// Take spends one token of the address and reports whether there was one.
func (b *Limit) Take(address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	if _, known := b.full[address]; !known && len(b.full) >= maxAddresses {
		b.forget(now)
		if len(b.full) >= maxAddresses {
			address = "" // the shared bucket of the rest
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
