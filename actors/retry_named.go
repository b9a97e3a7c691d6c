package actors

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/kinds"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// removed reports whether a job is a named actor that has ended.
func removed(j *entropy.Job) bool { return j.Spec.Named != nil && j.State.Terminal() }

// revive brings back a canceled named actor, and returns its new job.
func (s *System) revive(ctx context.Context, old *entropy.Job) (*entropy.Job, error) {
	id, err := s.turns.Revive(ctx, old, false)
	if err != nil {
		return nil, err
	}
	return s.jobs.Find(ctx, id)
}

// retryTurn ends an unfinished named actor's backoff, or restarts its turn. The Message of the result says which.
func (s *System) retryTurn(ctx context.Context, j *entropy.Job, op entropy.Operation) (_ *entropy.Job, err error) {
	var done string
	if j.State == entropy.Retrying && !j.Held {
		done = "its backoff has ended, so its turn runs again now"
		j, err = s.operate(ctx, &jobOperation{j.ID, op, "retry", jobs.Unhold{Operation: op.ID, Principal: core.PrincipalFrom(ctx).String()}})
	} else {
		done, err = s.turns.Restart(ctx, j)
	}
	if err != nil {
		return nil, err
	} else if done == "" {
		return nil, entropy.Errorf(entropy.CodeConflict, "the named actor %q has no turn that is running or has failed", j.Spec.Named).
			WithHint("see what it waits for with: entropy explain %d", j.Number)
	}
	j = new(*j)
	j.Message = done
	return j, nil
}

// checkNotReplacement refuses to retry an idle actor that has taken the name of a canceled one. It has no turn to restart,
// so the caller means the canceled one.
func (s *System) checkNotReplacement(ctx context.Context, j *entropy.Job) error {
	if j.Spec.Named == nil || j.Spec.RetryOf != "" || turnbox.Waiting(j) > 0 {
		return nil
	}
	old, err := s.kinds.Predecessor(ctx, j)
	if err == nil && old != nil && old.State == entropy.Canceled {
		return kinds.NameTaken(old, j)
	}
	return err
}

// checkLatest reports whether a retry by filter applies to a named actor's job. It does not if the job was brought back
// already. It fails if the actor has had another job since, because only the user can choose between two states.
func (s *System) checkLatest(ctx context.Context, j *entropy.Job) (bool, error) {
	later, err := s.kinds.Successors(ctx, j)
	if err == nil && later.Heir == nil && later.Newest != nil {
		err = kinds.NameTaken(j, later.Newest)
	}
	return later.Newest == nil && err == nil, err
}
