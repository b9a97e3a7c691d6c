package actors

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/actors/clock"
	"github.com/entropy-fabric/entropy/actors/cron"
)

// newClock returns the clock by which jobs and schedules are decided (H-12).
func newClock(ctx context.Context, cfg *Config) (*clock.Clock, error) {
	var newest time.Time
	if at := cfg.Journal.Position(); at.Seq > 0 {
		at.Seq--
		page, err := cfg.Journal.Events(ctx, entropy.EventFilter{After: at, Limit: 1})
		if err != nil {
			return nil, fmt.Errorf("read the newest event: %w", err)
		}
		if len(page.Events) > 0 {
			newest = page.Events[0].TS
		}
	}
	c := clock.New(cfg.Now(), newest)
	if why := c.Alarm(); why != "" {
		cfg.Logger.Warn("the system clock is not trusted yet", "why", why)
	}
	return c, nil
}

// watchClock compares the steady time with the wall clock, and tells those who
// wait for a time of day when it was set.
func (s *System) watchClock() {
	settled := s.clock.Settled()
	if s.clock.Observe(s.cfg.Now()) {
		s.waker.Tell(reloadWakes{})
		s.cron.Tell(cron.Look{})
		s.turns.Tell(action.Look{})
	}
	switch now := s.clock.Settled(); {
	case settled && !now:
		s.cfg.Logger.Warn("the system clock is no longer trusted", "why", s.clock.Alarm())
	case now && !settled:
		s.cfg.Logger.Info("the wall clock has settled", "now", s.clock.Now())
	}
}

// cronPort connects the cron actor with the jobs.
type cronPort struct{ s *System }

var _ cron.Jobs = cronPort{}

// FiringID implements cron.Jobs.
func (p cronPort) FiringID(s *entropy.Schedule, nominal time.Time) entropy.JobID {
	return derivedID("schedule", s.EntityName(), strconv.FormatUint(s.Born, 10), nominal.UTC().Format(time.RFC3339))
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
func (s *System) fire(ctx context.Context, of *entropy.Schedule, id entropy.JobID, nominal *time.Time) (entropy.SubmitResult, error) {
	if len(of.Action) == 0 {
		sub, owner := of.Submission(id, nominal), schedulePrincipal(of)
		if nominal == nil {
			sub.Spec.Env[entropy.EnvFiredBy] = entropy.PrincipalFrom(ctx).String()
		}
		if user, ok := strings.CutPrefix(of.Author().Principal, string(entropy.RolePerson)+":"); ok {
			owner = entropy.Principal{Role: entropy.RolePerson, Name: user}
		}
		return s.submitOne(entropy.WithPrincipal(context.WithValue(ctx, firingKey{}, true), owner), sub)
	}
	r, err := of.Request(entropy.ActionID(id), nominal)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	asked, err := s.RequestAction(ctx, r)
	return entropy.SubmitResult{ID: id, Created: err == nil && !asked.Duplicate}, err
}

// Stands implements cron.Jobs.
func (p cronPort) Stands(ctx context.Context, s *entropy.Schedule, id entropy.JobID) (there, ended bool, err error) {
	if len(s.Action) == 0 {
		at, err := p.s.standings(ctx, []entropy.JobID{id})
		return at[id].State != "", at[id].State.Terminal(), err
	}
	a, err := p.s.action(ctx, entropy.ActionID(id))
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
	page, err := p.s.cfg.Journal.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{entropy.LabelSchedule: s.Name}, Tenant: s.Tenant(),
		States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal), Limit: 1})
	if err != nil || len(page.Jobs) == 0 {
		return "", err
	}
	return page.Jobs[0].ID, nil
}

// unfinishedAction returns an action of a schedule that has not ended, or "". The schedule is
// the principal of its timed actions, and the correlation ID of those that were fired by hand.
func (p cronPort) unfinishedAction(ctx context.Context, schedule string) (entropy.JobID, error) {
	f := entropy.ActionFilter{States: slices.DeleteFunc(slices.Clone(entropy.ActionStates), entropy.ActionState.Terminal), Limit: entropy.MaxBatch}
	for {
		page, err := p.s.Actions(ctx, f)
		for _, a := range page.Actions {
			if a.Principal == schedule || a.CorrelationID == schedule {
				return entropy.JobID(a.ID), nil
			}
		}
		if f.Cursor = page.Next; err != nil || f.Cursor == "" {
			return "", err
		}
	}
}

