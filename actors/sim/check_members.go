package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
)

// joined records that the control plane confirmed the ACK of a member of a multi-node job. That renews the member's
// lease from the time at which the ACK arrived.
func (k *checker) joined(by entropy.WorkerID, h entropy.Held, at time.Duration) {
	if m := k.Assignment(h.JobID, h.AssignmentID); m != nil {
		k.renewed(by, h, max(at, k.renewedAt[m])) // a heartbeat may have come since
	}
}

// pickedSeveral checks that no member of a multi-node job goes to a draining or quarantined worker.
func (k *checker) pickedSeveral(x *planner.Several) {
	for _, p := range x.Places {
		if m := k.Worker(p.Worker).Fold; m.Draining || m.Quarantined {
			k.w.fail(DrainKept, "%s takes no work and is given a member of %s", p.Worker, x.ID)
		}
	}
	if k.compete() {
		k.w.tally[SeveralCompete]++
	}
}

// compete reports whether more than one multi-node job is pending.
func (k *checker) compete() bool {
	waiting := 0
	for _, j := range k.Jobs() {
		if j.Submitted && j.Spec.Nodes != nil && j.Fold.State == entropy.Pending {
			waiting++
		}
	}
	return waiting > 1
}
