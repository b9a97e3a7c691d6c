// Package pristine detects whether a job has modified a directory in any way, and resets the copies of projects.
package pristine

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Mark is the state of a directory before a job gets it. The zero value matches no directory.
type Mark struct {
	status     status
	entries    int
	counted    bool   // the number of entries has been verified
	precise    bool   // see Precise
	attributes string // recorded only if precise is false
}

type status struct {
	inode             uint64
	mode              int
	uid, gid          uint32
	modified, changed unix.Timespec
}

func statusOf(dir string) (status, bool) { return statusAt(unix.AT_FDCWD, dir) }

func statusAt(fd int, name string) (status, bool) {
	var st unix.Stat_t
	err := unix.Fstatat(fd, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return status{st.Ino, int(st.Mode), st.Uid, st.Gid, st.Mtim, st.Ctim}, err == nil
}

// Precise reports whether every change on dir's file system produces a new ctime. That is true of most file systems
// since Linux 6.13. On others, changes within one clock tick get the same time. No other process may be using dir.
func Precise(dir string) bool {
	const tries, belowTick = 8, 500 * time.Microsecond
	last, ok := statusOf(dir)
	quick := false
	for range tries {
		if !ok || unix.Lchown(dir, -1, -1) != nil { // sets only the ctime
			return false
		}
		now, found := statusOf(dir)
		step := time.Duration(now.changed.Nano() - last.changed.Nano())
		last, ok, quick = now, found && step > 0, quick || step < belowTick
	}
	return ok && quick && runtime.GOOS == "linux"
}

// New records the current state of a directory, and the number of entries that it should have, which must be small.
// Pass the result of [Precise] as the last argument.
func New(dir string, entries int, precise bool) Mark {
	m := Mark{entries: entries, precise: precise}
	m.status, _ = statusOf(dir)
	if !precise {
		inspect(dir, func(fd int) bool { m.attributes = attributes(fd); return true })
	}
	return m
}

// Moved updates the recorded state after the caller has renamed the directory, which changes its ctime. It reports
// whether the directory's entries, mode and owner are unchanged.
func (m *Mark) Moved(dir string) bool {
	now, ok := statusOf(dir)
	m.status.changed = now.changed
	return ok && now == m.status
}

// Holds reports whether the directory is unchanged, and has the expected number of entries.
func (m *Mark) Holds(dir string) bool {
	if now, ok := statusOf(dir); !ok || now != m.status {
		return false
	}
	if !m.precise || !m.counted {
		m.counted = inspect(dir, func(fd int) bool {
			return hasEntries(fd, m.entries) && (m.precise || m.attributes != "" && m.attributes == attributes(fd))
		})
	}
	return m.counted
}

// Empty reports whether a directory is private and has no entries.
func Empty(dir string) bool {
	return inspect(dir, func(fd int) bool {
		var st unix.Stat_t
		return unix.Fstat(fd, &st) == nil && st.Mode&0o7777 == 0o700 && hasEntries(fd, 0)
	})
}

// inspect reports whether a directory can be opened and passes a check.
func inspect(dir string, check func(fd int) bool) bool {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return check(fd)
}

// hasEntries reports whether an open directory has exactly n entries. It reads to the end, because a signal cuts a read short.
func hasEntries(fd, n int) bool {
	var b [1024]byte
	for n >= 0 {
		size, err := unix.ReadDirent(fd, b[:])
		if err != nil || size == 0 {
			return err == nil && n == 0
		}
		_, count, _ := unix.ParseDirent(b[:size], n+1, nil)
		n -= count
	}
	return false
}
