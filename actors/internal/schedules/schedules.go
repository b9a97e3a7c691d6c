// Package schedules creates, changes and lists schedules. It spawns the actor of package cron, and submits
// the job or requests the action of each firing.
package schedules

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/clock"
	"github.com/entropy-fabric/entropy/actors/cron"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Actions requests and reads the actions of schedules.
type Actions interface {
	RequestAction(ctx context.Context, r entropy.ActionRequest) (entropy.ActionResult, error)
	Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error)
	Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error)
}

// Config configures a [Service].
type Config struct {
	Jobs       *jobdir.Directory
	Actions    Actions
	Operations *operation.Log
	Clock      *clock.Clock
	Gate       *admission.Gate
	Submit     func(ctx context.Context, r *admission.Request, subs []entropy.Submission) ([]entropy.SubmitResult, error)
}

// Service implements the schedule methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct {
	cfg    Config
	cron   es.Ref
	naming sync.Mutex // held while a new schedule gets its entity name
	lapses lapses
}

// Manager extends [Service] with methods for use inside the control plane, which must not become part of the API of
// actors.System.
type Manager struct{ *Service }

// New returns a manager. Call Spawn once jobs can be submitted.
func New(cfg Config) Manager { return Manager{&Service{cfg: cfg}} }

// Spawn starts the cron actor.
func (s Manager) Spawn(host *es.System, journal cron.Journal, log *slog.Logger) (err error) {
	port := cronPort{s.Service}
	s.cron, err = host.Spawn("cron", func() es.Actor {
		return cron.New(cron.Config{Journal: journal, Jobs: port, Unfinished: port.unfinished, Lapsed: s.lapses.set,
			Now: s.cfg.Clock.Now, Settled: s.cfg.Clock.Settled, Logger: log})
	})
	return err
}

// ClockChanged makes the cron actor check which firings are due.
func (s Manager) ClockChanged() { s.cron.Tell(cron.Look{}) }

// Stop stops the cron actor.
func (s Manager) Stop(host *es.System) { host.Stop(s.cron) }

// changeSchedule asks the cron actor to change the schedule that the journal stores under name. Repeating an operation
// changes nothing.
func (s *Service) changeSchedule(ctx context.Context, name, verb string, op entropy.Operation,
	decide func(old *schedules.Schedule, principal string, now time.Time) ([]entropy.Event, error)) (entropy.ScheduleInfo, error) {
	record, done, err := s.cfg.Operations.Lookup(ctx, op, verb, core.Entity(schedules.KindSchedule, name))
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	current := func() (entropy.ScheduleInfo, error) {
		now, err := s.schedule(ctx, name)
		if err != nil {
			return entropy.ScheduleInfo{}, err
		}
		return now.Info(s.cfg.Clock.Now(), 1), nil
	}
	if done {
		return current()
	}
	principal := core.PrincipalFrom(ctx).String()
	v, err := s.cron.Ask(ctx, &cron.Change{Name: name, Operation: record, Decide: func(old *schedules.Schedule, now time.Time) ([]entropy.Event, error) {
		return decide(old, principal, now)
	}}).Await(ctx)
	if err != nil {
		if s.cfg.Operations.Repeated(ctx, record, err) == nil {
			return current()
		}
		return entropy.ScheduleInfo{}, err
	}
	return v.(*schedules.Schedule).Info(s.cfg.Clock.Now(), 1), nil
}

// CreateSchedule implements entropy.Service.
func (s *Service) CreateSchedule(ctx context.Context, spec entropy.ScheduleSpec, op entropy.Operation) (entropy.ScheduleInfo, error) {
	if err := spec.Validate(); err != nil {
		return entropy.ScheduleInfo{}, err
	}
	if err := s.cfg.Gate.AdmitSchedule(ctx, &spec); err != nil {
		return entropy.ScheduleInfo{}, err
	}
	s.naming.Lock()
	defer s.naming.Unlock()
	name, err := s.freeScheduleName(ctx, &spec)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	return s.changeSchedule(ctx, name, "create", op, func(old *schedules.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		return spec.CreateAs(name, old, principal, op, now)
	})
}

// UpdateSchedule implements entropy.Service.
func (s *Service) UpdateSchedule(ctx context.Context, change entropy.ScheduleSpec, op entropy.Operation) (entropy.ScheduleInfo, error) {
	found, _, err := s.findSchedule(ctx, change.Name)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	if change.HasWork() {
		work := entropy.ScheduleSpec{Name: found.Name, Cron: "@daily", Job: change.Job, Array: change.Array, Hold: change.Hold, Action: change.Action}
		if err := work.Validate(); err != nil {
			return entropy.ScheduleInfo{}, err
		}
		if err := s.cfg.Gate.AdmitSchedule(ctx, &change); err != nil {
			return entropy.ScheduleInfo{}, err
		}
	}
	return s.changeSchedule(ctx, found.EntityName(), "update", op, func(old *schedules.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		if !unchanged(old, found) {
			return nil, noSchedule(change.Name)
		}
		events, err := old.Update(change, principal, op, now)
		if err != nil || !change.HasWork() || !s.orphaned(old) {
			return events, err
		}
		return withTakeover(old, events, principal, now)
	})
}

