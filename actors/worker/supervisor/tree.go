package supervisor

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// tree is the set of a run's processes: its process group, plus either its cgroup or, without one, the orphans that
// have its assignment ID in their environment.
type tree struct {
	id       entropy.AssignmentID
	spool    string
	leader   int // pid and process group
	began    time.Time
	cgroup   *cgroup
	children *children
	meter    *meter.Meter
	client   bool // the leader passes signals on to a container
	session  bool // the leader has its own session, in which tasks have their own groups
	user     int  // the run's temporary UID, or 0
	killed   bool // something outlived the leader, and may have to be reaped here
	vacant   bool // no other process was left when the leader had ended

	groupGone atomic.Bool // the process group has ended, so another run may reuse its ID

	mu    sync.Mutex
	known map[int]uint64 // start times of the processes that were killed or that strays returned last, by PID
}

// term sends SIGTERM to every process once. In a container, it signals only the first process.
func (t *tree) term() {
	if t.client && t.termContained() {
		return
	}
	groups := t.groups()
	for _, group := range groups {
		_ = unix.Kill(-group, unix.SIGTERM)
	}
	if t.cgroup == nil || t.client {
		return
	}
	for _, pid := range t.cgroup.pids() {
		if pg, err := unix.Getpgid(pid); err == nil && !slices.Contains(groups, pg) {
			_ = unix.Kill(pid, unix.SIGTERM)
		}
	}
}

// groups returns the leader's process group and, if no other run can share them, the run's other groups.
func (t *tree) groups() []int {
	groups := []int{t.leader}
	if !t.session {
		return groups
	}
	all, _ := t.processes()
	for pid := range all {
		if group, err := unix.Getpgid(pid); err == nil && !slices.Contains(groups, group) && (t.inSession(pid) || all[group].pid != 0) {
			groups = append(groups, group)
		}
	}
	return groups
}

func (t *tree) inSession(pid int) bool {
	if !t.session {
		return false
	}
	session, err := unix.Getsid(pid)
	return err == nil && session == t.leader
}

// termContained sends SIGTERM directly to the container's first process, and reports whether it found one. A client
// that has just started does not forward signals yet: it would exit, and the job would get no grace period.
func (t *tree) termContained() (sent bool) {
	for _, pid := range system.Processes() {
		first := func() bool { return assignmentOf(pid, t.spool) == t.id && firstInside(pid) }
		if first() {
			signalIf(pid, unix.SIGTERM, first)
			sent = true
		}
	}
	return sent
}

