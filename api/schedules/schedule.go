package schedules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ScheduleSpec describes a job or action to run on a cron schedule.
type ScheduleSpec struct {
	Name string `json:"name"`           // unique within its tenant; see ValidateID
	Cron string `json:"cron"`           // five fields such as "0 3 * * 1-5", or a shortcut such as @daily; see ParseCron
	Zone string `json:"zone,omitempty"` // IANA time zone name; "" means UTC

	CatchUp    CatchUp `json:"catch_up,omitempty"`     // none, last or all; "" means none
	CatchUpMax int     `json:"catch_up_max,omitempty"` // with CatchUpAll: how many missed times to run; 0 means 10, at most 1000
	Overlap    Overlap `json:"overlap,omitempty"`      // allow or skip; "" means allow

	Job   jobs.JobSpec    `json:"job,omitzero"`
	Array *jobs.ArraySpec `json:"array,omitempty"` // if set, each firing submits an array with Job as its template
	Hold  bool            `json:"hold,omitempty"`  // create each job on hold

	// Action is the envelope, without an ID, of an action to request instead of submitting a job.
	Action json.RawMessage `json:"action,omitempty"`
}

// CatchUp is the policy for scheduled times that were missed because the control plane was down, its disk was full, or
// its clock had just jumped.
type CatchUp string

// The catch-up policies.
const (
	CatchUpNone CatchUp = "none" // skip missed times, but fire the latest if it is at most Punctual old
	CatchUpLast CatchUp = "last" // fire only the latest missed time
	CatchUpAll  CatchUp = "all"  // fire the latest CatchUpMax missed times, oldest first
)

// Overlap is the policy for a firing that is due while one of the schedule's jobs is unfinished.
type Overlap string

// The overlap policies.
const (
	OverlapAllow Overlap = "allow" // submit the job anyway
	OverlapSkip  Overlap = "skip"  // skip the firing; a catch-up firing waits instead
)

// Limits and defaults of schedules.
const (
	MaxSchedules    = 1000
	MaxScheduleSize = 256 << 10 // bytes of a ScheduleSpec's JSON
	MaxCatchUp      = 1000
	DefaultCatchUp  = 10
	MaxUpcoming     = 1000 // upcoming times that one call can return

	// Punctual is how late a firing may be before it counts as missed.
	Punctual = 2 * time.Minute
)

// The label and environment variables that a schedule adds to its jobs.
const (
	LabelSchedule  = "schedule"             // the schedule's name
	EnvSchedule    = "ENTROPY_SCHEDULE"     // the schedule's name
	EnvScheduledAt = "ENTROPY_SCHEDULED_AT" // the nominal time, as RFC 3339 in UTC; unset for a manual firing
	EnvFiredBy     = "ENTROPY_FIRED_BY"     // the user behind a manual firing, such as person:alice
)

// Schedule submits a job at the times of a [Timetable]. It is a [core.Document]. Each job's ID is derived from the Name
// and Born fields and from the scheduled (nominal) time in UTC, so one scheduled time never creates two jobs.
type Schedule struct {
	ScheduleSpec
	Version   uint64    `json:"version"`
	Born      uint64    `json:"born"` // version of the creation event; distinguishes it from a deleted schedule with the same name
	CreatedAt time.Time `json:"created_at"`
	Principal string    `json:"principal,omitempty"` // who created it
	Paused    bool      `json:"paused,omitempty"`
	Deleted   bool      `json:"deleted,omitempty"`
	Reason    string    `json:"reason,omitempty"` // human-readable reason for the pause or deletion
	// Mark is the time up to which every scheduled run has been either fired or skipped.
	Mark      time.Time  `json:"mark"`
	LastFired *time.Time `json:"last_fired"`         // nominal time of the last firing, or nil
	LastJob   core.JobID `json:"last_job,omitempty"` // ID of the last job or action
	Fired     int64      `json:"fired"`              // number of firings, including manual ones
	Skipped   int64      `json:"skipped"`            // nominal times that were not fired
	// Replaced is set once a user other than Principal has replaced the job or the action.
	Replaced *ScheduleAuthor `json:"replaced,omitempty"`
	// Qualified is set if another tenant had the name first; see [Schedule.EntityName].
	Qualified string `json:"entity_name,omitempty"`
}

// EntityName returns the name under which the schedule's events are recorded: its own, or
// TENANT/NAME if another tenant had a schedule of that name when it was created.
func (s *Schedule) EntityName() string { return cmp.Or(s.Qualified, s.Name) }

