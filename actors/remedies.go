package actors

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/fleet"
	"github.com/entropy-fabric/entropy/actors/job"
)

// Restrict adds, changes or lifts a restriction of a worker; see [entropy.Worker.Restrict].
func (s *System) Restrict(ctx context.Context, id entropy.WorkerID, r entropy.Restriction, isNew bool) error {
	ref, ok := s.known(id)
	if !ok {
		return entropy.Errorf(entropy.CodeNotFound, "worker %s not found", id)
	}
	_, err := ref.Ask(ctx, &fleet.Restrict{Restriction: r, New: isNew}).Await(ctx)
	return err
}

// RefundFailure takes back a failure that was its worker's fault. It does not wait.
func (s *System) RefundFailure(id entropy.JobID, a entropy.AssignmentID) {
	s.jobs.Tell(string(id), &job.Command{Cmd: entropy.RefundFailure{AssignmentID: a}})
}

// RestartStuck asks the worker of a stuck attempt to stop it; see [entropy.RestartStuck].
func (s *System) RestartStuck(ctx context.Context, id entropy.JobID, c entropy.RestartStuck) error {
	_, err := s.jobs.Command(ctx, id, &job.Command{Cmd: c})
	return err
}

// hideRestrictions removes the restrictions of other tenants for a caller who is within one.
func hideRestrictions(ctx context.Context, workers []entropy.WorkerInfo) []entropy.WorkerInfo {
	within := entropy.PrincipalFrom(ctx).Within()
	for i := 0; within != "" && i < len(workers); i++ {
		w := &workers[i]
		w.Restrictions = slices.DeleteFunc(slices.Clone(w.Restrictions), func(r entropy.Restriction) bool { return r.Tenant != within })
	}
	return workers
}

// firingKey marks the context in which a schedule submits its job.
type firingKey struct{}

// admissible returns why the control plane cannot honor a spec.
func (s *System) admissible(ctx context.Context, spec *entropy.JobSpec) error {
	if err := s.graceFits(spec); err != nil || spec.Notify == "" {
		return err
	}
	if ctx.Value(firingKey{}) != nil {
		return nil // a schedule keeps running when its target is removed; the notification then fails
	}
	if s.cfg.CheckNotify == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this control plane sends no notifications")
	}
	return s.cfg.CheckNotify(ctx, spec)
}
