package system

import (
	"os"

	"golang.org/x/sys/unix"
)

// Allocate extends a file to size bytes and gives it the disk space, without writing it.
func Allocate(f *os.File, size int64) error {
	return os.NewSyscallError("fallocate", unix.Fallocate(int(f.Fd()), 0, 0, size))
}
