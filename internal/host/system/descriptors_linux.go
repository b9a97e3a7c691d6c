package system

import (
	"math"

	"golang.org/x/sys/unix"
)

// CloseOnExec marks inherited descriptors, such as the lock of flock(1), close-on-exec, so that child programs do not
// inherit them. They stay open in this process.
func CloseOnExec() {
	if unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) != nil { // close_range cannot do this before Linux 5.11
		closeEachOnExec()
	}
}
