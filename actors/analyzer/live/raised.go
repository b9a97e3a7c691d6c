package live

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
)

// KeepRaised appends every later deviation to list as rules and subscribers receive it,
// whether or not it is withdrawn afterward.
func (o *Offline) KeepRaised(list *[]entropy.Deviation) { o.raised = list }

func (o *Offline) noteRaised(e *entropy.Event) {
	if o.raised == nil || e.Type != entropy.EntropyDeviation {
		return
	}
	d := entropy.Deviation{ID: e.ID, EntityID: e.EntityID, CorrelationID: e.CorrelationID}
	if json.Unmarshal(e.Attrs, &d.DeviationAttrs) == nil {
		*o.raised = append(*o.raised, d)
	}
}
