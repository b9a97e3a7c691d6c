// Package procgroup runs commands in process groups of their own, so that "kill 0" in one reaches
// neither its launcher nor other commands.
package procgroup

import (
	"fmt"
	"os/exec"
	"sync/atomic"
	"syscall"
)

// Group is a running command and its children. On Linux, they are killed if this process dies
// before Wait returns.
type Group struct {
	cmd    *exec.Cmd
	tether Tether
	ended  atomic.Bool
}

// Start starts a command as the leader of a new group.
func Start(cmd *exec.Cmd) (*Group, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = new(syscall.SysProcAttr)
	}
	cmd.SysProcAttr.Setpgid = !cmd.SysProcAttr.Setsid
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	g := &Group{cmd: cmd}
	var err error
	if g.tether, err = KillAtExit(cmd.Process.Pid); err != nil {
		g.Signal(syscall.SIGKILL)
		g.Wait()
		return nil, fmt.Errorf("tie the command to its launcher: %w", err)
	}
	return g, nil
}

// Signal sends s to the whole process group if it is a request to terminate, stop or continue. Other signals go only to
// the command, because they would kill children that have no handler.
func (g *Group) Signal(s syscall.Signal) {
	switch {
	case g.ended.Load():
	case s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGTERM || s == syscall.SIGKILL, s == syscall.SIGSTOP || s == syscall.SIGCONT:
		_ = syscall.Kill(-g.cmd.Process.Pid, s) // the process may have exited already
	default:
		_ = g.cmd.Process.Signal(s) // the process may have exited already
	}
}

// Wait waits for the command. Its children are left to the supervisor, which gives them the job's grace period.
func (g *Group) Wait() {
	_ = g.cmd.Wait() // the caller reads ProcessState
	g.ended.Store(true)
	g.tether.release()
}