// ValidateScheduleName reports whether s can refer to a schedule: NAME or TENANT/NAME.
func ValidateScheduleName(s string) error {
	tenant, name, qualified := strings.Cut(s, "/")
	if !qualified {
		return core.ValidateID("schedule name", s)
	}
	return cmp.Or(core.ValidateID("tenant", tenant), core.ValidateID("schedule name", name))
}

// ScheduleMode selects the operation that SetSchedule performs.
type ScheduleMode string

// The modes of a schedule.
const (
	SchedulePause  ScheduleMode = "pause"  // stop firing; times missed during the pause are not caught up
	ScheduleResume ScheduleMode = "resume" // resume firing from now on
	ScheduleDelete ScheduleMode = "delete" // delete the schedule but keep its jobs
)

// ScheduleInfo is a schedule with the times of its next runs.
type ScheduleInfo struct {
	Schedule
	// QualifiedName is TENANT/NAME if the caller can see several schedules of this name, and
	// must therefore use it to refer to this one.
	QualifiedName string `json:"qualified_name,omitempty"`

	Next []time.Time `json:"next"` // in UTC; none while it is paused
	// Recent lists the schedule's latest jobs, newest first. It has only the latest entry if the schedule submits arrays
	// or actions.
	Recent []ScheduledJob `json:"recent"`
}

// ScheduledJob summarizes a job that a schedule submitted.
type ScheduledJob struct {
	ID         core.JobID  `json:"id"`
	State      jobs.State  `json:"state"`
	Reason     jobs.Reason `json:"reason,omitempty"`
	Message    string      `json:"message,omitempty"`
	ExitCode   *int        `json:"exit_code,omitempty"`
	Signal     string      `json:"signal,omitempty"`
	CreatedAt  time.Time   `json:"created_at"`
	FinishedAt *time.Time  `json:"finished_at"`
}

// RecentJobs is the maximum length of ScheduleInfo.Recent.
const RecentJobs = 5

// AddRecent appends a summary of j to s.Recent.
func (s *ScheduleInfo) AddRecent(j *jobs.Job) {
	s.Recent = append(s.Recent, ScheduledJob{j.ID, j.State, j.Reason, j.Message, j.ExitCode, j.Signal, j.CreatedAt, j.FinishedAt})
}

// ScheduleService is the part of Service that manages schedules. A name refers to a schedule of the caller's tenant.
// Callers who can see all tenants must write TENANT/NAME if the name is ambiguous, or they get CodeConflict.
type ScheduleService interface {
	// CreateSchedule creates a schedule that fires from now on. It is idempotent for the same spec. It returns
	// CodeInvalid for a bad spec, CodeConflict if the tenant has a different schedule with this name, and CodeTooLarge
	// if MaxSchedules already exist.
	CreateSchedule(ctx context.Context, spec ScheduleSpec, op core.Operation) (ScheduleInfo, error)
	// Schedules lists every schedule by name, each with its next nominal time.
	Schedules(ctx context.Context) ([]ScheduleInfo, error)
	// Schedule returns a schedule with the requested number of upcoming times (at most MaxUpcoming), or CodeNotFound.
	Schedule(ctx context.Context, name string, next int) (ScheduleInfo, error)
	// SetSchedule pauses, resumes or deletes a schedule, or returns CodeNotFound. It is idempotent, except that a
	// repeated deletion returns CodeNotFound unless it has the same op.ID.
	SetSchedule(ctx context.Context, name string, mode ScheduleMode, op core.Operation) (ScheduleInfo, error)
	// FireSchedule runs the schedule's job or action now, even if it is paused, without affecting its regular times.
	// The job's ID is derived from op.ID. It returns CodeNotFound for an unknown schedule.
	FireSchedule(ctx context.Context, name string, op core.Operation) (jobs.SubmitResult, error)
	// UpdateSchedule changes the schedule change.Name, and keeps its history and its jobs.
	// Zero fields of change are left as they are. Job, Array and Hold are replaced together.
	// A new cron expression or time zone applies from now on.
	//
	// It returns CodeNotFound for an unknown schedule and CodeInvalid for an invalid change. Changing the tenant, or
	// switching between a job and an action, is invalid.
	UpdateSchedule(ctx context.Context, change ScheduleSpec, op core.Operation) (ScheduleInfo, error)
}

