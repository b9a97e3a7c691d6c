//go:build unix

package cli

import "syscall"

// SignalResized says that the terminal has another size.
const SignalResized = syscall.SIGWINCH
