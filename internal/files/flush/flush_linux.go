package flush

import (
	"os"

	"golang.org/x/sys/unix"
)

func syncFileSystem(f *os.File) error { return unix.Syncfs(int(f.Fd())) }

// writeError returns the error of writing f to the disk, which syncfs does not report for each file.
func writeError(f *os.File) error {
	return os.NewSyscallError("sync", unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE))
}
