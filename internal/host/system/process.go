package system

import (
	"bytes"
	"encoding/binary"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// Process is an entry of the kernel's process table.
type Process struct {
	Parent  int
	Started uint64 // start time, in a system-specific unit; detects PID reuse
	Ended   bool   // it is a zombie
	Exiting bool   // its main thread has begun to exit, or has exited; set only on Linux
	Stopped bool   // a signal has stopped it; set only on Linux
}

// ProcessOf looks up a process, and returns false if it does not exist.
func ProcessOf(pid int) (Process, bool) { return processOf(pid) }

// Processes returns the PIDs of all visible processes.
func Processes() []int { return processes() }

// Environ returns a process's initial environment as NUL-separated variables. It fails if this process may not read it.
func Environ(pid int) ([]byte, error) { return environ(pid) }

// AwaitExit blocks until a child has exited, without reaping it.
func AwaitExit(pid int) { awaitExit(pid) }

// lookForExit implements AwaitExit by polling, for kernels that cannot wait without reaping.
func lookForExit(pid int) {
	for backoff := (retry.Backoff{First: time.Millisecond, Max: 20 * time.Millisecond}); ; {
		if p, ok := ProcessOf(pid); !ok || p.Ended {
			return
		}
		time.Sleep(backoff.Next())
	}
}

// environIn extracts the environment from the output of the macOS sysctl kern.procargs2. That consists of argc, the
// program's path, NUL padding, and then the NUL-terminated arguments and variables.
func environIn(b []byte) ([]byte, error) {
	if len(b) < 4 {
		return nil, io.ErrUnexpectedEOF
	}
	args := binary.NativeEndian.Uint32(b)
	_, b, _ = bytes.Cut(b[4:], []byte{0})
	b = bytes.TrimLeft(b, "\x00")
	for range args {
		var more bool
		if _, b, more = bytes.Cut(b, []byte{0}); !more {
			return nil, io.ErrUnexpectedEOF
		}
	}
	env, _, _ := bytes.Cut(b, []byte{0, 0}) // the rest is data for the dynamic loader
	return env, nil
}
