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

// copyUp makes an overlay copy a file from the worker's cache into the workspace, where it remains after a reboot. A job
// can move a directory of its inputs into a checkpoint without writing the files in it.
func copyUp(f *os.File) error {
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &disk); err != nil || disk.Type != unix.OVERLAYFS_SUPER_MAGIC {
		return err
	}
	info, err := f.Stat()
	if err == nil {
		err = f.Chmod(info.Mode())
	}
	if errors.Is(err, os.ErrPermission) { // a worker that is not root has not mounted this overlay
		return nil
	}
	return err
}
