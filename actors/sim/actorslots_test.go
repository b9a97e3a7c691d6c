package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// Both planners give a worker's actor slot to a runner, and to no other job. A kind gets only its share.
func TestPlannersAgreeOnActorSlots(t *testing.T) {
	for name, create := range map[string]func(time.Time) Planner{"reference": NewReference, "fabric": NewFabric} {
		now := time.Unix(1e9, 0)
		p := create(now)
		p.SetWorker(&jobs.Worker{ID: "w", State: jobs.WorkerAlive, Slots: 1, Labels: map[string]string{actorslots.Label: "2"}})
		var started []int
		for i, kind := range []string{"", "", "k/", "k/", "other/", "third/"} {
			id := fmt.Sprint(i)
			if kind != "" {
				id = runnerid.New(id)
			}
			p.Sync(&entropy.Job{ID: entropy.JobID(id), Version: 1, State: entropy.Pending, EligibleAt: &now, Spec: entropy.JobSpec{Name: kind}}, now)
			if len(p.Pick("w", 9, now)) > 0 {
				started = append(started, i)
			}
		}
		if !slices.Equal(started, []int{0, 2, 4}) {
			t.Errorf("the %s planner has started %v", name, started)
		}
	}
}