func (s *System) submitOne(ctx context.Context, sub entropy.Submission) (entropy.SubmitResult, error) {
	results, err := s.Submit(ctx, []entropy.Submission{sub})
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	if results[0].Error != nil {
		return entropy.SubmitResult{}, results[0].Error
	}
	return results[0], nil
}

// changeSchedule has the cron actor change the schedule of an entity name, once per operation.
func (s *System) changeSchedule(ctx context.Context, name, verb string, op entropy.Operation,
	decide func(old *entropy.Schedule, principal string, now time.Time) ([]entropy.Event, error)) (entropy.ScheduleInfo, error) {
	record, done, err := s.operation(ctx, op, verb, entropy.Entity(entropy.KindSchedule, name))
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	asItIs := func() (entropy.ScheduleInfo, error) {
		now, err := s.schedule(ctx, name)
		if err != nil {
			return entropy.ScheduleInfo{}, err
		}
		return now.Info(s.clock.Now(), 1), nil
	}
	if done {
		return asItIs()
	}
	principal := entropy.PrincipalFrom(ctx).String()
	v, err := s.cron.Ask(ctx, &cron.Change{Name: name, Operation: record, Decide: func(old *entropy.Schedule, now time.Time) ([]entropy.Event, error) {
		return decide(old, principal, now)
	}}).Await(ctx)
	if err != nil {
		if s.repeated(ctx, record, err) == nil {
			return asItIs()
		}
		return entropy.ScheduleInfo{}, err
	}
	return v.(*entropy.Schedule).Info(s.clock.Now(), 1), nil
}

// CreateSchedule implements entropy.Service.
func (s *System) CreateSchedule(ctx context.Context, spec entropy.ScheduleSpec, op entropy.Operation) (entropy.ScheduleInfo, error) {
	if err := spec.Validate(); err != nil {
		return entropy.ScheduleInfo{}, err
	}
	if err := s.canFollow(ctx, &spec.Job); err != nil {
		return entropy.ScheduleInfo{}, err
	}
	s.naming.Lock()
	defer s.naming.Unlock()
	name, err := s.freeScheduleName(ctx, &spec)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	return s.changeSchedule(ctx, name, "create", op, func(old *entropy.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		return spec.CreateAs(name, old, principal, op, now)
	})
}

// UpdateSchedule implements entropy.ScheduleUpdater.
func (s *System) UpdateSchedule(ctx context.Context, change entropy.ScheduleSpec, op entropy.Operation) (entropy.ScheduleInfo, error) {
	found, _, err := s.findSchedule(ctx, change.Name)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	if change.HasWork() {
		work := entropy.ScheduleSpec{Name: found.Name, Cron: "@daily", Job: change.Job, Array: change.Array, Hold: change.Hold, Action: change.Action}
		if err := work.Validate(); err != nil {
			return entropy.ScheduleInfo{}, err
		}
		if err := s.canFollow(ctx, &change.Job); err != nil {
			return entropy.ScheduleInfo{}, err
		}
	}
	return s.changeSchedule(ctx, found.EntityName(), "update", op, func(old *entropy.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		if !unchanged(old, found) {
			return nil, noSchedule(change.Name)
		}
		return old.Update(change, principal, op, now)
	})
}

// canFollow refuses a schedule whose every job would be refused: for a missing input, for a grace
// that no lease has room for, or because what it waits for does not exist or can no longer succeed.
func (s *System) canFollow(ctx context.Context, spec *entropy.JobSpec) error {
	if err := s.newContentCheck().check(ctx, spec); err != nil {
		return err
	}
	if err := s.admissible(ctx, spec); err != nil {
		return err
	}
	if err := s.specWithinLimits(ctx, spec, false); err != nil {
		return err
	}
	for _, d := range spec.After {
		up, err := s.seen(ctx, d.Job)
		if err != nil {
			return err
		}
		if d.NeedsSuccess() && up.State.Terminal() && up.State != entropy.Succeeded {
			return entropy.Errorf(entropy.CodeInvalid, "the scheduled jobs depend on the success of job %s, which has %s", d.Job, up.State)
		}
	}
	return nil
}

