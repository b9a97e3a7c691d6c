package api

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// hideChanges hides the hashes of a job's changes from all who may not fetch them. With such a hash, an operator
// could submit the changes as a project, and a worker could download them.
func hideChanges(ctx context.Context, records rights.Records, j *entropy.Job) *entropy.Job {
	who := core.PrincipalFrom(ctx)
	if j != nil && j.Spec.Batch != nil && ctx.Value(oldClientKey{}) != nil { // it would fetch nothing, and succeed
		return withDeliveries(j, func(d *jobs.FileDelivery) {
			if d.Changes != nil && !d.Recovered {
				d.Problem = "this client cannot fetch its files; upgrade the client"
			}
		})
	}
	if j == nil || redact.SeesAll(who) || rights.SharedWith(who, j) || j.Spec.Batch != nil || len(j.Deliveries()) == 0 {
		return j
	}
	if own, _ := rights.Owns(ctx, records, who, j); own {
		return j
	}
	return withDeliveries(j, func(d *jobs.FileDelivery) {
		if d.Changes != nil {
			d.Changes = &entropy.Tree{SHA256: redact.Hidden, Files: d.Changes.Files, Size: d.Changes.Size}
		}
	})
}

// oldClientKey marks the context of a request from a client that states no level.
type oldClientKey struct{}

// withDeliveries returns a copy of a job with changed deliveries.
func withDeliveries(j *entropy.Job, change func(*jobs.FileDelivery)) *entropy.Job {
	j = j.Clone()
	for i := range j.Attempts {
		t := &j.Attempts[i]
		t.Deliveries = slices.Clone(t.Deliveries)
		for k := range t.Deliveries {
			change(&t.Deliveries[k])
		}
	}
	return j
}
