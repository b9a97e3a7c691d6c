package fleet

import (
	"sync"
	"sync/atomic"
	"time"
)

// Listening is a clock that advances only while the control plane is running and can receive heartbeats. It
// stops while the process is stopped or the machine is suspended, so that no worker is declared dead because
// of the control plane's own downtime. It is safe for concurrent use.
type Listening struct {
	mu   sync.Mutex
	tick time.Duration
	gap  time.Duration
	sum  time.Duration
	last time.Time

	begun  atomic.Bool  // Tick was called
	paused *func() bool // may be nil
}

// PauseWhile stops the clock whenever paused, which may be nil, returns true. Call it before the first Tick.
func (l *Listening) PauseWhile(paused func() bool) {
	if paused != nil {
		l.paused = &paused
	}
}

// NewListening returns a clock whose initial reading is sum. If two calls to Tick are further apart than the gap
// argument, the process is assumed to have been suspended, and the clock advances by at most the tick argument.
func NewListening(sum, tick, gap time.Duration, now time.Time) *Listening {
	return &Listening{tick: tick, gap: gap, sum: sum, last: now}
}

// Tick adds the time since the last tick. now must carry a monotonic reading.
func (l *Listening) Tick(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun.Store(true)
	d := now.Sub(l.last)
	if d < 0 {
		return // a concurrent call has already recorded a later time
	}
	if d > l.gap {
		d = min(d, l.tick)
	}
	if l.paused == nil || !(*l.paused)() {
		l.sum += d
	}
	l.last = now
}

// Now advances the clock and returns its reading, so the result does not depend on how recently Tick was called. The
// clock does not advance before the first Tick, because a recovering control plane receives no heartbeats.
func (l *Listening) Now() time.Duration {
	if l.begun.Load() {
		l.Tick(time.Now())
	}
	return l.Elapsed()
}

// Elapsed returns the clock's reading as of the last Tick, without advancing it.
func (l *Listening) Elapsed() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sum
}
