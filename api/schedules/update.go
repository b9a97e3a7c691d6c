package schedules

import (
	"cmp"
	"reflect"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ScheduleAuthor is the user who defined a schedule's job or action, and who can therefore
// read its environment variables.
type ScheduleAuthor struct {
	Principal string    `json:"principal"`
	Version   uint64    `json:"version"` // version of the event that made them the author
	At        time.Time `json:"at"`      // the time of that event
}

// Author returns the user who defined the current job or action.
func (s *Schedule) Author() ScheduleAuthor {
	if s.Replaced != nil {
		return *s.Replaced
	}
	return ScheduleAuthor{Principal: s.Principal, Version: s.Born, At: s.CreatedAt}
}

// HasWork reports whether s defines a job or an action, and not only times and policies.
func (s *ScheduleSpec) HasWork() bool {
	return len(s.Action) > 0 || s.Array != nil || s.Hold || !reflect.ValueOf(s.Job).IsZero()
}

// Update returns the events that apply change, as [ScheduleService.UpdateSchedule] describes.
// It returns no events if nothing changes.
func (s *Schedule) Update(change ScheduleSpec, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	spec := s.ScheduleSpec
	if change.HasWork() {
		spec.Job, spec.Array, spec.Hold, spec.Action = change.Job, change.Array, change.Hold, change.Action
	}
	a := scheduleAttrs{Spec: &spec, Replaced: !same(&spec, &s.ScheduleSpec), Message: plain.Cut(op.Reason), Principal: principal, Operation: op.ID}
	spec.Cron, spec.Zone = cmp.Or(change.Cron, spec.Cron), cmp.Or(change.Zone, spec.Zone)
	spec.CatchUp, spec.Overlap = cmp.Or(change.CatchUp, spec.CatchUp), cmp.Or(change.Overlap, spec.Overlap)
	if spec.CatchUp != CatchUpAll || change.CatchUpMax != 0 {
		spec.CatchUpMax = change.CatchUpMax
	}
	if (len(spec.Action) > 0) != (len(s.Action) > 0) || spec.Tenant() != s.Tenant() {
		return nil, core.Errorf(core.CodeInvalid, "schedule %s cannot move to another tenant, or change between a job and an action", s.Name).
			WithHint("create a new schedule, and remove this one with: entropy schedule delete %s", s.Name)
	}
	if err := spec.Validate(); err != nil || same(&spec, &s.ScheduleSpec) {
		return nil, err
	}
	// Past times of a new timetable were never due, so they must not be caught up.
	retimed := spec.Cron != s.Cron || cmp.Or(spec.Zone, "UTC") != cmp.Or(s.Zone, "UTC")
	if mark := plain.Stored(now); retimed && mark.After(s.Mark) {
		a.Mark = &mark
	}
	return scheduleEvent(ScheduleUpdated, now, a)
}

// Tenant returns the tenant of the schedule's jobs.
func (s *ScheduleSpec) Tenant() string { return (&jobs.Job{Spec: s.Job}).TenantName() }
