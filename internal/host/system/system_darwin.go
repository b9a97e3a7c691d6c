package system

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func fileOf(st *syscall.Stat_t) File {
	return File{uint64(st.Dev), st.Ino, time.Unix(st.Ctimespec.Unix())}
}

// syncData also flushes the drive's cache. On macOS fsync(2) does not, but package os uses F_FULLFSYNC.
func syncData(f *os.File) error { return f.Sync() }

func reserve(*os.File, int64, int64) error { return errors.ErrUnsupported }

func pathOf(f *os.File) (string, error) { return pathByName(f) }

func memory() (all, available int64) {
	n, _ := unix.SysctlUint64("hw.memsize") // 0 means unknown
	return int64(n), 0
}

// syncAll schedules all dirty data for writing, and then flushes the drive's cache.
func syncAll(f *os.File) error { return errors.Join(unix.Sync(), f.Sync()) }

func synchronized() bool { return false } // not reported on macOS

func startWriteback(*os.File, int64, int64) {}

// NoExec reports whether a path is on a file system that is mounted noexec.
func NoExec(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && st.Flags&unix.MNT_NOEXEC != 0
}
