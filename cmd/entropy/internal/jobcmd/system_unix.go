//go:build unix

package jobcmd

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// failInBackground has reading from the terminal fail, and not stop this command, while
// its shell keeps it in the background.
func failInBackground() { signal.Ignore(syscall.SIGTTIN) }

// inForeground reports whether a terminal is this command's to read from.
func inForeground(terminal *os.File) bool {
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err != nil || group == unix.Getpgrp()
}

// lockFile waits for the file's exclusive lock, which lasts until the file is closed.
func lockFile(f *os.File) error {
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
