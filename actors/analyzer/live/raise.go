package live

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
)

// markMuted returns an event of the peer comparison, marked as muted if it is a deviation that a mute covers.
func (b *book) markMuted(v entropy.Event) entropy.Event {
	var d entropy.DeviationAttrs
	if v.Type != entropy.EntropyDeviation || json.Unmarshal(v.Attrs, &d) != nil || !b.muted(v.EntityID, d.Step, d.At) {
		return v
	}
	d.Muted = true
	if attrs, err := json.Marshal(&d); err == nil {
		v.Attrs = attrs
	}
	return v
}
