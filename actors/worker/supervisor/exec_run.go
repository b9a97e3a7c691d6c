package supervisor

import (
	"context"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// This file ties executions to the run of their job.

var errAttemptEnded = entropy.Errorf(entropy.CodeConflict, "the job's attempt has ended")

// commandWait is how long an execution waits for the job's own command, which starts a moment after the job is shown as running.
const commandWait = 10 * time.Second

// awaitCommand returns an assignment's run once its command has started.
func (e *Engine) awaitCommand(ctx context.Context, id entropy.AssignmentID) (*run, error) {
	ctx, cancel := context.WithTimeout(ctx, commandWait)
	defer cancel()
	for backoff := (retry.Backoff{First: 10 * time.Millisecond, Max: time.Second}); ; {
		r, known := e.processOwner(id)
		switch {
		case known && r.commandStarted(ctx):
			return r, nil
		case retry.Sleep(ctx, backoff.Next()) == nil:
		case known:
			return nil, entropy.Errorf(entropy.CodeConflict, "the job has not started its command yet").
				WithHint("try again when its files, setup and image are ready")
		default:
			return nil, entropy.Errorf(entropy.CodeConflict, "the job has no process on its worker: it has not started yet, or has exited")
		}
	}
}

// commandStarted reports whether the run's first process has started, and its container if it has one.
func (r *run) commandStarted(ctx context.Context) bool {
	r.mu.Lock()
	started, ended, b := r.tree != nil, r.ended, r.box
	r.mu.Unlock()
	if !started || ended || b == nil {
		return started
	}
	state, _ := r.e.containers.client(b.runtime).State(ctx, b.spec.Name) // the caller tries again
	return state != nil && state.Running
}

// addExecution starts an execution's first process in the run's cgroup.
func (r *run) addExecution(x *execution, w *startRequest) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || r.leaderless || r.killed {
		return errAttemptEnded
	}
	if g := r.tree.cgroup; g != nil {
		beginIn(w.Attr, int(g.dir.Fd()))
	}
	x.leader, err = r.e.children.fork(func() (pid int, err error) {
		pid, x.launcher, err = r.e.parent.start(w, x.assignment())
		return pid, err
	})
	if err == nil {
		r.setExecutions(append(r.executions, x))
	}
	return err
}

// removeExecution notes that an execution's processes have exited, and reports whether the run is ending too.
func (r *run) removeExecution(x *execution) (stopping bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || r.leaderless {
		return true
	}
	r.setExecutions(slices.DeleteFunc(r.executions, func(other *execution) bool { return other == x }))
	if p, ok := system.ProcessOf(r.tree.leader); ok && !p.Ended && !p.Exiting { // a limit that it survived does not explain a later failure
		m, now := &r.diagnosis.memory, r.tree.cgroup.counters()
		m.kills, m.full, m.refused, m.host = now.kills, now.full, now.refused, r.e.hostKills.now()
	}
	return r.reason != ""
}

// setExecutions replaces the run's executions. While it has any, the memory limit kills one process at a time, preferably
// theirs, instead of the whole job. The caller holds mu.
func (r *run) setExecutions(list []*execution) {
	r.executions = list
	whole := "1"
	if len(list) > 0 {
		whole = "0"
	}
	if g := r.tree.cgroup; g != nil && g.has.memory > 0 && os.WriteFile(g.path+"/memory.oom.group", []byte(whole), 0) != nil {
		g.killed.Store(true) // its settings are now unknown, so prevent its reuse
	}
}

// endExecutions kills the executions of a run that has ended, so that they are not taken for processes that the job left
// behind. The caller holds mu, which is released while waiting.
func (r *run) endExecutions() {
	list := r.executions
	if len(list) == 0 {
		return
	}
	r.setExecutions(nil)
	r.mu.Unlock()
	defer r.mu.Lock()
	for _, x := range list {
		close(x.abort)
	}
	late := time.After(killTimeout)
	for _, x := range list {
		select {
		case <-x.gone:
		case <-late:
			return
		}
	}
}

// executionProcesses returns the processes of the run's executions. The caller holds mu.
func (r *run) executionProcesses() map[int]process {
	all := map[int]process{}
	for _, x := range r.executions {
		maps.Copy(all, x.processes())
	}
	return all
}
