package system

import (
	"bytes"
	"encoding/binary"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// Process is what the kernel's table says of a process.
type Process struct {
	Parent  int
	Started uint64 // tells it from one that had the same number before
	Ended   bool   // only its entry is left, for its parent to reap
}

// ProcessOf returns what is known of a process, and false if there is none.
func ProcessOf(pid int) (Process, bool) { return processOf(pid) }

// Processes returns the numbers of all processes that are to be seen.
func Processes() []int { return processes() }

// Environ returns the environment that a process began with, its variables apart by zero
// bytes, or nothing if this process may not see it.
func Environ(pid int) ([]byte, error) { return environ(pid) }

// AwaitExit blocks until a child has ended, and leaves it to be reaped.
func AwaitExit(pid int) { awaitExit(pid) }

// lookForExit is AwaitExit for a kernel that cannot be asked to wait without reaping.
func lookForExit(pid int) {
	for backoff := (retry.Backoff{First: time.Millisecond, Max: 20 * time.Millisecond}); ; {
		if p, ok := ProcessOf(pid); !ok || p.Ended {
			return
		}
		time.Sleep(backoff.Next())
	}
}

// environIn finds the environment in what the sysctl kern.procargs2 of macOS returns: how
// many arguments there are, the path of the program, zero bytes, the arguments, and the
// variables, each with a zero byte at its end.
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
	env, _, _ := bytes.Cut(b, []byte{0, 0}) // what follows is for the program's loader
	return env, nil
}