// recent adds the newest jobs of a schedule to what is shown of it.
func (s *System) recent(ctx context.Context, info *entropy.ScheduleInfo, n int) error {
	if info.LastJob == "" {
		return nil
	}
	if len(info.Action) > 0 {
		a, err := s.action(ctx, entropy.ActionID(info.LastJob))
		if err == nil {
			info.Recent = append(info.Recent, entropy.ScheduledJob{ID: info.LastJob, State: entropy.State(a.State), Message: a.Message, CreatedAt: a.CreatedAt, FinishedAt: a.FinishedAt})
		}
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil
		}
		return err
	}
	if n == 1 || info.Array != nil {
		j, err := s.seen(ctx, info.LastJob)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil
		}
		if err == nil {
			info.AddRecent(j)
		}
		return err
	}
	page, err := s.cfg.Journal.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{entropy.LabelSchedule: info.Name}, Tenant: info.Tenant(), Limit: n})
	for _, j := range page.Jobs {
		if !j.CreatedAt.Before(info.CreatedAt) { // else of a deleted schedule of this name
			info.AddRecent(j)
		}
	}
	return err
}

// Schedules implements entropy.Service.
func (s *System) Schedules(ctx context.Context) ([]entropy.ScheduleInfo, error) {
	all := []entropy.ScheduleInfo{}
	now := s.clock.Now()
	err := s.cfg.Journal.Documents(ctx, entropy.KindSchedule, func(d entropy.Document) error {
		if one := d.(*entropy.Schedule); !one.Deleted {
			all = append(all, one.Info(now, 1))
		}
		return nil
	})
	named := make(map[string]int, len(all))
	for i := range all {
		named[all[i].Name]++
	}
	for i := range all {
		if named[all[i].Name] > 1 && entropy.PrincipalFrom(ctx).Within() == "" {
			all[i].QualifiedName = qualifiedName(&all[i].ScheduleSpec)
		}
		err = cmp.Or(err, s.recent(ctx, &all[i], 1))
	}
	slices.SortStableFunc(all, func(a, b entropy.ScheduleInfo) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// Schedule implements entropy.Service.
func (s *System) Schedule(ctx context.Context, name string, next int) (entropy.ScheduleInfo, error) {
	now, qualified, err := s.findSchedule(ctx, name)
	switch {
	case err != nil:
		return entropy.ScheduleInfo{}, err
	case now.Deleted:
		return entropy.ScheduleInfo{}, noSchedule(name)
	case next < 0 || next > entropy.MaxUpcoming:
		return entropy.ScheduleInfo{}, entropy.Errorf(entropy.CodeInvalid, "next is %d; it must be between 0 and %d", next, entropy.MaxUpcoming)
	}
	info := now.Info(s.clock.Now(), next)
	info.QualifiedName = qualified
	return info, s.recent(ctx, &info, entropy.RecentJobs)
}

// SetSchedule implements entropy.Service.
func (s *System) SetSchedule(ctx context.Context, name string, mode entropy.ScheduleMode, op entropy.Operation) (entropy.ScheduleInfo, error) {
	found, _, err := s.findSchedule(ctx, name)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	return s.changeSchedule(ctx, found.EntityName(), string(mode), op, func(old *entropy.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		if !unchanged(old, found) {
			return nil, noSchedule(name)
		}
		return old.Set(mode, principal, op, now)
	})
}

// FireSchedule implements entropy.Service. The job is submitted before the firing
// is recorded: a repeat of the operation finds it by its ID.
func (s *System) FireSchedule(ctx context.Context, name string, op entropy.Operation) (entropy.SubmitResult, error) {
	now, err := s.Schedule(ctx, name, 0)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	id := entropy.JobID(entropy.NewID())
	if op.ID != "" {
		if err := entropy.ValidateID("operation id", op.ID); err != nil {
			return entropy.SubmitResult{}, err
		}
		id = derivedID("fire", entropy.PrincipalFrom(ctx).String(), now.EntityName(), strconv.FormatUint(now.Born, 10), op.ID)
	}
	result, err := s.fire(ctx, &now.Schedule, id, nil)
	if err != nil {
		return result, err
	}
	_, err = s.changeSchedule(ctx, now.EntityName(), "fire", op, func(old *entropy.Schedule, principal string, at time.Time) ([]entropy.Event, error) {
		if !unchanged(old, &now.Schedule) {
			return nil, noSchedule(name)
		}
		return old.FireByHand(id, principal, op, at)
	})
	return result, err
}
