package actors

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/patch"
)

// applyMissedEdits gives spec the edits of an array that did not reach old, its member or a member's retry, because old had ended.
func (c *cloning) applyMissedEdits(ctx context.Context, old *entropy.Job, spec *entropy.JobSpec) error {
	edits, err := c.editsOf(ctx, old.OriginalArray())
	if m := old.Spec.Array; err == nil && m != nil && m.Of != old.OriginalArray() {
		var more []arrayChange
		more, err = c.editsOf(ctx, m.Of)
		edits = slices.Concat(edits, more)
		slices.SortStableFunc(edits, func(a, b arrayChange) int { return a.At.Compare(b.At) })
	}
	since := old.CreatedAt
	if n := len(old.Edits); n > 0 {
		since = old.Edits[n-1].At
	}
	for i := 0; err == nil && i < len(edits); i++ {
		e := &edits[i]
		missed := e.At.After(since) || e.At.Equal(since) && len(old.Edits) == 0
		// Another user's retry runs their code, which must not get the owner's variables. A newer array only reuses the ID.
		if missed && e.array.Principal == old.Principal && e.array.Number <= old.Number {
			*spec, err = e.Change.Apply(spec)
		}
	}
	return err
}

// arrayChange is one edit of an array's template.
type arrayChange struct {
	jobs.SpecEdit
	array *jobs.Array
}

// editsOf reads an array's edits from its events, oldest first.
func (c *cloning) editsOf(ctx context.Context, id entropy.JobID) ([]arrayChange, error) {
	edits, known := c.edits[id]
	if known || id == "" {
		return edits, nil
	}
	current, err := c.s.jobs.Array(ctx, id)
	if err != nil {
		return nil, err
	}
	var a jobs.Array
	f := entropy.EventFilter{Entity: core.Entity(jobs.KindArray, string(id))}
	for current != nil && current.Version > max(1, a.Version) {
		page, err := c.s.cfg.Journal.Events(ctx, f)
		if err != nil {
			return nil, err
		}
		if f.After = page.Next; len(page.Events) == 0 || a.Version == 0 && page.Events[0].Type != jobs.ArraySubmitted {
			break // its events were pruned
		}
		for _, e := range page.Events {
			before := a.Spec
			if err := a.Apply(e); err != nil {
				return nil, err
			}
			if e.Type != jobs.ArraySubmitted && e.Type != jobs.ArrayChanged {
				set, cleared := patch.Diff(&before, &a.Spec, new(entropy.JobSpec))
				edits = append(edits, arrayChange{jobs.SpecEdit{At: e.TS, Change: entropy.SpecChange{Set: set, Clear: cleared}}, current})
			}
		}
	}
	c.edits[id] = edits
	return edits, nil
}
