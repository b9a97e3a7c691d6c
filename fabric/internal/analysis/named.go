package analysis

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// adviseNamed corrects the advice for a named actor, which loses its state if canceled, until a retry brings it back.
func adviseNamed(x *entropy.Explanation, j *entropy.Job) {
	if j.Spec.Named == nil {
		return
	}
	if j.State == entropy.Running && j.Outdated() {
		x.Notes = append(slices.Clip(x.Notes), "it gets its kind's new definition after this turn; if the turn hangs, restart it: entropy retry "+string(j.ID))
	}
	for i := range x.Causes {
		switch c := &x.Causes[i]; c.Code {
		case jobs.HurdleCanceled, jobs.HurdleFailed:
			c.Fix = "entropy retry " + string(j.ID)
			x.Notes = append(slices.Clip(x.Notes), "a retry brings back its state; a message before that creates a new actor of this name, with a new state")
		case planner.ExcludedByAll:
			c.Fix, c.Text = "entropy workers", "every matching worker refused it or failed while running it"
		case jobs.HurdleStuck:
			c.Fix = "entropy retry " + string(j.ID)
		}
	}
}
