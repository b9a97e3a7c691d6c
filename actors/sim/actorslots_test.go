package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// Both planners give a worker's actor slot to a named actor, and to no other job. A stalled wake leaves it to another kind.
func TestPlannersAgreeOnActorSlots(t *testing.T) {
	for name, create := range map[string]func(time.Time) Planner{"reference": NewReference, "fabric": NewFabric} {
		now := time.Unix(1e9, 0)
		p := create(now)
		p.SetWorker(&jobs.Worker{ID: "w", State: jobs.WorkerAlive, Slots: 1, Labels: map[string]string{actorslots.Label: "1"}})
		var started []entropy.JobID
		for i, named := range []*jobs.ActorName{nil, nil, {Kind: "k", Name: "a"}, {Kind: "k", Name: "b"}} {
			p.Sync(&entropy.Job{ID: entropy.JobID(fmt.Sprint(i)), Version: 1, State: entropy.Pending, EligibleAt: &now, Spec: entropy.JobSpec{Named: named}}, now)
			for _, c := range p.Pick("w", 9, now) {
				started = append(started, c.ID)
			}
		}
		p.Sync(&entropy.Job{ID: "2", Version: 2, State: entropy.Running, Spec: entropy.JobSpec{Named: &jobs.ActorName{Kind: "k", Name: "a"}},
			Lease: &jobs.Lease{AssignmentID: "a", WorkerID: "w", GrantedAt: now}}, now)
		now = now.Add(actorslots.StallTime)
		p.Sync(&entropy.Job{ID: "4", Version: 1, State: entropy.Pending, EligibleAt: &now, Spec: entropy.JobSpec{Named: &jobs.ActorName{Kind: "other"}}}, now)
		p.Reserve(now)
		for _, c := range p.Pick("w", 9, now) {
			started = append(started, c.ID)
		}
		if !slices.Equal(started, []entropy.JobID{"0", "2", "4"}) {
			t.Errorf("the %s planner has started %v", name, started)
		}
	}
}
