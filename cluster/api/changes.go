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

// hideChanges hides the hashes of a job's project and changes from all who may not fetch them. With such a hash, a
// colleague or an operator could run a job of their own in those files, and a worker could download them.
func hideChanges(ctx context.Context, records rights.Records, j *entropy.Job) *entropy.Job {
	if j != nil && j.Spec.Batch != nil && ctx.Value(oldClientKey{}) != nil { // it would fetch nothing, and succeed
		j = withDeliveries(j, func(d *jobs.FileDelivery) {
			if d.Changes != nil && !d.Recovered {
				d.Problem = "this client cannot fetch its files; upgrade the client"
			}
		})
	}
	if j == nil || j.Spec.Project == nil && len(j.Edits)+len(j.Deliveries()) == 0 || rights.SeesFiles(ctx, records, core.PrincipalFrom(ctx), j) {
		return j
	}
	c := withDeliveries(j, func(d *jobs.FileDelivery) {
		if d.Changes != nil && j.Spec.Batch == nil { // a batch job's changes are as open as its artifacts
			d.Changes = &entropy.Tree{SHA256: redact.Hidden, Files: d.Changes.Files, Size: d.Changes.Size}
		}
	})
	hideProject(&c.Spec)
	if c.Submitted != nil {
		c.Submitted, c.Edits = new(*c.Submitted), slices.Clone(c.Edits)
		hideProject(c.Submitted)
		for i := range c.Edits {
			hideProject(&c.Edits[i].Change.Set)
		}
	}
	return c
}

// hideProject replaces a spec's project with a copy that lacks its hash.
func hideProject(spec *entropy.JobSpec) {
	if spec.Project != nil {
		spec.Project = new(*spec.Project)
		spec.Project.SHA256 = redact.Hidden
	}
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
