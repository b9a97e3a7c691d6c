package supervisor

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// This file has the macOS counterparts of kernel_linux.go. On macOS, orphans are reparented to launchd, there is no
// parent-death signal, and there are no cgroups or native containers.

// native tracks processes on this system.
var native = plain

const readOnly = unix.MNT_RDONLY

func ownProgram() string {
	self, _ := os.Executable()
	return self
}

func endWithParent(*syscall.ProcAttr)       {}
func endsWithParent(*syscall.ProcAttr) bool { return false }
func beginIn(*syscall.ProcAttr, int)        {}
func beginsIn(*syscall.ProcAttr) int        { return -1 }

func maxMemory(usage *unix.Rusage) int64 { return usage.Maxrss }

func socketPair() ([2]int, error) { return [2]int{}, errors.ErrUnsupported }

const receiveFlags = 0

func pipeEnds() (ends [2]int, err error) {
	syscall.ForkLock.RLock() // otherwise a concurrent fork would inherit the descriptors
	defer syscall.ForkLock.RUnlock()
	if err = syscall.Pipe(ends[:]); err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	return ends, err
}

func withShortName(dir string, f func(name string) error) error { return withLink(dir, f) }

func peerOf(socket int) (uid int, err error) {
	cred, err := unix.GetsockoptXucred(socket, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

// signalIf signals a process if check confirms its identity.
func signalIf(pid int, signal unix.Signal, check func() bool) {
	if check() {
		_ = unix.Kill(pid, signal)
	}
}

func adopted() ([]int, bool) { return nil, false }

func childPIDs() []int { return nil }

func firstInside(int) bool { return false }

func environOf(pid int) []byte {
	b, _ := system.Environ(pid) // the process may have exited already
	return b
}

func userOf(int) int { return -1 }
