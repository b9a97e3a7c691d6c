//go:build unix

package jobcmd

import (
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
