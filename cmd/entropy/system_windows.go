package main

import (
	"os"
	"syscall"
)

// SignalResized is never sent: Windows has no signal for it.
const SignalResized = syscall.Signal(0x1c)

func failInBackground() {}

// inForeground reports whether a terminal is this command's to read from. On Windows
// it always is.
func inForeground(*os.File) bool { return true }
