package supervisor

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// children keeps apart the supervisor's own children: the leaders of runs, and
// orphans that came to it as subreaper.
type children struct {
	processTracker
	spawner chan func()  // runs what it is given on one thread that never ends
	mu      sync.RWMutex // held for reading from a fork to its entry in leaders
	entries sync.Mutex
	leaders map[int]bool
	spool   string // the ID of the worker's, which is in the environment of all runs
}

// processTracker holds the OS-specific functions that track processes.
type processTracker struct {
	adopt func() error       // from then on the children of a dead child are this process's; nil: they are nobody's
	await func(pid int)      // blocks until a leader has ended; it is not reaped
	ended func(pid int) bool // reports whether a leader has ended and was not reaped
}

// plain tracks processes on a system that offers little more than a process table.
var plain = processTracker{await: system.AwaitExit, ended: gone}

// gone reports whether a process has ended, though its entry may be left.
func gone(pid int) bool {
	p, ok := system.ProcessOf(pid)
	if !ok { // also when there is no descriptor left to read its entry with
		return unix.Kill(pid, 0) != nil
	}
	return p.Ended
}

func newChildren(by processTracker) (*children, error) {
	if by.adopt != nil {
		if err := by.adopt(); err != nil {
			return nil, fmt.Errorf("become subreaper: %w", err)
		}
	}
	c := &children{processTracker: by, spawner: make(chan func()), leaders: map[int]bool{}}
	go func() {
		runtime.LockOSThread() // PR_SET_PDEATHSIG is about the thread that forked
		for f := range c.spawner {
			f()
		}
	}()
	return c, nil
}

// onSpawner runs f on the thread whose end is the end of the supervisor.
func (c *children) onSpawner(f func()) {
	done := make(chan struct{})
	c.spawner <- func() { defer close(done); f() }
	<-done
}

// fork runs f, which starts a leader.
func (c *children) fork(f func() (int, error)) (int, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.forkLocked(f)
}

// forkLocked is fork for a caller that is in one already.
func (c *children) forkLocked(f func() (int, error)) (int, error) {
	pid, err := f()
	if err == nil {
		c.entries.Lock()
		c.leaders[pid] = true
		c.entries.Unlock()
	}
	return pid, err
}

// reap collects a leader that has ended.
func (c *children) reap(pid int) (unix.WaitStatus, unix.Rusage, error) {
	var status unix.WaitStatus
	var usage unix.Rusage
	var err error
	for {
		if _, err = unix.Wait4(pid, &status, 0, &usage); err != unix.EINTR {
			break
		}
	}
	c.forget(pid)
	return status, usage, err
}

// forget notes that a leader was reaped.
func (c *children) forget(pid int) {
	c.entries.Lock()
	defer c.entries.Unlock()
	delete(c.leaders, pid)
}

// orphans returns the children that lead no run and are alive; those that have
// ended are reaped.
func (c *children) orphans() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.adopt == nil {
		return c.scattered()
	}
	var alive []int
	for _, pid := range childPIDs() {
		if c.leads(pid) {
			continue
		}
		if n, err := unix.Wait4(pid, nil, unix.WNOHANG, nil); err == nil && n == 0 {
			alive = append(alive, pid)
		}
	}
	return alive
}

// noOrphans reports whether it is certain that no process has outlived its parent. Unlike orphans,
// it does not wait for the starts in progress.
func (c *children) noOrphans() bool {
	pids, ok := adopted()
	return ok && c.adopt != nil && len(slices.DeleteFunc(pids, c.leads)) == 0
}

func (c *children) leads(pid int) bool {
	c.entries.Lock()
	defer c.entries.Unlock()
	return c.leaders[pid]
}

// scattered returns the processes of all runs but their leaders. Where nobody adopts the
// children of a dead process they are known by their group, and by their environment.
func (c *children) scattered() []int {
	return slices.DeleteFunc(system.Processes(), func(pid int) bool {
		group, err := unix.Getpgid(pid)
		return c.leads(pid) || (err != nil || !c.leads(group)) && assignmentOf(pid, c.spool) == ""
	})
}

// The variables by which a process is known to belong to a run: the assignment,
// and the spool it is recorded in, so that no other worker's is taken for it.
const (
	envAssignment = "ENTROPY_ASSIGNMENT_ID"
	envSpool      = "ENTROPY_SPOOL_ID"
)

// assignmentOf returns the assignment in a process's environment, or "" if it
// has none or one of another spool.
func assignmentOf(pid int, spool string) entropy.AssignmentID {
	var id, of string
	for v := range bytes.SplitSeq(environOf(pid), []byte{0}) {
		switch name, value, _ := strings.Cut(string(v), "="); name {
		case envAssignment:
			id = value
		case envSpool:
			of = value
		}
	}
	if of != spool {
		return ""
	}
	return entropy.AssignmentID(id)
}

// killIf sends KILL by signalIf.
func killIf(pid int, check func() bool) { signalIf(pid, unix.SIGKILL, check) }
