package supervisor

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// This file has what stands on macOS for what the supervisor asks of Linux. The children of
// a dead process go to launchd, no process is ended with its parent, and there are no
// control groups and no containers of this kernel.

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
	syscall.ForkLock.RLock() // else a program that is started right now inherits them
	defer syscall.ForkLock.RUnlock()
	if err = syscall.Pipe(ends[:]); err == nil {
		syscall.CloseOnExec(ends[0])
		syscall.CloseOnExec(ends[1])
	}
	return ends, err
}

func withShortName(dir string, f func(name string) error) error { return withLink(dir, f) }

func hiddenFile() (*os.File, error) { return unnamedFile() }

func peerOf(socket int) (uid int, err error) {
	cred, err := unix.GetsockoptXucred(socket, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Uid), nil
}

// signalIf sends a signal to a process if it still is the one that check knows.
func signalIf(pid int, signal unix.Signal, check func() bool) {
	if check() {
		_ = unix.Kill(pid, signal)
	}
}

func adopted() ([]int, bool) { return nil, false }

func childPIDs() []int { return nil }

func firstInside(int) bool { return false }

func environOf(pid int) []byte {
	b, _ := system.Environ(pid) // it may have ended
	return b
}

func userOf(int) int { return -1 }
