package cli

import "syscall"

// SignalResized is never sent: Windows has no signal for it.
const SignalResized = syscall.Signal(0x1c)
