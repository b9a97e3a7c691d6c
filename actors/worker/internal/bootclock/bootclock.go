// Package bootclock lets tests replace the clock of package boottime, which otherwise asks the kernel and so does not
// follow the virtual time of testing/synctest.
package bootclock

import "time"

var replacement func() (time.Duration, bool)

// Replace installs a clock for the whole process. The function reports false if the calling goroutine should use the
// kernel's clock. Call Replace from TestMain, before anything reads the clock.
func Replace(now func() (time.Duration, bool)) { replacement = now }

// Now returns the reading of the replacement, and false if the calling goroutine has none.
func Now() (time.Duration, bool) {
	if replacement == nil {
		return 0, false
	}
	return replacement()
}
