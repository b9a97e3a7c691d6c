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
)

// Trial says which limits hold jobs at this machine. It was found by starting a process as
// a job is started, and by having it break them.
type Trial struct {
	Group     string `json:"group"`     // the control group that it had; "" without one
	Lack      Lack   `json:"lack"`      // why it had none, or the kernel does not hold it to all limits
	Why       string `json:"why"`       // the same in words
	Memory    bool   `json:"memory"`    // it took more than it may, and was ended for that
	CPU       bool   `json:"cpu"`       // it had a share of the processors
	Processes bool   `json:"processes"` // one more than it may have was refused
	Loose     bool   `json:"loose"`     // a process that leaves its job's group may outlive the job
	Tame      bool   `json:"tame"`      // no program that the worker starts gets another user's rights, limits or not
	Found     Found  `json:"found"`

	Told json.RawMessage `json:"told,omitempty"` // what the worker's agent last said of itself
}

// Found is what the process of a trial saw of itself.
type Found struct {
	UID      int  `json:"uid"`
	Tame     bool `json:"tame"`      // no program that it starts gets another user's rights
	FileSize bool `json:"file_size"` // it could not write more into a file than it may
	Firm     bool `json:"firm"`      // it cannot lift that limit itself
}

// What the process of a trial may have, and what it takes.
const (
	trialMemory   = 64 << 20
	trialTakes    = 2 * trialMemory
	trialFileSize = 1 << 20
)

// trialPatience bounds a trial.
const trialPatience = 30 * time.Second

// Try finds out which limits hold jobs here.
func (e *Engine) Try(ctx context.Context) (t Trial, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialPatience)
	defer cancel()
	b, err := e.slots.get()
	if err != nil {
		return t, err
	}
	defer func() {
		if b.cgroup != nil {
			b.cgroup.killed.Store(true) // what it is held to is nobody else's
		}
		e.slots.put(b)
	}()
	r := &run{e: e, item: StartItem{Assignment: entropy.Assignment{JobID: "trial", AssignmentID: entropy.AssignmentID(entropy.NewID())},
		Limits: Limits{Memory: trialMemory, CPU: entropy.Unit / 2, FileSize: trialFileSize, Tame: true}}}
	limits, err := r.limit(b)
	if err != nil {
		return t, err
	}
	before, take := b.cgroup.remember(), 0
	if b.cgroup != nil && b.cgroup.has.memory > 0 {
		take = trialTakes
	}
	said, err := r.try(ctx, b, limits, take)
	if err != nil {
		return t, err
	}
	if err := json.Unmarshal(said, &t.Found); err != nil {
		return t, fmt.Errorf("read the trial's output: %w", err)
	}
	t.Tame, t.Loose = tame(), e.children.adopt == nil && b.cgroup == nil
	t.Lack, t.Why = e.slots.lacks()
	if told := e.told.Load(); told != nil {
		t.Told = *told
	}
	if b.cgroup == nil {
		return t, nil
	}
	t.Group = b.cgroup.path
	t.Memory = b.cgroup.remember().kills > before.kills
	weight, _ := os.ReadFile(filepath.Join(b.cgroup.path, "cpu.weight"))
	t.CPU = string(weight) == strconv.Itoa(usualWeight/2)+"\n"
	if os.WriteFile(filepath.Join(b.cgroup.path, "pids.max"), []byte("0"), 0) == nil {
		_, err = r.try(ctx, b, limits, 0)
		t.Processes = errors.Is(err, unix.EAGAIN)
	}
	return t, nil
}

// try runs the process of a trial to its end and returns what it said.
func (r *run) try(ctx context.Context, b *slot, limits bounds, take int) ([]byte, error) {
	out, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	self := r.e.parent.command
	if len(self) == 0 {
		self = []string{os.Args[0], "supervisor"}
	}
	argv := append(slices.Clone(self), "--state", r.e.parent.state, "--try", strconv.Itoa(take))
	attr := &syscall.ProcAttr{Dir: "/", Env: []string{envAssignment + "=" + string(r.item.Assignment.AssignmentID), envSpool + "=" + r.e.spool.ID()},
		Files: []uintptr{r.e.null.Fd(), w.Fd(), w.Fd()}, Sys: &syscall.SysProcAttr{Setpgid: true}}
	pid, err := r.fork(program{path: ownProgram(), argv: argv}, attr, b, limits)
	w.Close()
	if err != nil {
		return nil, fmt.Errorf("start a trial: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = unix.Kill(-pid, unix.SIGKILL) }) // it is not reaped yet
	said, err := io.ReadAll(io.LimitReader(out, 64<<10))
	r.e.children.await(pid)
	stop()
	_, _, rerr := r.reap(pid)
	if r.house != nil {
		r.house.leave(&r.item.Assignment)
	}
	return said, cmp.Or(ctx.Err(), err, rerr)
}
