package cli

import "syscall"

// Signaled is the cause of a context that a signal ended.
type Signaled struct{ Signal syscall.Signal }

// Error implements error.
func (s Signaled) Error() string { return "stopped by " + s.Signal.String() }

// ExitCode follows the shell's convention: 128 plus the signal's number.
func (s Signaled) ExitCode() int { return 128 + int(s.Signal) }
