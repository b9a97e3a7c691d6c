//go:build unix

package changes

import (
	"os"
	"runtime"
	"syscall"
)

// lockDatabase takes SQLite's exclusive lock until f is closed. It fails if a program has the database open.
func lockDatabase(f *os.File) bool {
	command := 37 // Linux's F_OFD_SETLK, which also sees the connections of this process
	if runtime.GOOS != "linux" {
		command = syscall.F_SETLK
	}
	return syscall.FcntlFlock(f.Fd(), command, &syscall.Flock_t{Type: syscall.F_WRLCK, Start: sqliteLockStart, Len: sqliteLockBytes}) == nil
}
