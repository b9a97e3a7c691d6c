package analysis

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// adviseNamed corrects the advice for a named actor, which loses its state if canceled, until a retry brings it back.
func adviseNamed(x *entropy.Explanation, j *entropy.Job) {
	if j.Spec.Named == nil {
		return
	}
	for i := range x.Causes {
		if c := &x.Causes[i]; c.Code == jobs.HurdleCanceled || c.Code == jobs.HurdleFailed {
			c.Fix = "entropy retry " + string(j.ID)
			x.Notes = append(slices.Clip(x.Notes), "a retry brings back its state; a message before that creates a new actor of this name, with a new state")
		}
	}
}
