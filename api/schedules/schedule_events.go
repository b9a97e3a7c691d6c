package schedules

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// KindSchedule is the entity kind of a [Schedule].
const KindSchedule = "schedule"

// The types of a schedule's events.
const (
	ScheduleCreated = "schedule.created"
	ScheduleUpdated = "schedule.updated"
	SchedulePaused  = "schedule.paused"
	ScheduleResumed = "schedule.resumed"
	ScheduleFired   = "schedule.fired"
	ScheduleSkipped = "schedule.skipped"
	ScheduleRewound = "schedule.rewound" // the clock was set back from far ahead, and Mark was moved back with it
	ScheduleDeleted = "schedule.deleted"
)

// ScheduleSchema is the current schema version of schedule events.
const ScheduleSchema = 1

// scheduleAttrs is the payload of schedule events.
type scheduleAttrs struct {
	Spec      *ScheduleSpec `json:"spec,omitempty"`
	Nominal   *time.Time    `json:"nominal,omitempty"` // fired: absent for a manual firing
	Job       core.JobID    `json:"job,omitempty"`
	Missed    *Missed       `json:"missed,omitempty"`
	Mark      *time.Time    `json:"mark,omitempty"`        // the new high-water mark; absent if unchanged
	Replaced  bool          `json:"replaced,omitempty"`    // updated: the job or action changed
	TakenOver bool          `json:"taken_over,omitempty"`  // updated: Principal becomes the author
	Qualified string        `json:"entity_name,omitempty"` // created: see Schedule.Qualified
	Message   string        `json:"message,omitempty"`
	Principal string        `json:"principal,omitempty"`
	Operation string        `json:"operation_id,omitempty"`
}

// Create returns the events that create a schedule; old is the previous schedule with this name, or nil. It returns no
// events if an identical schedule exists, and CodeConflict if a different one does.
func (s *ScheduleSpec) Create(old *Schedule, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	return s.CreateAs(s.Name, old, principal, op, now)
}

// CreateAs is like Create, but records the events under the given entity name; see [Schedule.EntityName].
func (s *ScheduleSpec) CreateAs(entityName string, old *Schedule, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	if old != nil && !old.Deleted {
		if same(s.timeless(), old.timeless()) {
			return nil, nil
		}
		return nil, core.Errorf(core.CodeConflict, "schedule %s already exists", s.Name).
			WithHint("choose another name, or change it with: entropy schedule update %s --cron CRON", s.Name)
	}
	mark := plain.Stored(now)
	a := scheduleAttrs{Spec: s, Mark: &mark, Principal: principal, Operation: op.ID}
	if entityName != s.Name {
		a.Qualified = entityName
	}
	return scheduleEvent(ScheduleCreated, now, a)
}

// timeless returns the spec without the modification times of its project and its Git commit.
func (s *ScheduleSpec) timeless() *ScheduleSpec {
	c := *s
	if c.Job.Git = ""; c.Job.Project != nil {
		c.Job.Project = new(*c.Job.Project)
		c.Job.Project.Times, c.Job.Project.Git = "", ""
	}
	return &c
}

// same reports whether two specs have the same JSON encoding.
func same(a, b *ScheduleSpec) bool {
	x, err1 := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err1 == nil && err2 == nil && bytes.Equal(x, y)
}

// Set returns the events that apply mode, or none if the schedule is already in that mode.
func (s *Schedule) Set(mode ScheduleMode, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	a := scheduleAttrs{Message: plain.Cut(op.Reason), Principal: principal, Operation: op.ID}
	switch {
	case mode == SchedulePause && s.Paused, mode == ScheduleResume && !s.Paused:
		return nil, nil
	case mode == SchedulePause:
		return scheduleEvent(SchedulePaused, now, a)
	case mode == ScheduleDelete:
		return scheduleEvent(ScheduleDeleted, now, a)
	case mode == ScheduleResume:
		if mark := plain.Stored(now); mark.After(s.Mark) {
			a.Mark = &mark
		}
		return scheduleEvent(ScheduleResumed, now, a)
	}
	return nil, core.Errorf(core.CodeInvalid, "unknown schedule mode %q", plain.Cut(string(mode))).WithHint("use pause, resume or delete")
}

