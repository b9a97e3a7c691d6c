package checkpoint

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// written reports whether a process has a file open for writing, in which case the kernel refuses a read lease.
// See F_SETLEASE in fcntl(2). It reports false on file systems without leases.
func written(f *os.File) bool {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK); errors.Is(err, unix.EAGAIN) {
		return true
	}
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // closing the file also releases the lease
	return false
}
