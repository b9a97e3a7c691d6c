package supervisor

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Signal requests a signal for a running assignment.
type Signal struct {
	AssignmentID entropy.AssignmentID `json:"assignment_id"`
	Name         string               `json:"name"` // such as SIGUSR1

	// Handled sends the signal to the outermost processes that have a handler for it, so that
	// it kills neither a wrapper script nor a program that is still starting. Otherwise it goes
	// to the first process of the job or its container.
	Handled bool `json:"handled,omitempty"`
	// Steps sends the signal to a batch job's srun processes, if it has any. They forward it to their tasks.
	Steps bool `json:"steps,omitempty"`
}

type signalReply struct {
	Sent bool `json:"sent"`
}

// Signal signals a running assignment; see [Engine.Signal].
func (c *Client) Signal(ctx context.Context, s Signal) (sent bool, err error) {
	var reply signalReply
	err = c.call(ctx, opSignal, s, &reply)
	return reply.Sent, err
}

// Signal signals a running assignment, and reports whether any process was signaled. It reports false if the assignment
// has not started or has ended, or if the required handler is missing.
func (e *Engine) Signal(s Signal) (sent bool, err error) {
	number := unix.SignalNum(s.Name)
	if number == 0 {
		return false, entropy.Errorf(entropy.CodeInvalid, "this host has no signal %.40q", s.Name)
	}
	r, ok := e.processOwner(s.AssignmentID)
	return ok && r.deliver(number, s), nil
}

// process identifies a process even if its pid is reused.
type process struct {
	system.Process
	pid int
}

func (p process) alive() bool {
	now, ok := system.ProcessOf(p.pid)
	return ok && !now.Ended && now.Started == p.Started
}

// deliver sends a signal to the run's processes, selected by how.Handled and how.Steps. It holds mu throughout, so that
// the leader is not reaped meanwhile.
func (r *run) deliver(number unix.Signal, how Signal) (sent bool) {
	var missed bool
	defer func() { // without mu, because the output file may hang
		if missed {
			r.batch.WarnNoStep(number)
		}
	}()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tree == nil || r.ended {
		return false
	}
	all, first := r.tree.processes()
	for pid := range r.executionProcesses() {
		delete(all, pid)
	}
	targets := []process{all[first]}
	switch {
	case how.Handled:
		targets = receivers(all, number, caughtSignals, time.Since(r.tree.began))
	case how.Steps && r.batch != nil:
		targets, sent = slices.DeleteFunc(slices.Collect(maps.Values(all)), func(p process) bool { return !r.batch.IsStep(p.pid) }), true
		missed = len(targets) == 0 && r.item.Assignment.Rank == 0
		if !missed {
			number = batch.StepSignal(number)
		}
	}
	for _, p := range targets {
		if p.pid != 0 && p.alive() {
			signalIf(p.pid, number, p.alive)
			sent = true
		}
	}
	return sent
}

// signalAll sends a signal to every process of the run.
func (r *run) signalAll(signal unix.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tree == nil || r.ended {
		return
	}
	_ = unix.Kill(-r.tree.leader, signal) // the process may have exited already
	others, _ := r.tree.processes()
	for pid := range others {
		_ = unix.Kill(pid, signal) // the process may have exited already
	}
}

// processes returns the job's processes by pid, and the pid of the first. For a container that
// is hidden from this account it returns the runtime's client, which forwards signals.
func (t *tree) processes() (job map[int]process, first int) {
	if t.cgroup != nil && !t.client {
		return lookUp(t.cgroup.pids()), t.leader
	}
	host := lookUp(system.Processes())
	first = t.leader
	if t.client {
		first = 0
		for pid := range host {
			if firstInside(pid) && assignmentOf(pid, t.spool) == t.id && (first == 0 || host[pid].Started < host[first].Started) {
				first = pid
			}
		}
		if first == 0 {
			return lookUp([]int{t.leader}), t.leader
		}
	}
	roots := []int{first}
	if !t.client {
		roots = append(roots, t.orphans()...)
	}
	isRoot := func(pid int) bool { return slices.Contains(roots, pid) }
	job = map[int]process{}
	for pid, p := range host {
		if isRoot(pid) || hasAncestor(host, p, isRoot) {
			job[pid] = p
		}
	}
	return job, first
}

func lookUp(pids []int) map[int]process {
	all := make(map[int]process, len(pids))
	for _, pid := range pids {
		if p, ok := system.ProcessOf(pid); ok && !p.Ended {
			all[pid] = process{p, pid}
		}
	}
	return all
}

// hasAncestor reports whether the function matches returns true for any ancestor of p in the given process table.
func hasAncestor(all map[int]process, p process, matches func(pid int) bool) bool {
	for range len(all) { // a reused pid could form a cycle
		if p = all[p.Parent]; p.pid == 0 {
			return false
		}
		if matches(p.pid) {
			return true
		}
	}
	return false
}

// signalSet has bit n-1 set for signal n.
type signalSet uint64

func (s signalSet) has(n unix.Signal) bool { return s>>(n-1)&1 == 1 }

// catchAll reports whether a process seems to have handlers for all fatal signals. The Go runtime installs such
// handlers, and so does Bash with an EXIT trap. They do not show that the program itself is ready for a signal.
func (s signalSet) catchAll() bool { return s.has(unix.SIGSYS) && s.has(unix.SIGVTALRM) }

// catchAllDelay is how long a job must have run before a process that catches all signals is assumed to be ready to
// receive one; see catchAll.
const catchAllDelay = time.Minute

// receivers returns the processes that have a handler for a signal and no ancestor with one. Their descendants are left
// out because a forked child loses its inherited handlers when it executes another program, and the signal could then
// kill it.
func receivers(all map[int]process, number unix.Signal, caught func(pid int) signalSet, age time.Duration) (list []process) {
	handlers, catchAlls := map[int]bool{}, map[int]bool{}
	for pid := range all {
		switch set := caught(pid); {
		case !set.has(number):
		case set.catchAll():
			if set.has(unix.SIGURG) && number != unix.SIGHUP { // Go survives an unexpected USR1 or USR2; Bash dies
				catchAlls[pid] = true
			}
		default:
			handlers[pid] = true
		}
	}
	if len(handlers) == 0 && age >= catchAllDelay {
		handlers = catchAlls
	}
	for pid := range handlers {
		if !hasAncestor(all, all[pid], func(pid int) bool { return handlers[pid] }) {
			list = append(list, all[pid])
		}
	}
	return list
}