// Timetable parses the schedule's cron expression and time zone, or returns CodeInvalid.
func (s *ScheduleSpec) Timetable() (*Timetable, error) { return NewTimetable(s.Cron, s.Zone) }

// Validate reports everything that is wrong with s, in one [core.Error].
func (s *ScheduleSpec) Validate() error {
	var problems []error
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	add := func(err error) {
		if err != nil {
			problems = append(problems, err)
		}
	}
	add(core.ValidateID("schedule name", s.Name))
	_, err := s.Timetable()
	add(err)
	switch s.CatchUp {
	case "", CatchUpNone, CatchUpLast, CatchUpAll:
	default:
		bad("catch_up is %q; it must be none, last or all", plain.Cut(string(s.CatchUp)))
	}
	if s.CatchUpMax < 0 || s.CatchUpMax > MaxCatchUp {
		bad("catch_up_max is %d; it must be between 0 and %d", s.CatchUpMax, MaxCatchUp)
	} else if s.CatchUpMax > 0 && s.CatchUp != CatchUpAll {
		bad("catch_up_max requires catch_up all")
	}
	if s.Overlap != "" && s.Overlap != OverlapAllow && s.Overlap != OverlapSkip {
		bad("overlap is %q; it must be allow or skip", plain.Cut(string(s.Overlap)))
	}
	if len(s.Action) > 0 {
		s.validateAction(bad)
	} else if s.validateJob(bad); len(problems) == 0 {
		add(s.validateFiring())
	}
	if len(problems) == 0 {
		return nil
	}
	return core.Errorf(core.CodeInvalid, "schedule: %s", strings.ReplaceAll(errors.Join(problems...).Error(), "\n", "; "))
}

func (s *ScheduleSpec) validateJob(bad plain.Report) {
	if s.Job.NotBefore != nil || s.Job.NotAfter != nil {
		bad("job.not_before and job.not_after cannot be used in a schedule")
	}
	if s.Job.RetryOf != "" || s.Job.Array != nil {
		bad("job.retry_of and job.array are set by the control plane")
	}
	if name := missingCommand(&s.Job); name != "" && s.Array == nil {
		bad("job.command %q is a relative path, but the job starts in a new directory without that file; "+
			"send it as an input, use its full path on the worker, or set cwd", plain.Cut(name))
	}
	if _, taken := s.Job.Labels[LabelSchedule]; taken {
		bad("the label %s is set by the schedule", LabelSchedule)
	}
	for _, k := range []string{EnvSchedule, EnvScheduledAt, EnvFiredBy} {
		if _, taken := s.Job.Env[k]; taken {
			bad("the environment variable %s is set by the schedule", k)
		}
	}
	if b, err := json.Marshal(s); err != nil {
		bad("it is not valid JSON: %v", err)
	} else if len(b) > MaxScheduleSize {
		bad("it has %d bytes, at most %d are allowed; send large data with --input", len(b), MaxScheduleSize)
	}
}

// validateFiring builds and validates the submission of a sample firing.
func (s *ScheduleSpec) validateFiring() error {
	when := time.Unix(0, 0).UTC()
	sub := (&Schedule{ScheduleSpec: *s}).Submission(core.JobID(core.NewID()), &when)
	if err := sub.Spec.Validate(); err != nil {
		return err
	}
	if sub.Array == nil {
		return nil
	}
	_, err := jobs.NewGroup([]jobs.Submission{sub}, "", when)
	return err
}

// Submission returns the submission for a firing, with the ID that the caller derived for it. The argument nominal is
// nil for a manual firing.
func (s *Schedule) Submission(id core.JobID, nominal *time.Time) jobs.Submission {
	sub := jobs.Submission{ID: id, Spec: s.Job, Array: s.Array, Hold: s.Hold}
	sub.Spec.Labels, sub.Spec.Env = maps.Clone(s.Job.Labels), maps.Clone(s.Job.Env)
	if sub.Spec.Labels == nil {
		sub.Spec.Labels = make(map[string]string, 1)
	}
	if sub.Spec.Env == nil {
		sub.Spec.Env = make(map[string]string, 2)
	}
	sub.Spec.Labels[LabelSchedule], sub.Spec.Env[EnvSchedule] = s.Name, s.Name
	if nominal != nil {
		sub.Spec.Env[EnvScheduledAt] = nominal.UTC().Format(time.RFC3339)
	}
	return sub
}

