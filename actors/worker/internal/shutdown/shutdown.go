// Package shutdown helps to decide whether a process finished by itself or was ended by the host's shutdown.
//
// During a shutdown, init sends SIGTERM to a process and to its parent in no fixed order. The process may handle the
// signal and exit with any code, even 0. So the parent waits briefly for its own SIGTERM before it reports the result.
package shutdown

import (
	"os"
	"time"
)

const (
	// likelyGrace is how long the parent waits for its own SIGTERM if a shutdown is likely.
	likelyGrace = time.Second
	// quietGrace is the longest that the parent waits if nothing suggests a shutdown. Within that limit, it waits for 1
	// % of the process's run time.
	quietGrace = 200 * time.Millisecond
	// noLoginFile exists while a host shuts down; see pam_nologin(8).
	noLoginFile = "/run/nologin"
)

// Grace returns how long a parent should wait for its own SIGTERM after its child has exited. The arguments are the
// child's run time and whether a signal terminated it.
func Grace(ran time.Duration, terminated bool) time.Duration {
	if _, err := os.Stat(noLoginFile); err == nil || terminated {
		return likelyGrace
	}
	return min(ran/100, quietGrace).Truncate(10 * time.Millisecond) // so a run below 1 s does not wait
}
