package supervisor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/actors/worker/internal/warm"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/poolcall"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// exitGrace is how long an interpreter may take to exit after its socket has closed.
const exitGrace = 5 * time.Second

// interpreter is a process that runs the calls of one Python pool, one at a time. It is a
// run like any other, with its own workspace, account and limits, but it has no lease and is not in the spool. It belongs to
// one call or to Engine.interpreters at a time, and its last owner calls remove.
type interpreter struct {
	*run
	slot   *slot
	socket *os.File
	conn   *poolcall.Conn

	exited chan struct{} // closed when its processes are gone; nil if none was started
	end    jobs.Completion

	prepared time.Time // when its files were in place

	user, system time.Duration // the CPU time that has been charged to calls
}

// newInterpreter returns an interpreter for a call. It has no files and no process yet.
func newInterpreter(e *Engine, call *StartItem) *interpreter {
	id := entropy.AssignmentID(warm.Prefix + rand.Text())
	i := &interpreter{run: newRun(e, call, e.root.Dir(id), new(meter.Meter))}
	i.tethered = true
	a := &i.item.Assignment
	a.AssignmentID, a.Spec.Env = id, maps.Clone(a.Spec.Env)
	a.Spec.Inputs, _ = a.Spec.Pool.SplitInputs(a.Spec.Inputs)
	delete(a.Spec.Env, poolcall.Variable)
	e.warm.Add(1)
	return i
}

// prepare sets up the workspace, the account and the slot.
func (i *interpreter) prepare() error {
	err := i.shortage.retry(i.copyTemplate)
	if err == nil {
		err = i.place.make(new(spool.Exit), &i.shortage)
	}
	if err == nil {
		err = i.shortage.retry(func() (err error) { i.slot, err = i.e.slots.get(&i.item.As); return err })
	}
	if err != nil {
		return workerFault(fmt.Errorf("prepare the pool's interpreter: %w", err))
	}
	return nil
}

// copyTemplate fills the workspace, as the agent does for other runs.
func (i *interpreter) copyTemplate() error {
	if i.shortage.delayed != nil { // an earlier try may have left a partial copy
		if err := i.e.root.Remove(i.item.Assignment.AssignmentID); err != nil {
			return err
		}
	}
	template := i.e.root.Dir(i.item.Call.Template)
	plan, err := template.Plan()
	if err == nil {
		_, err = os.Stat(template.Path()) // a missing plan reads as an empty one
	}
	if err == nil {
		err = errors.Join(i.place.dir.Make(), os.Mkdir(i.place.dir.Inputs(), 0o755), i.place.dir.SavePlan(&plan))
	}
	if err != nil {
		return err
	}
	return i.place.dir.Fill(context.Background(), &plan, plan.InWorkdir && !plan.MountWorkdir, !plan.MountInputs)
}

// start runs the setup and starts the process. c and log are those of the first call.
func (i *interpreter) start(c *jobs.Completion, log *workspace.Log) error {
	if err := i.setup.run(c, log); err != nil {
		return err
	}
	if i.item.Assignment.Spec.Pool.OwnFiles {
		if err := i.directory.stampProject(); err != nil {
			return err
		}
	}
	i.prepared = time.Now()
	if err := i.shortage.retry(i.openSocket); err != nil {
		return workerFault(err)
	}
	defer i.stdin.Close()
	if err := i.shortage.retry(func() error { return i.spawn(i.slot) }); err != nil {
		return err
	}
	i.exited = make(chan struct{})
	go func() {
		_ = i.wait(&i.end) // it fails only for containers
		i.diagnosis.explainEnd(&i.end, i.tree, i.starter.launcher, nil)
		i.place.noteSnooze(&i.end, i.box != nil)
		i.socket.Close()
		close(i.exited)
	}()
	return nil
}

// charge attributes some of the interpreter's CPU time to a call.
func (i *interpreter) charge(call *meter.Meter, user, system time.Duration) {
	i.user, i.system = i.user+user, i.system+system
	call.AddCPU(user, system)
}

// chargeRest charges a call with the CPU time that no reply has reported: that of the setup, or of a call that never returned.
func (i *interpreter) chargeRest(call *meter.Meter) {
	var total jobs.Usage
	i.meter.Summarize(&total, time.Now())
	i.charge(call, max(0, total.UserCPU.D()-i.user), max(0, total.SystemCPU.D()-i.system))
}