// Info returns the schedule with its next n nominal times that are later than both now and s.Mark.
func (s *Schedule) Info(now time.Time, n int) ScheduleInfo {
	info := ScheduleInfo{Schedule: *s, Next: []time.Time{}, Recent: []ScheduledJob{}}
	t, err := s.Timetable()
	if err != nil || s.Paused || s.Deleted {
		return info // an error means that the zone is no longer in the time zone database
	}
	if s.Mark.After(now) {
		now = s.Mark
	}
	info.Next = t.Upcoming(now, min(n, MaxUpcoming))
	return info
}

// Missed describes consecutive scheduled runs that were skipped. Count is capped at 10,000.
type Missed struct {
	Count int       `json:"count"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

// Due returns the nominal times in (s.Mark, now] that should fire, oldest first, and the earlier ones that were missed.
// A paused or deleted schedule has none.
func (s *Schedule) Due(t *Timetable, now time.Time) (fire []time.Time, missed Missed) {
	if s.Paused || s.Deleted {
		return nil, missed
	}
	n := 1
	if s.CatchUp == CatchUpAll {
		n = cmp.Or(s.CatchUpMax, DefaultCatchUp)
	}
	fire = t.newest(s.Mark, now, n)
	if len(fire) == 0 {
		return nil, missed
	}
	if newest := fire[len(fire)-1]; cmp.Or(s.CatchUp, CatchUpNone) == CatchUpNone && now.Sub(newest) > Punctual {
		missed.Count, missed.First = t.countBetween(s.Mark, newest.Add(1))
		missed.Last = newest
		return nil, missed
	}
	if missed.Count, missed.First = t.countBetween(s.Mark, fire[0]); missed.Count > 0 {
		missed.Last = t.newest(s.Mark, fire[0].Add(-1), 1)[0]
	}
	return fire, missed
}

// A schedule can request an action instead of submitting a job.

// Request returns the action request for a firing, with the ID that the caller derived for it. The argument nominal is
// nil for a manual firing.
func (s *Schedule) Request(id actions.ActionID, nominal *time.Time) (actions.ActionRequest, error) {
	fields := map[string]any{"id": id, "ts": nil, "event_type": actions.ActionRequestedType, "idempotency_key": nil,
		"source": core.Source{System: plain.System, NS: map[string]string{"schedule": s.Name}}}
	var asked core.Event
	if err := json.Unmarshal(s.Action, &asked); err != nil {
		return actions.ActionRequest{}, core.Errorf(core.CodeInvalid, "action: %s", plain.JSONProblem(err)).
			WithHint("docs/actions/overview.md has an example of an envelope")
	}
	if asked.CorrelationID == "" {
		fields["correlation_id"] = core.Entity(KindSchedule, s.Name)
		if nominal != nil {
			fields["correlation_id"] = core.Entity(KindSchedule, s.Name) + "@" + plain.Stamp(*nominal)
		}
	}
	envelope, err := plain.Reworded(s.Action, fields)
	return actions.ActionRequest{Envelope: envelope}, err
}

// validateAction builds and validates the action request of a sample firing.
func (s *ScheduleSpec) validateAction(bad plain.Report) {
	if len(s.Job.Command) > 0 || s.Job.Handler != "" || s.Job.Image != "" || s.Array != nil || s.Hold {
		bad("job and action cannot be used together")
	}
	when := time.Unix(0, 0).UTC()
	r, err := (&Schedule{ScheduleSpec: *s}).Request(actions.ActionID(core.NewID()), &when)
	if err != nil {
		bad("%w", err)
		return
	}
	q, err := r.Read(when)
	switch {
	case err != nil:
		bad("%w", err)
	case q.Spec.NotBefore != nil:
		bad("action.attrs.not_before cannot be used in a schedule")
	}
}

// missingCommand returns the job's command if no worker could find it: it is a relative path, the job sets no working
// directory, and the file is not an input. Otherwise it returns "".
func missingCommand(s *jobs.JobSpec) string {
	if len(s.Command) == 0 || s.Cwd != "" || s.Here != nil || s.Image != "" || path.IsAbs(s.Command[0]) || !strings.Contains(s.Command[0], "/") {
		return ""
	}
	if s.Project != nil || s.CountInputs() > len(s.Inputs) { // the spec does not list their files
		return ""
	}
	for i := range s.Inputs {
		if s.Inputs[i].Path == path.Clean(s.Command[0]) {
			return ""
		}
	}
	return s.Command[0]
}
