package actors

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/fleet"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Restrict adds, changes or lifts a restriction, which limits the jobs of one tenant that a worker receives; see
// [jobs.Worker.Restrict].
func (s *System) Restrict(ctx context.Context, id entropy.WorkerID, r entropy.Restriction, isNew bool) error {
	ref, ok := s.sessionOf(id)
	if !ok {
		return entropy.Errorf(entropy.CodeNotFound, "worker %s not found", id)
	}
	_, err := ref.Ask(ctx, &fleet.Restrict{Restriction: r, New: isNew}).Await(ctx)
	return err
}

// RefundFailure removes a failure from a job's count because its worker was at fault. It does not block.
func (s *System) RefundFailure(id entropy.JobID, a entropy.AssignmentID) {
	s.jobs.Tell(string(id), &job.Command{Cmd: jobs.RefundFailure{AssignmentID: a}})
}

// RestartStuck asks the worker of a stuck attempt to stop it; see [jobs.RestartStuck].
func (s *System) RestartStuck(ctx context.Context, id entropy.JobID, c jobs.RestartStuck) error {
	_, err := s.jobs.Command(ctx, id, &job.Command{Cmd: c})
	return err
}
