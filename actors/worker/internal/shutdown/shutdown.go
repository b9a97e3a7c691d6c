// Package shutdown tells a process that a host's shutdown has ended from one that has finished.
//
// Init sends SIGTERM to a process and its parent in no fixed order, and the process may handle it and exit with any
// code, even 0. So the parent waits briefly for its own SIGTERM before it reports the result.
package shutdown

import (
	"os"
	"time"
)

const (
	// likelyGrace is the wait if a shutdown is likely.
	likelyGrace = time.Second
	// quietGrace caps the wait if no shutdown is likely. The wait is then 1 % of the run time.
	quietGrace = 200 * time.Millisecond
	// noLoginFile exists while a host shuts down; see pam_nologin(8).
	noLoginFile = "/run/nologin"
)

// Grace returns how long to wait after a process has ended, given its run time and whether a signal terminated it.
func Grace(ran time.Duration, terminated bool) time.Duration {
	if _, err := os.Stat(noLoginFile); err == nil || terminated {
		return likelyGrace
	}
	return min(ran/100, quietGrace).Truncate(10 * time.Millisecond) // so a run below 1 s does not wait
}