// TakeOver returns the events that make a principal the schedule's author.
func (s *Schedule) TakeOver(principal string, now time.Time) ([]core.Event, error) {
	return scheduleEvent(ScheduleUpdated, now, scheduleAttrs{Spec: &s.ScheduleSpec, TakenOver: true, Principal: principal})
}

// Fire returns the event that records the firing for a nominal time.
func (s *Schedule) Fire(nominal time.Time, job core.JobID, now time.Time) ([]core.Event, error) {
	return scheduleEvent(ScheduleFired, now, scheduleAttrs{Nominal: &nominal, Mark: &nominal, Job: job})
}

// FireByHand returns the event that records a manual firing.
func (s *Schedule) FireByHand(job core.JobID, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	return scheduleEvent(ScheduleFired, now, scheduleAttrs{Job: job, Message: plain.Cut(op.Reason), Principal: principal, Operation: op.ID})
}

// Skip returns the event that records skipped nominal times and the reason.
func (s *Schedule) Skip(m Missed, why string, now time.Time) ([]core.Event, error) {
	return scheduleEvent(ScheduleSkipped, now, scheduleAttrs{Missed: &m, Mark: &m.Last, Message: plain.Cut(why)})
}

// Rewind returns the event that moves Mark back to now, after the correction of a clock that was far ahead. Times that
// already fired do not fire again, because their job IDs are taken.
func (s *Schedule) Rewind(now time.Time) ([]core.Event, error) {
	mark := plain.Stored(now)
	return scheduleEvent(ScheduleRewound, now, scheduleAttrs{Mark: &mark,
		Message: "the clock is " + s.Mark.Sub(mark).Round(time.Second).String() + " behind the last nominal time"})
}

func scheduleEvent(typ string, now time.Time, a scheduleAttrs) ([]core.Event, error) {
	attrs, err := json.Marshal(&a)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", typ, err)
	}
	return []core.Event{{ID: core.NewID(), TS: plain.Stored(now), Type: typ, IdempotencyKey: a.Operation,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: ScheduleSchema}}, nil
}

// Next returns a copy of s with events applied. The receiver may be nil for a new schedule.
func (s *Schedule) Next(events []core.Event) (*Schedule, error) {
	return plain.Applied(s, events...)
}

// Entity implements [core.Document].
func (s *Schedule) Entity() (id string, version uint64) {
	return core.Entity(KindSchedule, s.EntityName()), s.Version
}

// Apply applies e to s. On error, s is unchanged.
func (s *Schedule) Apply(e core.Event) error {
	var a scheduleAttrs
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	n := *s
	if alive := n.Version > 0 && !n.Deleted; alive == (e.Type == ScheduleCreated) {
		return fmt.Errorf("schedule %s: event %s at version %d does not follow", s.Name, e.Type, s.Version)
	}
	n.Version++
	switch e.Type {
	case ScheduleCreated:
		if a.Spec == nil {
			return fmt.Errorf("schedule: %s has no spec", e.Type)
		}
		n = Schedule{ScheduleSpec: *a.Spec, Version: n.Version, Born: n.Version, CreatedAt: e.TS, Principal: a.Principal, Qualified: a.Qualified}
	case ScheduleUpdated:
		if a.Spec == nil {
			return fmt.Errorf("schedule: %s has no spec", e.Type)
		}
		n.ScheduleSpec = *a.Spec
		if a.TakenOver || a.Replaced && a.Principal != n.Author().Principal {
			n.Replaced = &ScheduleAuthor{Principal: a.Principal, Version: n.Version, At: e.TS}
		}
	case SchedulePaused:
		n.Paused, n.Reason = true, a.Message
	case ScheduleResumed:
		n.Paused, n.Reason = false, ""
	case ScheduleFired:
		n.Fired++
		n.LastJob = a.Job
		if a.Nominal != nil {
			n.LastFired = a.Nominal
		}
	case ScheduleSkipped:
		if a.Missed == nil {
			return fmt.Errorf("schedule: %s does not say what", e.Type)
		}
		n.Skipped += int64(a.Missed.Count)
	case ScheduleRewound:
	case ScheduleDeleted:
		n.Deleted, n.Reason = true, a.Message
		n.Job, n.Array, n.Action = jobs.JobSpec{}, nil, nil // no longer needed, and may be large
	default:
		return fmt.Errorf("schedule: there is no event %s", e.Type)
	}
	if a.Mark != nil {
		n.Mark = *a.Mark
	}
	*s = n
	return nil
}
