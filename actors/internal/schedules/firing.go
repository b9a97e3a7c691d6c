package schedules

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// cronPort connects the cron actor with the jobs.
type cronPort struct{ s *Service }

// FiringID implements cron.Jobs.
func (p cronPort) FiringID(s *schedules.Schedule, nominal time.Time) entropy.JobID {
	return operation.DerivedID("schedule", s.EntityName(), strconv.FormatUint(s.Born, 10), nominal.UTC().Format(time.RFC3339))
}

// Submit implements cron.Jobs.
func (p cronPort) Submit(ctx context.Context, s *schedules.Schedule, id entropy.JobID, nominal time.Time) error {
	ctx = core.WithPrincipal(ctx, core.Principal{Role: schedules.KindSchedule, Name: s.Name})
	_, refused := p.s.fire(ctx, s, id, &nominal)
	if refused == nil || !p.s.orphaned(s) {
		return refused
	}
	op := entropy.Operation{Reason: entropy.AsError(refused).Message}
	_, err := p.s.changeSchedule(ctx, s.EntityName(), "pause", op, func(old *schedules.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		if !unchanged(old, s) || !p.s.orphaned(old) {
			return nil, refused
		}
		return old.Set(schedules.SchedulePause, principal, op, now)
	})
	return cmp.Or(err, refused)
}

// fire submits a schedule's job, or requests its action, under an ID.
func (s *Service) fire(ctx context.Context, of *schedules.Schedule, id entropy.JobID, nominal *time.Time) (entropy.SubmitResult, error) {
	request, err := s.cfg.Gate.BeginFiring(of)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	if len(of.Action) == 0 {
		sub := of.Submission(id, nominal)
		if nominal == nil {
			sub.Spec.Env[schedules.EnvFiredBy] = core.PrincipalFrom(ctx).String()
		}
		results, err := s.cfg.Submit(ctx, request, []entropy.Submission{sub})
		if err != nil {
			return entropy.SubmitResult{}, err
		}
		return results[0], results[0].Err()
	}
	r, err := of.Request(entropy.ActionID(id), nominal)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	asked, err := s.cfg.Actions.RequestAction(ctx, r)
	return entropy.SubmitResult{ID: id, Created: err == nil && !asked.Duplicate}, err
}

// Stands implements cron.Jobs.
func (p cronPort) Stands(ctx context.Context, s *schedules.Schedule, id entropy.JobID) (exists, ended bool, err error) {
	if len(s.Action) == 0 {
		at, err := p.s.cfg.Jobs.Standings(ctx, []entropy.JobID{id})
		return at[id].State != "", at[id].State.Terminal(), err
	}
	a, err := p.s.cfg.Actions.Action(ctx, entropy.ActionID(id))
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return false, false, nil
	}
	return err == nil, err == nil && a.State.Terminal(), err
}

// unfinished returns a job or an action of a schedule that has not ended, or "". It searches by label, so it also finds
// retries, and the jobs of a deleted schedule with the same name and tenant.
func (p cronPort) unfinished(ctx context.Context, s *schedules.Schedule) (entropy.JobID, error) {
	if len(s.Action) > 0 {
		return p.unfinishedAction(ctx, core.Entity(schedules.KindSchedule, s.Name))
	}
	page, err := p.s.cfg.Jobs.Journal.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{schedules.LabelSchedule: s.Name}, Tenant: s.Tenant(),
		States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal), Limit: 1})
	if err != nil || len(page.Jobs) == 0 {
		return "", err
	}
	return page.Jobs[0].ID, nil
}

// unfinishedAction returns an action of a schedule that has not ended, or "". An action that fired automatically has
// the schedule as its principal. One that was fired manually has it as its correlation ID.
func (p cronPort) unfinishedAction(ctx context.Context, schedule string) (entropy.JobID, error) {
	f := entropy.ActionFilter{States: slices.DeleteFunc(slices.Clone(actions.ActionStates), actions.ActionState.Terminal)}
	for a, err := range pages.Actions(ctx, p.s.cfg.Actions.Actions, f) {
		if err != nil {
			return "", err
		}
		if a.Principal == schedule || a.CorrelationID == schedule {
			return entropy.JobID(a.ID), nil
		}
	}
	return "", nil
}
