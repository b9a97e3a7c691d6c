package worker

import (
	"cmp"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The conditions that a worker reports during an upgrade. The control plane raises them as alarms.
const (
	aheadReason      = "it runs a newer release than the control plane; its jobs continue, and their results wait until you upgrade the control plane"
	supervisorReason = "its supervisor is over one release behind, and is replaced when its running jobs have ended"
)

// supervisorLevel returns the level of the supervisor. Without one it is the agent's, like that of the next supervisor.
func (n *Node) supervisorLevel() int {
	if n.exec == nil {
		return core.Level
	}
	n.exec.mu.Lock()
	defer n.exec.mu.Unlock()
	if n.exec.client == nil {
		return core.Level
	}
	return n.exec.client.Hello().Level
}

// level returns the highest level of the jobs that both the agent and its supervisor can run. A supervisor that is too old
// for any job counts as outdated instead, because the worker needs no upgrade.
func (n *Node) level() int { return min(max(n.supervisorLevel(), core.OldestLevel), core.Level) }

// aheadOfControl reports whether the worker's release is newer than the control plane's. It then only renews its leases,
// because the control plane might refuse or misread its other messages.
func (s *session) aheadOfControl() bool { return s.reg.Level < core.Level }

// reportLevels adds to a heartbeat what follows from a difference of levels.
func (s *session) reportLevels(beat *jobs.Heartbeat) {
	switch {
	case s.aheadOfControl():
		beat.Unfit = cmp.Or(beat.Unfit, aheadReason)
		for i := range beat.Held {
			if beat.Held[i].Spooled { // as during an upload, the attempt regains a lease that has expired, and does not run again
				beat.Held[i].Phase = jobs.PhaseSent
			}
		}
	case s.n.toldOutdated.Load() && s.n.supervisorLevel() < core.OldestLevel:
		beat.Unfit = cmp.Or(beat.Unfit, supervisorReason)
	}
}
