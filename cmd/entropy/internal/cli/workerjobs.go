package cli

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// JobsOn returns the jobs that are assigned to a worker or running on it.
func JobsOn(ctx context.Context, service Client, id entropy.WorkerID) ([]*entropy.Job, error) {
	active, err := pages.Collect(pages.Jobs(ctx, service.Jobs, entropy.JobFilter{States: []entropy.State{entropy.Assigned, entropy.Running}}))
	return append([]*entropy.Job{}, slices.DeleteFunc(active, func(j *entropy.Job) bool { return !runsOn(j, id) })...), err
}

// runsOn reports whether a job's current attempt runs on the given worker. For a multi-node job, any of its nodes
// counts.
func runsOn(j *entropy.Job, id entropy.WorkerID) bool {
	a := j.LastAttempt() // the API does not send Job.Lease
	return a != nil && (a.WorkerID == id || slices.ContainsFunc(a.Members, func(m jobs.JobMember) bool { return m.WorkerID == id }))
}
