package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Trial reports which limits are enforced on this machine. It is measured by starting a test process like a job, and
// letting it exceed the limits.
type Trial struct {
	Group     string `json:"group"`     // the test process's cgroup, if any
	Lack      Lack   `json:"lack"`      // why there is no cgroup, or why it cannot enforce all limits
	Why       string `json:"why"`       // a readable explanation of Lack
	Memory    bool   `json:"memory"`    // the process was killed for exceeding its memory limit
	CPU       bool   `json:"cpu"`       // its CPU weight was applied
	Processes bool   `json:"processes"` // a fork beyond the process limit failed
	Loose     bool   `json:"loose"`     // a process that leaves its job's group may outlive the job
	Tame      bool   `json:"tame"`      // the worker itself has no_new_privs, so all jobs do, even without limits
	Found     Found  `json:"found"`

	// Mounts is "shared" if a test overlay was visible to the whole host, "private" if not, and "none" if mounting failed.
	Mounts     string `json:"mounts,omitempty"`
	MountError string `json:"mount_error,omitempty"`

	NameError string `json:"name_error,omitempty"` // why the accounts that the worker creates have no names; "" if they do

	Told json.RawMessage `json:"told,omitempty"` // the settings that the agent last sent with Client.Tell
}

// Found holds the limits that the test process observed on itself.
type Found struct {
	UID      int  `json:"uid"`
	Tame     bool `json:"tame"`      // no_new_privs was set
	FileSize bool `json:"file_size"` // the file size limit was enforced
	Firm     bool `json:"firm"`      // that is a hard limit, which the process cannot raise
}

// The test process's limits, and the memory that it tries to allocate.
const (
	trialMemory   = 64 << 20
	trialTakes    = 2 * trialMemory
	trialFileSize = 1 << 20
)

// trialTimeout is the timeout for Try.
const trialTimeout = 30 * time.Second

// Try runs a test process to find out which limits are enforced on this machine.
func (e *Engine) Try(ctx context.Context) (t Trial, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	b, err := e.slots.get(new(runas.Account))
	if err != nil {
		return t, err
	}
	defer func() {
		if b.cgroup != nil {
			b.cgroup.killed.Store(true) // prevent reuse, so that no job inherits the test's limits
		}
		e.slots.put(b)
	}()
	s := &starter{e: e, item: &StartItem{Assignment: jobs.Assignment{JobID: "trial", AssignmentID: entropy.AssignmentID(entropy.NewID())},
		Limits: Limits{Memory: trialMemory, CPU: entropy.Unit / 2, FileSize: trialFileSize, Tame: true}}}
	limits, err := s.limit(b, s.item.Limits)
	if err != nil {
		return t, err
	}
	before, take := b.cgroup.counters(), 0
	if b.cgroup != nil && b.cgroup.has.memory > 0 {
		take = trialTakes
	}
	said, err := s.try(ctx, b, limits, take)
	if err != nil {
		return t, err
	}
	if err := json.Unmarshal(said, &t.Found); err != nil {
		return t, fmt.Errorf("read the trial's output: %w", err)
	}
	t.Tame, t.Loose = tame(), e.children.adopt == nil && b.cgroup == nil
	t.Lack, t.Why = e.slots.lacks()
	t.Mounts, t.MountError = e.tryMount()
	if err := e.names.Check(); err != nil {
		t.NameError = err.Error()
	}
	if told := e.told.Load(); told != nil {
		t.Told = *told
	}
	if b.cgroup == nil {
		return t, nil
	}
	t.Group = b.cgroup.path
	t.Memory = b.cgroup.counters().kills > before.kills
	weight, _ := os.ReadFile(filepath.Join(b.cgroup.path, "cpu.weight"))
	t.CPU = string(weight) == strconv.Itoa(usualWeight/2)+"\n"
	if os.WriteFile(filepath.Join(b.cgroup.path, "pids.max"), []byte("0"), 0) == nil {
		_, err = s.try(ctx, b, limits, 0)
		t.Processes = errors.Is(err, unix.EAGAIN)
	}
	return t, nil
}

// try runs the test process to completion and returns its output.
func (s *starter) try(ctx context.Context, b *slot, limits bounds, take int) ([]byte, error) {
	out, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	self := s.e.parent.command
	if len(self) == 0 {
		self = []string{os.Args[0], "supervisor"}
	}
	argv := append(slices.Clone(self), "--state", s.e.parent.state, "--try", strconv.Itoa(take))
	attr := &syscall.ProcAttr{Dir: "/", Env: []string{envAssignment + "=" + string(s.item.Assignment.AssignmentID), envSpool + "=" + s.e.spool.ID()},
		Files: []uintptr{s.e.null.Fd(), w.Fd(), w.Fd()}, Sys: &syscall.SysProcAttr{Setpgid: true}}
	pid, err := s.fork(program{path: ownProgram(), argv: argv}, attr, b, limits)
	w.Close()
	if err != nil {
		return nil, fmt.Errorf("start a trial: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = unix.Kill(-pid, unix.SIGKILL) }) // safe, because the process is not reaped yet
	said, err := io.ReadAll(io.LimitReader(out, 64<<10))
	s.e.children.await(pid)
	stop()
	_, _, rerr := s.e.reap(s.launcher, pid)
	if s.launcher != nil {
		s.launcher.leave(&s.item.Assignment)
	}
	return said, cmp.Or(ctx.Err(), err, rerr)
}
