package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Planner assigns jobs to workers. It is the subset of [planner.Planner] that the simulated control plane needs. The
// control plane creates one at each start and uses it from one goroutine. A Planner that also has the methods
// PickSeveral and Growths is given multi-node jobs.
type Planner interface {
	// SetPolicy and SetWorker set the current policy and worker state. The arguments are never modified afterward.
	SetPolicy(p *entropy.Policy, now time.Time)
	SetWorker(w *jobs.Worker)
	// Sync reports a job's new state. Calls for one job are in version order.
	Sync(j *entropy.Job, now time.Time)
	// Pick chooses up to n jobs for a worker. Their capacity stays reserved until Sync confirms a lease or Undo
	// releases it.
	Pick(w entropy.WorkerID, n int, now time.Time) []planner.Choice
	Undo(id entropy.JobID, now time.Time)
	// Reserve is called every half heartbeat. Preemptions is called before Pick, and returns the running attempts to
	// preempt.
	Reserve(now time.Time)
	Preemptions(now time.Time) []planner.Preemption
}

// PickSeveral chooses a multi-node job, if the wrapped planner supports them.
func (m mutantPlanner) PickSeveral(ready []planner.Ready, now time.Time) (x planner.Several, ok bool) {
	if p, able := m.Planner.(severalPlanner); able {
		return p.PickSeveral(ready, now)
	}
	return x, false
}

// Growths returns the jobs that could continue on more hosts, if the wrapped planner supports that.
func (m mutantPlanner) Growths(now time.Time) []planner.Preemption {
	if p, able := m.Planner.(severalPlanner); able {
		return p.Growths(now)
	}
	return nil
}

// NewFabric returns the production planner.
func NewFabric(now time.Time) Planner { return planner.New(&entropy.Policy{}, now) }

// mutantPlanner implements mutants by falsifying a planner's input.
type mutantPlanner struct {
	Planner
	mutant Mutant
}

func (m mutantPlanner) SetWorker(w *jobs.Worker) {
	switch m.mutant {
	case Overcommit:
		w = w.Clone()
		w.Slots++
	case DrainIgnored:
		w = w.Clone()
		w.Draining, w.Quarantined = false, false
	}
	m.Planner.SetWorker(w)
}

func (m mutantPlanner) Pick(w entropy.WorkerID, n int, now time.Time) []planner.Choice {
	if m.mutant == Overcommit {
		n++
	}
	return m.Planner.Pick(w, n, now)
}

func (m mutantPlanner) Sync(j *entropy.Job, now time.Time) {
	switch {
	case m.mutant == MembersPiecemeal && j.Spec.Nodes != nil:
		n := *j.Spec.Nodes
		n.Least, n.Wait = 1, 0
		j = j.Clone()
		j.Spec.Nodes = &n
	case m.mutant == AgingInverted:
		p := -j.Priority()
		j = j.Clone()
		j.PriorityNow = &p
	case m.mutant == HeldAssigned && j.Held:
		j = j.Clone()
		j.Held = false
	case m.mutant == DoubleAssign && j.State == entropy.Assigned:
		m.Undo(j.ID, now) // pretend that it was never chosen
		j = j.Clone()
		j.State, j.Lease = entropy.Pending, nil
	}
	m.Planner.Sync(j, now)
}
