package fleet

import (
	"sync"
	"sync/atomic"
	"time"
)

// Listening measures the time in which the control plane was running and able to
// hear its workers. It stands still while the process is stopped or the machine
// sleeps, so that nobody is declared dead for silence that nobody could hear.
// It is safe for concurrent use.
type Listening struct {
	mu   sync.Mutex
	tick time.Duration
	gap  time.Duration
	sum  time.Duration
	last time.Time

	begun  atomic.Bool  // Tick was called
	paused *func() bool // nil: never
}

// PauseWhile stops the clock whenever paused, which may be nil, returns true. Call it before the first Tick.
func (l *Listening) PauseWhile(paused func() bool) {
	if paused != nil {
		l.paused = &paused
	}
}

// NewListening returns a clock that continues at sum. It must be told that it is alive
// more often than every gap; of a longer time between two ticks, at most tick counts.
func NewListening(sum, tick, gap time.Duration, now time.Time) *Listening {
	return &Listening{tick: tick, gap: gap, sum: sum, last: now}
}

// Tick counts the time since the last tick. Now must carry a monotonic reading.
func (l *Listening) Tick(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun.Store(true)
	d := now.Sub(l.last)
	if d < 0 {
		return // a later tick came first
	}
	if d > l.gap {
		d = min(d, l.tick)
	}
	if l.paused == nil || !(*l.paused)() {
		l.sum += d
	}
	l.last = now
}

// Now ticks and returns the listening time, so that it is exact however rare other ticks are.
// Before the first Tick the clock stands: a control plane that recovers hears nobody.
func (l *Listening) Now() time.Duration {
	if l.begun.Load() {
		l.Tick(time.Now())
	}
	return l.Elapsed()
}

// Elapsed returns the listening time, as of the last tick.
func (l *Listening) Elapsed() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sum
}
