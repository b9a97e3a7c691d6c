package supervisor

import (
	"errors"
	"log/slog"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// starter starts the first process of a run or of a trial, within its limits.
type starter struct {
	e     *Engine
	item  *StartItem
	umask string // see StartItem.takeUmask

	launcher *launcher // the process's parent; nil if that is the supervisor itself
}

// program is the command that starts a run's first process.
type program struct {
	path      string
	argv, env []string
	namespace userdb.Namespace
	temp      string // its TMPDIR; see exact.Run.Names
}

// fork starts the process in the slot's cgroup. If the kernel refuses that, it disables cgroups for this and all
// later runs.
func (s *starter) fork(p program, attr *syscall.ProcAttr, b *slot, limits bounds) (int, error) {
	if s.item.Assignment.Spec.Disconnect.Worker == jobs.DisconnectStop {
		endWithParent(attr) // without the supervisor, nothing would enforce its lease deadline
	}
	same := s.item.Same
	same.Names = p.temp
	start := func() (pid int, err error) {
		pid, s.launcher, err = s.e.parent.start(&startRequest{Path: p.path, Argv: p.argv, Attr: attr, Same: same, Bounds: limits,
			Inherits: s.item.Inherits, Umask: s.umask, Namespace: p.namespace}, &s.item.Assignment)
		return pid, err
	}
	if b.cgroup == nil {
		return s.e.children.fork(start)
	}
	beginIn(attr, int(b.cgroup.dir.Fd()))
	pid, err := s.e.children.fork(start)
	if err == nil || errors.Is(err, errLauncherDied) || isShortage(err) || b.cgroup.removed() {
		return pid, err
	}
	beginIn(attr, -1)
	pid, second := s.e.children.fork(start)
	if second == nil { // the retry succeeded, so the cgroup caused the first failure
		s.e.slots.degrade(err)
		b.cgroup.close()
		b.cgroup = nil
	}
	return pid, second
}

// rememberProcess records the run's first process in the spool, so that a later supervisor can find it. The `asked`
// argument is the value of [startTicks] just before the process was started.
func (s *starter) rememberProcess(pid int, asked uint64) {
	p := spool.Process{AssignmentID: s.item.Assignment.AssignmentID, PID: pid}
	if s.launcher != nil && startTicks() == asked { // still the same tick, so there is no need to read /proc
		p.StartTicks = asked
	} else if found, ok := system.ProcessOf(pid); ok {
		p.StartTicks = found.Started
	}
	if err := s.e.spool.Process(p); err != nil {
		s.e.log.Warn("cannot record a process in the spool", slog.Any("error", err), slog.String("assignment_id", string(p.AssignmentID)))
	}
}
