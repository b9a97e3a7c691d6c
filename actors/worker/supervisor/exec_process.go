package supervisor

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// envExec identifies the processes of an [execution] that have left its session, or run in a container.
const envExec = "ENTROPY_EXEC_ID"

// hangupGrace is how long a command may take to exit after its client has disconnected.
const hangupGrace = 2 * time.Second

// execution is a command that runs beside a job, in a session of its own. It ends when its first process exits.
type execution struct {
	request *execBody
	id      string
	streams execStreams
	signals chan string   // names of the client's signals
	abort   chan struct{} // closed when the job's first process has exited
	gone    chan struct{} // closed when its own processes have exited

	run      *run
	leader   int // PID, process group and session
	launcher *launcher
}

func (x *execution) queueSignal(name string) {
	select {
	case x.signals <- name:
	default: // enough are pending
	}
}

// execute runs the command to completion, and returns the fields of its tunnel.Exit.
func (x *execution) execute(ctx context.Context, e *Engine) (code int, err error) {
	if x.run, err = e.awaitCommand(ctx, x.request.AssignmentID); err != nil {
		return 0, err
	}
	if code, err := x.start(); err != nil {
		return code, err
	}
	defer close(x.gone)
	x.wait(ctx)
	x.kill()
	stopping := x.run.removeExecution(x)
	status, _, err := e.reap(x.launcher, x.leader)
	if x.launcher != nil {
		x.launcher.leave(x.assignment())
	}
	e.children.orphans() // reaps the other processes
	if code = status.ExitStatus(); status.Signaled() {
		code = 128 + int(status.Signal())
	}
	if stopping && code > 128 {
		return code, errAttemptEnded
	}
	return code, err
}

// assignment identifies the command to the launcher, which must not confuse it with the job's own process.
func (x *execution) assignment() *jobs.Assignment {
	return &jobs.Assignment{JobID: x.request.JobID, AssignmentID: entropy.AssignmentID(x.id)}
}

// start starts the command. If its program is missing or cannot be executed, it also returns a shell's exit code for that.
func (x *execution) start() (code int, err error) {
	p, err := x.run.newExecProgram()
	if err != nil {
		return 0, err
	}
	defer p.close()
	if err := p.find(x); entropy.ErrorCode(err) == entropy.CodeInvalid {
		return 127, err
	} else if err != nil {
		return 0, err
	}
	if err := p.check(x.request.Allow); err != nil {
		return 0, err
	}
	attr := &syscall.ProcAttr{Dir: p.dir, Env: p.env, Sys: &syscall.SysProcAttr{Setsid: true}}
	if err := x.streams.connect(attr); err != nil {
		return 0, err
	}
	if err := x.run.setCredentials(attr, &x.run.item.As); err != nil {
		return 0, err
	}
	p.bounds.First = true
	err = x.run.addExecution(x, &startRequest{Path: p.path, Argv: p.argv, Attr: attr, Same: p.same, Bounds: p.bounds,
		Inherits: x.run.item.Inherits, Namespace: p.namespace})
	switch {
	case err == nil:
		x.streams.console.started()
	case errors.Is(err, errLauncherDied):
		x.kill()
	case errors.As(err, new(syscall.Errno)):
		return 126, entropy.Errorf(entropy.CodeInvalid, "cannot execute %s: %v", p.path, err)
	}
	return 0, err
}

// wait forwards the client's signals until the leader has exited. It stops the command if the client or the job is gone.
func (x *execution) wait(ctx context.Context) {
	tether, _ := procgroup.KillAtExit(x.leader) // without it, the next supervisor kills the command with the job
	defer tether.Close()
	exited := make(chan struct{})
	go func() { x.run.e.children.await(x.leader); close(exited) }()
	var late <-chan time.Time
	for disconnected, abort := ctx.Done(), x.abort; ; {
		select {
		case <-exited:
			return
		case name := <-x.signals:
			if number, ok := signals[name]; ok {
				x.signal(number)
			}
		case <-disconnected:
			x.signal(unix.SIGHUP)
			disconnected, late = nil, time.After(hangupGrace)
		case <-late:
			x.kill()
		case <-abort:
			abort = nil
			x.kill()
		}
	}
}

// signal signals the command's process group. A runtime's exec command forwards no signals, so in a container it signals
// each process.
func (x *execution) signal(number unix.Signal) {
	if x.run.box == nil {
		_ = unix.Kill(-x.leader, number) // the process may have exited already
		return
	}
	for pid, p := range x.processes() {
		if !x.inSession(pid) {
			signalIf(pid, number, p.alive)
		}
	}
}

// kill kills the command's processes, and waits for them to exit. The leader must not have been reaped.
func (x *execution) kill() {
	left := x.processes()
	if x.leader != 0 {
		_ = unix.Kill(-x.leader, unix.SIGKILL) // this needs no free file descriptor
	}
	for end := time.Now().Add(killTimeout); len(left) > 0 && time.Now().Before(end); maps.Copy(left, x.processes()) {
		for pid, p := range left {
			killIf(pid, p.alive)
		}
		time.Sleep(5 * time.Millisecond) // poll, because these processes need not be children of this one
		maps.DeleteFunc(left, func(_ int, p process) bool { return !p.alive() })
	}
}

// processes returns the live processes that are in the command's session or have its ID, and their descendants.
func (x *execution) processes() map[int]process {
	list := system.Processes
	if t := x.run.tree; t.cgroup != nil && !t.client {
		list = t.cgroup.pids
	}
	all, own, mark := lookUp(list()), map[int]process{}, []byte(envExec+"="+x.id)
	for pid, p := range all {
		if x.inSession(pid) || bytes.Contains(environOf(pid), mark) {
			own[pid] = p
		}
	}
	for pid, p := range all {
		if hasAncestor(all, p, func(pid int) bool { return own[pid].pid != 0 }) {
			own[pid] = p
		}
	}
	return own
}

func (x *execution) inSession(pid int) bool {
	session, err := unix.Getsid(pid)
	return err == nil && x.leader != 0 && session == x.leader
}