// kill sends KILL to every process.
func (t *tree) kill() {
	if t.cgroup != nil {
		t.cgroup.killed.Store(true)
		if !isShortage(killCgroup(t.cgroup.path)) { // fall back to signals if no file descriptor is available
			return
		}
	}
	if !t.groupGone.Load() {
		_ = unix.Kill(-t.leader, unix.SIGKILL)
	}
	strays, _ := t.strays()
	for _, pid := range strays {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}

// killProcess kills one process of the run. It remembers the process, which cannot be identified while it exits.
func (t *tree) killProcess(p process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known == nil {
		t.known = map[int]uint64{}
	}
	t.known[p.pid], t.killed = p.Started, true
	signalIf(p.pid, unix.SIGKILL, func() bool { now, _ := system.ProcessOf(p.pid); return now.Started == p.Started })
}

// outlived reports whether other processes have outlived the leader. It is cheap if there are none. The leader must have
// exited but not been reaped.
func (t *tree) outlived() bool {
	if t.cgroup != nil {
		t.vacant = t.vacant || !t.cgroup.outlives(t.leader)
		return !t.vacant
	}
	t.vacant = t.vacant || t.children.noOrphans()
	return !t.vacant && len(t.orphans()) > 0
}

// sweep kills the processes that have outlived the leader, which must not have been reaped.
func (t *tree) sweep() {
	left := t.outlived()
	if t.killed = t.killed || left; t.cgroup == nil {
		_ = unix.Kill(-t.leader, unix.SIGKILL) // awaitEnd finds the processes that left the group
	} else if left {
		t.cgroup.kill()
	}
}

// empty reports whether no process is left, and whether that answer is certain. The leader must have been reaped.
func (t *tree) empty() (empty, certain bool) {
	if t.vacant || t.cgroup != nil {
		return t.vacant || !t.cgroup.populated(), true
	}
	if !t.groupGone.Load() && !t.groupEnded() {
		return false, true
	}
	t.groupGone.Store(true)
	strays, complete := t.strays()
	return len(strays) == 0, complete
}

// groupEnded reports whether every member of the process group has exited. It does not wait for zombies, because a
// parent that has escaped from the run may never reap them.
func (t *tree) groupEnded() bool {
	for { // reap the exited orphans in the process group
		var usage unix.Rusage
		if n, err := unix.Wait4(-t.leader, nil, unix.WNOHANG, &usage); err != nil || n <= 0 {
			break
		}
		if !t.client {
			t.meter.Reaped(&usage)
		}
	}
	if unix.Kill(-t.leader, 0) == unix.ESRCH {
		return true
	}
	members := slices.DeleteFunc(system.Processes(), func(pid int) bool {
		group, err := unix.Getpgid(pid)
		return err != nil || group != t.leader
	})
	if len(members) == 0 || len(slices.DeleteFunc(members, gone)) > 0 {
		return false
	}
	_ = unix.Kill(-t.leader, unix.SIGKILL) // in case a member forked during the scan
	return true
}

// orphans returns the processes of the run that have lost their parent.
func (t *tree) orphans() []int {
	return slices.DeleteFunc(t.children.orphans(), func(pid int) bool {
		group, err := unix.Getpgid(pid)
		return (err != nil || group != t.leader) && !t.owns(pid)
	})
}

// owns reports whether a process belongs to the run, even if it has left the process group.
func (t *tree) owns(pid int) bool {
	return t.inSession(pid) || t.user != 0 && userOf(pid) == t.user || assignmentOf(pid, t.spool) == t.id
}

// strays returns the orphans that left the group but belong to the run. An exiting process has no environment to
// identify it by, so strays remembers the processes that it has returned before. The list is not complete if any other
// orphan is exiting or has just exited: its children, which are about to become orphans, may belong to the run.
func (t *tree) strays() (pids []int, complete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	mine := map[int]uint64{}
	for pid, started := range t.known {
		if p, ok := system.ProcessOf(pid); ok && !p.Ended && p.Started == started {
			mine[pid] = started
		}
	}
	orphans, reaped := t.children.scan()
	complete = !reaped
	for _, pid := range orphans {
		owned := t.owns(pid)
		if p, ok := system.ProcessOf(pid); owned {
			mine[pid] = p.Started
		} else if !ok || p.Exiting && !t.children.inLeadersGroup(pid) && len(environOf(pid)) == 0 {
			complete = false
		}
	}
	t.known = mine
	return slices.Collect(maps.Keys(mine)), complete
}

// exitTimeout limits how long a run's result waits for an exiting orphan that may belong to another run.
const exitTimeout = 2 * time.Second

// awaitEnd blocks until no process is left. On every poll it calls the given function, which may kill the remaining
// ones. It waits indefinitely for a process that is stuck in the kernel, because that process could still write.
func (t *tree) awaitEnd(again func()) {
	backoff := retry.Backoff{First: time.Millisecond, Max: 50 * time.Millisecond}
	for lastSeen := time.Now(); ; {
		if empty, certain := t.empty(); !empty {
			lastSeen = time.Now()
		} else if certain || time.Since(lastSeen) > exitTimeout {
			break
		}
		t.killed = true
		again()
		time.Sleep(backoff.Next()) // poll, because these processes need not be children of this one
	}
	if t.killed && t.cgroup != nil {
		t.children.orphans()
	}
}
