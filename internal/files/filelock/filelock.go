// Package filelock releases flock(2) locks reliably in a process that starts other processes.
package filelock

import (
	"os"
	"syscall"
)

// File is a file that may hold a lock.
type File struct{ *os.File }

// Close unlocks and closes the file. Closing alone is not enough: a child process shares the lock from its fork until
// its exec, so the next attempt to take the lock could fail.
func (f File) Close() error {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // on failure, the lock ends with its last descriptor
	return f.File.Close()
}
