package clock

import (
	"sync"
	"time"
)

// After the wall clock jumps, the workers' clocks can confirm the new time. A worker may have synchronized with
// this machine, in which case its agreement proves nothing. Only clocks that have not been set since the jump
// therefore count.

const (
	// stepThreshold is the step size above which a clock counts as having been set.
	stepThreshold = time.Minute
	// maxSkew is the largest difference at which the clocks of two machines agree.
	maxSkew = 5 * time.Minute
)

// Watch detects when this machine's wall clock is set. The zero value is ready to use. It is safe for
// concurrent use.
type Watch struct {
	mu     sync.Mutex
	begun  bool
	offset time.Duration // offset of the wall clock from the reference clock at the last Look
	set    time.Duration // reference time of the last step, or of the first Look
}

// Look records readings of the wall clock and of a reference clock that cannot be set. It returns the time
// since the wall clock was last set, or since the first call.
func (w *Watch) Look(wall time.Time, other time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	differs := time.Duration(wall.UnixNano()) - other
	if !w.begun || (differs-w.offset).Abs() > stepThreshold {
		w.begun, w.set = true, other
	}
	w.offset = differs // track gradual drift
	return other - w.set
}

// Other is a reading of another machine's clock.
type Other struct {
	Machine string        // readings with the same name come from the same clock
	Ahead   time.Duration // offset from this machine's clock
	Unset   time.Duration // time since the clock was last set
}

// Confirmed reports whether other machines confirm this machine's wall clock. The jumped argument is how long ago this
// machine's clock jumped; a clock that was set since then cannot confirm it. At least two machines must agree, and they
// must be a majority of those that responded.
func Confirmed(others []Other, jumped time.Duration) bool {
	agree := make(map[string]bool)
	for _, o := range others {
		yes, known := agree[o.Machine]
		agree[o.Machine] = (yes || !known) && o.Ahead.Abs() <= maxSkew && o.Unset > jumped
	}
	n := 0
	for _, yes := range agree {
		if yes {
			n++
		}
	}
	return n >= 2 && 2*n > len(agree)
}