// addRecent adds a schedule's newest jobs to its description.
func (s *Service) addRecent(ctx context.Context, info *entropy.ScheduleInfo) error {
	if info.LastJob == "" {
		return nil
	}
	if len(info.Action) > 0 {
		a, err := s.cfg.Actions.Action(ctx, entropy.ActionID(info.LastJob))
		if err == nil {
			info.Recent = append(info.Recent, schedules.ScheduledJob{ID: info.LastJob, State: entropy.State(a.State),
				Message: a.Message, CreatedAt: a.CreatedAt, FinishedAt: a.FinishedAt})
		}
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil
		}
		return err
	}
	if info.Array != nil {
		j, err := s.cfg.Jobs.Find(ctx, info.LastJob)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil
		}
		if err == nil {
			err = s.cfg.Jobs.Follow(ctx, j)
			info.AddRecent(j)
		}
		return err
	}
	page, err := s.cfg.Jobs.Journal.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{schedules.LabelSchedule: info.Name}, Tenant: info.Tenant(),
		Limit: schedules.RecentJobs, OmitEnv: true})
	for _, j := range page.Jobs {
		if !j.CreatedAt.Before(info.CreatedAt) { // older jobs belong to a deleted schedule of this name
			info.AddRecent(j)
		}
	}
	return err
}

// Schedules implements entropy.Service.
func (s *Service) Schedules(ctx context.Context) ([]entropy.ScheduleInfo, error) {
	all := []entropy.ScheduleInfo{}
	now := s.cfg.Clock.Now()
	err := s.cfg.Jobs.Journal.Documents(ctx, schedules.KindSchedule, func(d core.Document) error {
		if one := d.(*schedules.Schedule); !one.Deleted {
			all = append(all, one.Info(now, 1))
		}
		return nil
	})
	named := make(map[string]int, len(all))
	for i := range all {
		named[all[i].Name]++
	}
	for i := range all {
		if named[all[i].Name] > 1 && core.PrincipalFrom(ctx).Within() == "" {
			all[i].QualifiedName = qualifiedName(&all[i].ScheduleSpec)
		}
		err = cmp.Or(err, s.addRecent(ctx, &all[i]))
	}
	slices.SortStableFunc(all, func(a, b entropy.ScheduleInfo) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// Schedule implements entropy.Service.
func (s *Service) Schedule(ctx context.Context, name string, next int) (entropy.ScheduleInfo, error) {
	now, qualified, err := s.findSchedule(ctx, name)
	switch {
	case err != nil:
		return entropy.ScheduleInfo{}, err
	case now.Deleted:
		return entropy.ScheduleInfo{}, noSchedule(name)
	case next < 0 || next > schedules.MaxUpcoming:
		return entropy.ScheduleInfo{}, entropy.Errorf(entropy.CodeInvalid, "next is %d; it must be between 0 and %d", next, schedules.MaxUpcoming)
	}
	info := now.Info(s.cfg.Clock.Now(), next)
	info.QualifiedName = qualified
	return info, s.addRecent(ctx, &info)
}

// SetSchedule implements entropy.Service.
func (s *Service) SetSchedule(ctx context.Context, name string, mode entropy.ScheduleMode, op entropy.Operation) (entropy.ScheduleInfo, error) {
	found, _, err := s.findSchedule(ctx, name)
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	return s.changeSchedule(ctx, found.EntityName(), string(mode), op, func(old *schedules.Schedule, principal string, now time.Time) ([]entropy.Event, error) {
		if !unchanged(old, found) {
			return nil, noSchedule(name)
		}
		events, err := old.Set(mode, principal, op, now)
		if err != nil || mode != schedules.ScheduleResume || !s.orphaned(old) {
			return events, err
		}
		if err := admission.MayTakeOver(core.PrincipalFrom(ctx), old); err != nil {
			return nil, err
		}
		return withTakeover(old, events, principal, now)
	})
}

// orphaned reports whether a schedule's owner may no longer run it.
func (s *Service) orphaned(x *schedules.Schedule) bool {
	_, err := s.cfg.Gate.BeginFiring(x)
	return err != nil
}

// withTakeover appends the events that make principal the schedule's owner.
func withTakeover(old *schedules.Schedule, events []entropy.Event, principal string, now time.Time) ([]entropy.Event, error) {
	changed, err := old.Next(events)
	if err != nil {
		return nil, err
	}
	more, err := changed.TakeOver(principal, now)
	return append(events, more...), err
}

// FireSchedule implements entropy.Service. The job is submitted before the firing
// is recorded: a repeat of the operation finds it by its ID.
func (s *Service) FireSchedule(ctx context.Context, name string, op entropy.Operation) (entropy.SubmitResult, error) {
	now, err := s.Schedule(ctx, name, 0)
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	id := entropy.JobID(entropy.NewID())
	if op.ID != "" {
		if err := core.ValidateID("operation id", op.ID); err != nil {
			return entropy.SubmitResult{}, err
		}
		id = operation.DerivedID("fire", rights.Scope(core.PrincipalFrom(ctx)), now.EntityName(), strconv.FormatUint(now.Born, 10), op.ID)
	}
	result, err := s.fire(ctx, &now.Schedule, id, nil)
	if err != nil {
		return result, err
	}
	_, err = s.changeSchedule(ctx, now.EntityName(), "fire", op, func(old *schedules.Schedule, principal string, at time.Time) ([]entropy.Event, error) {
		if !unchanged(old, &now.Schedule) {
			return nil, noSchedule(name)
		}
		return old.FireByHand(id, principal, op, at)
	})
	return result, err
}
