// Package boottime provides the clock for a worker's lease deadlines. It keeps running while the machine is
// suspended. Go's monotonic clock does not, so a suspend would postpone a deadline measured on it.
//
// Readings are comparable between all processes of one boot.
package boottime

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/bootclock"
)

// Now returns the time since the machine booted, suspended time included.
func Now() time.Duration {
	if now, ok := bootclock.Now(); ok {
		return now
	}
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(fmt.Sprintf("boottime: clock_gettime: %v", err)) // every kernel that Go supports has this clock
	}
	return time.Duration(ts.Nano())
}
