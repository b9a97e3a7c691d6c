package schedules

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// cronPort connects the cron actor with the jobs.
type cronPort struct{ s *Service }

// FiringID implements cron.Jobs.
func (p cronPort) FiringID(s *entropy.Schedule, nominal time.Time) entropy.JobID {
	return operation.DerivedID("schedule", s.EntityName(), strconv.FormatUint(s.Born, 10), nominal.UTC().Format(time.RFC3339))
}

// Submit implements cron.Jobs.
func (p cronPort) Submit(ctx context.Context, s *entropy.Schedule, id entropy.JobID, nominal time.Time) error {
	_, err := p.s.fire(entropy.WithPrincipal(ctx, schedulePrincipal(s)), s, id, &nominal)
	return err
}

func schedulePrincipal(s *entropy.Schedule) entropy.Principal {
	return entropy.Principal{Role: entropy.KindSchedule, Name: s.Name}
}

// fire submits a schedule's job, or asks for its action, under an ID. The job belongs to the
// user who defined it, whoever fires it.
func (s *Service) fire(ctx context.Context, of *entropy.Schedule, id entropy.JobID, nominal *time.Time) (entropy.SubmitResult, error) {
	if len(of.Action) == 0 {
		sub, owner := of.Submission(id, nominal), schedulePrincipal(of)
		if nominal == nil {
			sub.Spec.Env[entropy.EnvFiredBy] = entropy.PrincipalFrom(ctx).String()
		}
		if user, ok := strings.CutPrefix(of.Author().Principal, string(entropy.RolePerson)+":"); ok {
			owner = entropy.Principal{Role: entropy.RolePerson, Name: user}
		}
		return s.cfg.Submit(entropy.WithPrincipal(ctx, owner), sub)
	}
	r, err := of.Request(entropy.ActionID(id), nominal)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	asked, err := s.cfg.Actions.RequestAction(ctx, r)
	return entropy.SubmitResult{ID: id, Created: err == nil && !asked.Duplicate}, err
}

// Stands implements cron.Jobs.
func (p cronPort) Stands(ctx context.Context, s *entropy.Schedule, id entropy.JobID) (exists, ended bool, err error) {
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

// unfinished returns a job or an action of a schedule that has not ended, or "". It finds jobs
// by their label, and so also retries and the jobs of a deleted schedule of the same name and tenant.
func (p cronPort) unfinished(ctx context.Context, s *entropy.Schedule) (entropy.JobID, error) {
	if len(s.Action) > 0 {
		return p.unfinishedAction(ctx, entropy.Entity(entropy.KindSchedule, s.Name))
	}
	page, err := p.s.cfg.Jobs.Journal.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{entropy.LabelSchedule: s.Name}, Tenant: s.Tenant(),
		States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal), Limit: 1})
	if err != nil || len(page.Jobs) == 0 {
		return "", err
	}
	return page.Jobs[0].ID, nil
}

// unfinishedAction returns an action of a schedule that has not ended, or "". The schedule is
// the principal of its timed actions, and the correlation ID of those that were fired by hand.
func (p cronPort) unfinishedAction(ctx context.Context, schedule string) (entropy.JobID, error) {
	f := entropy.ActionFilter{States: slices.DeleteFunc(slices.Clone(entropy.ActionStates), entropy.ActionState.Terminal)}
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
