package changes

import (
	"os"

	"golang.org/x/sys/windows"
)

// lockDatabase takes SQLite's exclusive lock until f is closed. It fails if a program has the database open.
func lockDatabase(f *os.File) bool {
	const flags = windows.LOCKFILE_EXCLUSIVE_LOCK | windows.LOCKFILE_FAIL_IMMEDIATELY
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, sqliteLockBytes, 0, &windows.Overlapped{Offset: sqliteLockStart}) == nil
}
