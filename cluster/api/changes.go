package api

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// hideChanges hides the hashes of a job's changes from all who may not fetch them. With such a hash, an operator
// could submit the changes as a project, and a worker could download them.
func hideChanges(ctx context.Context, records rights.Records, j *entropy.Job) *entropy.Job {
	who := core.PrincipalFrom(ctx)
	if j == nil || redact.SeesAll(who) || rights.SharedWith(who, j) || j.Spec.Batch != nil || len(j.Deliveries()) == 0 {
		return j
	}
	if own, _ := rights.Owns(ctx, records, who, j); own {
		return j
	}
	j = j.Clone()
	for i := range j.Attempts {
		t := &j.Attempts[i]
		t.Deliveries = slices.Clone(t.Deliveries)
		for k, d := range t.Deliveries {
			if d.Changes != nil {
				t.Deliveries[k].Changes = &entropy.Tree{SHA256: redact.Hidden, Files: d.Changes.Files, Size: d.Changes.Size}
			}
		}
	}
	return j
}
