package system

import (
	"math"

	"golang.org/x/sys/unix"
)

// CloseOnExec keeps the descriptors that this process inherited, such as the lock of
// flock(1), from the programs that it starts. They stay open in this process.
func CloseOnExec() {
	if unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) != nil { // before Linux 5.11
		closeEachOnExec()
	}
}