// socketName identifies an interpreter's socket in errors.
const socketName = "the interpreter's socket"

func (i *interpreter) openSocket() error {
	syscall.ForkLock.RLock() // otherwise a concurrent fork would inherit the descriptors
	defer syscall.ForkLock.RUnlock()
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	syscall.CloseOnExec(ends[0])
	syscall.CloseOnExec(ends[1])
	_ = syscall.SetNonblock(ends[0], true) // it cannot fail for an open socket
	i.socket, i.stdin = os.NewFile(uintptr(ends[0]), socketName), os.NewFile(uintptr(ends[1]), socketName)
	i.conn = poolcall.NewConn(i.socket)
	return nil
}

// reusable reports whether the interpreter can take another call. Commands that ran beside a call must end with it.
func (i *interpreter) reusable() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.tree != nil && !i.ended && !i.killed && i.reason == "" && len(i.executions) == 0
}

// stop closes the socket, and returns when the processes are gone. It kills them after the grace period.
func (i *interpreter) stop(grace time.Duration) {
	if i.socket != nil {
		i.socket.Close()
	}
	if i.exited == nil {
		return
	}
	select {
	case <-i.exited:
		return
	default:
	}
	select {
	case <-i.exited:
	case <-time.After(grace):
		i.Kill()
		<-i.exited
	}
}

// remove stops the interpreter, and releases its slot, account and files.
func (i *interpreter) remove() {
	defer i.e.warm.Done()
	i.stop(exitGrace)
	i.mu.Lock()
	i.over = true
	i.mu.Unlock()
	if i.slot != nil {
		i.slot.vacant = i.tree != nil && i.tree.vacant
		i.e.slots.put(i.slot)
	}
	id := i.item.Assignment.AssignmentID
	i.e.names.Remove(string(id))
	i.place.unmountLayers(new(spool.Exit))
	i.place.leave()
	if err := i.e.root.Remove(id); err != nil {
		i.e.log.Warn("cannot remove an interpreter's workspace", slog.Any("error", err))
	}
}

// evictInterpreters stops the idle interpreters whose slots or memory the runs need; see [warm.Idle.Evict].
// It does not block, and returns those whose memory is needed.
func (e *Engine) evictInterpreters(perSlot int) []*interpreter {
	if e.interpreters.Empty() {
		return nil
	}
	var running warm.Room
	for _, r := range e.runs.Range {
		if r := r.(*run); !r.call.returned.Load() {
			running.Memory += r.item.reservedMemory()
			if !runnerid.Is(r.item.Assignment.JobID) { // runners have slots of their own
				running.Slots++
			}
		}
	}
	evicted, awaited := e.interpreters.Evict(running, perSlot)
	for _, i := range evicted {
		go func() {
			i.stop(exitGrace)
			e.interpreters.Exited(i)
			i.remove()
		}()
	}
	return awaited
}

// makeRoom evicts interpreters, and waits for those whose memory is needed. The wait does not count toward the run timeout.
func (e *Engine) makeRoom(perSlot int, clock *runClock, halted <-chan struct{}) {
	awaited := e.evictInterpreters(perSlot)
	if len(awaited) == 0 {
		return
	}
	defer clock.Pause()()
	timeout := time.After(exitGrace + time.Second) // even a killed process can hang in the kernel
	for _, i := range awaited {
		select {
		case <-i.exited:
		case <-timeout:
			return
		case <-halted:
			return
		}
	}
}

func (it *StartItem) reservedMemory() int64 {
	return int64(it.Assignment.Resources[jobs.ResourceMemory] / entropy.Unit)
}

// recoverInterpreters kills what is left of an earlier supervisor's interpreters, and removes their workspaces.
func (e *Engine) recoverInterpreters() error {
	list, _ := os.ReadDir(filepath.Dir(e.root.Dir(warm.Prefix).Path())) // without the directory there are none
	for _, entry := range list {
		id := entropy.AssignmentID(entry.Name())
		if !warm.IsInterpreter(id) {
			continue
		}
		if err := killLeft(e.spool.ID(), []spool.Start{{AssignmentID: id}}, nil); err != nil {
			return err
		}
		if err := e.root.Remove(id); err != nil {
			e.log.Warn("cannot remove an interpreter's workspace", slog.Any("error", err))
		}
	}
	return nil
}
