package boottime

import (
	"os"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// look is how often a looking alarm reads the clock.
const look = time.Second

// looking is an alarm for systems whose timers stand still while the machine sleeps. It
// reads the clock every second, so after a sleep it rings a second late at most.
type looking struct {
	mu     sync.Mutex
	at     time.Duration // 0: never
	closed bool
	reset  chan struct{} // has room for one: at or closed has changed
}

func newLooking() *looking { return &looking{reset: make(chan struct{}, 1)} }

// Set makes the alarm fire at a reading of the clock, at once if that has
// passed, and never if it is zero. It replaces what was set before.
func (a *looking) Set(at time.Duration) error {
	return a.change(func() { a.at = at })
}

// Close ends a Wait in progress.
func (a *looking) Close() error { return a.change(func() { a.closed = true }) }

func (a *looking) change(f func()) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return os.ErrClosed
	}
	f()
	retry.Wake(a.reset)
	return nil
}

// Wait blocks until the alarm fires, and returns an error once it is closed.
func (a *looking) Wait() error {
	for {
		left, err := a.left()
		if err != nil || left == 0 {
			return err
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-a.reset:
			timer.Stop()
		}
	}
}

// left returns how long to wait before the next look; 0 if the alarm fires, which unsets it.
func (a *looking) left() (time.Duration, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch now := Now(); {
	case a.closed:
		return 0, os.ErrClosed
	case a.at == 0:
		return time.Hour, nil
	case now >= a.at:
		a.at = 0
		return 0, nil
	default:
		return min(a.at-now, look), nil
	}
}
