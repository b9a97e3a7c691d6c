package schedules_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var scheduleNoon = time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)

func scheduleSpec(name, cron string) schedules.ScheduleSpec {
	return schedules.ScheduleSpec{Name: name, Cron: cron, Job: jobs.JobSpec{Command: []string{"true"}}}
}

// born returns a schedule that was created at noon.
func born(t *testing.T, spec schedules.ScheduleSpec) *schedules.Schedule {
	t.Helper()
	events, err := spec.Create(nil, "admin:t", core.Operation{}, scheduleNoon)
	if err != nil {
		t.Fatal(err)
	}
	s, err := (*schedules.Schedule)(nil).Next(events)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// proves H-12: after downtime, each catch-up mode fires the right scheduled times and counts the missed ones exactly.
func TestDue(t *testing.T) {
	const s, m, h = time.Second, time.Minute, time.Hour
	for _, c := range []struct {
		catchUp schedules.CatchUp
		most    int
		after   time.Duration // time since Schedule.Mark, up to which all runs have been fired or skipped
		fire    string        // times that fire, in minutes after Schedule.Mark
		missed  string        // missed times, as "COUNT FIRST-LAST"
	}{
		{"", 0, 59 * s, "", ""}, {"", 0, m, "1", ""}, {"", 0, m + 59*s, "1", ""},
		{"none", 0, 3*m + 5*s, "3", "2 1-2"}, {"none", 0, 50 * m, "50", "49 1-49"},
		{"last", 0, m, "1", ""}, {"last", 0, 10*m + s, "10", "9 1-9"}, {"last", 0, 30 * 24 * h, "43200", "10000 1-43199"},
		{"all", 0, 5 * m, "1 2 3 4 5", ""}, {"all", 3, 5 * m, "3 4 5", "2 1-2"}, {"all", 0, 30 * m, "21 22 23 24 25 26 27 28 29 30", "20 1-20"},
		{"all", 5, 5 * m, "1 2 3 4 5", ""}, {"all", 2, 400 * 24 * h, "575999 576000", "10000 1-575998"},
	} {
		spec := scheduleSpec("s", "* * * * *")
		spec.CatchUp, spec.CatchUpMax = c.catchUp, c.most
		one := born(t, spec)
		table, err := one.Timetable()
		if err != nil {
			t.Fatal(err)
		}
		fire, missed := one.Due(table, scheduleNoon.Add(c.after))
		var got []string
		for _, at := range fire {
			got = append(got, fmt.Sprint(int(at.Sub(one.Mark)/m)))
		}
		skipped := ""
		if missed.Count > 0 {
			skipped = fmt.Sprintf("%d %d-%d", missed.Count, missed.First.Sub(one.Mark)/m, missed.Last.Sub(one.Mark)/m)
		}
		if strings.Join(got, " ") != c.fire || skipped != c.missed {
			t.Errorf("%s ≤ %d, %s after the mark: fires %v, misses %q; want %q, %q", c.catchUp, c.most, c.after, got, skipped, c.fire, c.missed)
		}
	}
}

// proves H-12: a firing that is too late is skipped unless the schedule has catch-up enabled.
func TestDueTooLate(t *testing.T) {
	for _, c := range []struct {
		catchUp schedules.CatchUp
		late    time.Duration
		fires   bool
	}{{"none", schedules.Punctual, true}, {"none", schedules.Punctual + time.Millisecond, false}, {"last", 23 * time.Hour, true}, {"all", 23 * time.Hour, true}} {
		spec := scheduleSpec("s", "0 3 * * *")
		spec.CatchUp = c.catchUp
		one := born(t, spec)
		table, _ := one.Timetable()
		at := time.Date(2026, 11, 21, 3, 0, 0, 0, time.UTC)
		fire, missed := one.Due(table, at.Add(c.late))
		if len(fire) == 1 != c.fires || len(fire)+missed.Count != 1 || c.fires && !fire[0].Equal(at) || !c.fires && !missed.Last.Equal(at) {
			t.Errorf("%s, %s late: %v, %+v", c.catchUp, c.late, fire, missed)
		}
	}
}

// proves J-10 (bad input): each kind of invalid schedule is refused with an error that describes the problem.
func TestScheduleSpecRefused(t *testing.T) {
	later := scheduleNoon
	for why, change := range map[string]func(*schedules.ScheduleSpec){
		"schedule name":         func(s *schedules.ScheduleSpec) { s.Name = "no/slash" },
		"never fires":           func(s *schedules.ScheduleSpec) { s.Cron = "0 0 30 2 *" },
		"unknown time zone":     func(s *schedules.ScheduleSpec) { s.Zone = "Nowhere" },
		"catch_up is":           func(s *schedules.ScheduleSpec) { s.CatchUp = "some" },
		"between 0 and":         func(s *schedules.ScheduleSpec) { s.CatchUp, s.CatchUpMax = "all", -1 },
		"and 1000":              func(s *schedules.ScheduleSpec) { s.CatchUp, s.CatchUpMax = "all", 1001 },
		"requires catch_up all": func(s *schedules.ScheduleSpec) { s.CatchUp, s.CatchUpMax = "last", 3 },
		"overlap is":            func(s *schedules.ScheduleSpec) { s.Overlap = "queue" },
		"job.not_before":        func(s *schedules.ScheduleSpec) { s.Job.NotBefore = &later },
		"job.not_after":         func(s *schedules.ScheduleSpec) { s.Job.NotAfter = &later },
		"by the control plane":  func(s *schedules.ScheduleSpec) { s.Job.RetryOf = "j" },
		"set by the schedule":   func(s *schedules.ScheduleSpec) { s.Job.Labels = map[string]string{schedules.LabelSchedule: "s"} },
		"environment variable":  func(s *schedules.ScheduleSpec) { s.Job.Env = map[string]string{schedules.EnvScheduledAt: "now"} },
		"a command is required": func(s *schedules.ScheduleSpec) { s.Job.Command = nil },
		"labels has 65":         func(s *schedules.ScheduleSpec) { s.Job.Labels = manyLabels(jobs.MaxLabels) },
		"bytes, at most": func(s *schedules.ScheduleSpec) {
			s.Job.Payload, s.Job.Handler, s.Job.Command = largePayload(), "h", nil
		},
		"ends before it begins":      func(s *schedules.ScheduleSpec) { s.Array = &jobs.ArraySpec{First: 3, Last: 1} },
		"use FIRST-LAST":             func(s *schedules.ScheduleSpec) { s.Array = &jobs.ArraySpec{First: 3, Last: 1} },
		"at most 1000000 are allowe": func(s *schedules.ScheduleSpec) { s.Array = &jobs.ArraySpec{Last: 1e9 - 1} },
	} {
		spec := scheduleSpec("s", "@daily")
		change(&spec)
		err := spec.Validate()
		if c := core.ErrorCode(err); c != core.CodeInvalid || !strings.Contains(err.Error(), why) {
			t.Errorf("want %q: %q %v", why, c, err)
		}
	}
}

func manyLabels(n int) map[string]string {
	m := make(map[string]string, n)
	for i := range n {
		m[fmt.Sprint("k", i)] = "v"
	}
	return m
}

func largePayload() json.RawMessage {
	return json.RawMessage(`"` + strings.Repeat("x", schedules.MaxScheduleSize) + `"`)
}

// proves P-2, H-12: replaying a schedule's events always rebuilds its state byte for byte, and an event that is invalid
// in the current state changes nothing.
func TestScheduleReplay(t *testing.T) {
	testenv.SkipUnderRace(t)
	rng := rand.New(rand.NewPCG(7, 12))
	for range 200 {
		var live *schedules.Schedule
		fold := service.NewDocument("schedule:s")
		now := scheduleNoon
		for range 30 {
			now = now.Add(time.Duration(rng.Int64N(int64(3 * time.Hour))))
			events, err := someChange(rng, live, now)
			if err != nil {
				t.Fatal(err)
			}
			if live, err = live.Next(events); err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				if err := fold.Apply(e); err != nil {
					t.Fatal(err)
				}
			}
			if got, want := asText(t, fold), asText(t, live); got != want {
				t.Fatalf("folded\n%s\nlive\n%s", got, want)
			}
			for _, e := range []core.Event{{Type: "schedule.exploded", Attrs: json.RawMessage(`{}`)}, {Type: schedules.ScheduleFired, Attrs: json.RawMessage(`[`)},
				{Type: schedules.ScheduleSkipped, Attrs: json.RawMessage(`{}`)}, {Type: schedules.ScheduleCreated, Attrs: json.RawMessage(`{}`)}} {
				if err := fold.Apply(e); err == nil || asText(t, fold) != asText(t, live) {
					t.Fatalf("%s was applied: %v", e.Type, err)
				}
			}
		}
	}
}

func someChange(rng *rand.Rand, s *schedules.Schedule, now time.Time) ([]core.Event, error) {
	op := core.Operation{ID: core.NewID(), Reason: "why not"}
	if s == nil || s.Deleted {
		spec := scheduleSpec("s", "*/5 * * * *")
		return spec.Create(s, "admin:t", op, now)
	}
	switch rng.IntN(8) {
	case 0:
		return s.Set(schedules.SchedulePause, "admin:t", op, now)
	case 1:
		return s.Set(schedules.ScheduleResume, "admin:t", op, now)
	case 2:
		return s.Set(schedules.ScheduleDelete, "admin:t", op, now)
	case 3:
		return s.Rewind(now)
	case 4:
		return s.FireByHand("j", "admin:t", op, now)
	case 5:
		return s.Skip(schedules.Missed{Count: 3, First: now.Add(-time.Hour), Last: now}, "down", now)
	}
	return s.Fire(now.Truncate(time.Minute), "j2", now)
}

func asText(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// proves J-5: creating an identical schedule again changes nothing, and a different schedule with the same name is a
// conflict. A deleted schedule's name can be reused for a fresh schedule.
func TestScheduleCreateAgain(t *testing.T) {
	spec := scheduleSpec("s", "@daily")
	s := born(t, spec)
	if events, err := spec.Create(s, "admin:t", core.Operation{}, scheduleNoon.Add(time.Hour)); err != nil || len(events) != 0 {
		t.Errorf("again: %v %v", events, err)
	}
	other := spec
	other.Cron = "@hourly"
	if _, err := other.Create(s, "admin:t", core.Operation{}, scheduleNoon); core.ErrorCode(err) != core.CodeConflict {
		t.Errorf("another: %v", err)
	}
	events, err := s.Set(schedules.ScheduleDelete, "admin:t", core.Operation{}, scheduleNoon)
	if err != nil {
		t.Fatal(err)
	}
	if s, err = s.Next(events); err != nil || !s.Deleted || len(s.Job.Command) != 0 {
		t.Fatalf("deleted: %+v %v", s, err)
	}
	if events, err = other.Create(s, "admin:t", core.Operation{}, scheduleNoon); err != nil {
		t.Fatal(err)
	}
	if s, err = s.Next(events); err != nil || s.Deleted || s.Born != 3 || s.Version != 3 || s.Fired != 0 || s.Cron != "@hourly" {
		t.Errorf("anew: %+v %v", s, err)
	}
}

// proves H-12 (delays and deadlines): after the wall clock has jumped (Wake.Unsettled), a job's NotBefore and NotAfter
// times do not take effect. Retry backoffs and queue timeouts still expire.
func TestWakeUnsettled(t *testing.T) {
	at, before := scheduleNoon, scheduleNoon.Add(-time.Hour)
	for name, c := range map[string]struct {
		job   *jobs.Job
		holds bool
	}{
		"delay":         {&jobs.Job{ID: "j", State: jobs.Scheduled, Spec: jobs.JobSpec{NotBefore: &at}}, true},
		"deadline":      {&jobs.Job{ID: "j", State: jobs.Pending, Spec: jobs.JobSpec{NotAfter: &at}}, true},
		"running":       {&jobs.Job{ID: "j", State: jobs.Running, Spec: jobs.JobSpec{NotAfter: &at}}, true},
		"backoff":       {&jobs.Job{ID: "j", State: jobs.Retrying, RetryAt: &at}, false},
		"queue timeout": {&jobs.Job{ID: "j", State: jobs.Pending, EligibleAt: &before, Spec: jobs.JobSpec{QueueTimeout: core.Duration(time.Minute)}}, false},
	} {
		held, err := c.job.Decide(jobs.Wake{Unsettled: true}, at)
		if err != nil {
			t.Fatal(err)
		}
		d, err := c.job.Decide(jobs.Wake{}, at)
		if err != nil {
			t.Fatal(err)
		}
		if acts := len(held.Events) > 0 || held.Stop != ""; acts == c.holds {
			t.Errorf("%s: unsettled, it acts: %t", name, acts)
		}
		if len(d.Events) == 0 && d.Stop == "" {
			t.Errorf("%s: settled, it does not act", name)
		}
	}
}

// A schedule can hold an action request instead of a job. It then makes that request once for each scheduled time.
func TestScheduledAction(t *testing.T) {
	spec := schedules.ScheduleSpec{Name: "nightly", Cron: "@daily", Action: json.RawMessage(`{"entity_id":"db:1","extra":7,"attrs":{"command":"backup"}}`)}
	if err := spec.Validate(); err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC)
	r, err := (&schedules.Schedule{ScheduleSpec: spec}).Request("id-1", &at)
	if err != nil {
		t.Fatal(err)
	}
	q, err := r.Read(at)
	if err != nil || q.ID != "id-1" || q.Event.EntityID != "db:1" || q.Event.CorrelationID != "schedule:nightly@2026-02-01T00:00:00Z" || !strings.Contains(string(q.Envelope), `"extra":7`) {
		t.Errorf("it asks for %s, %v", q.Envelope, err)
	}
	for _, bad := range []string{`7`, `{}`, `{"attrs":{"command":"no way"}}`, `{"attrs":{"command":"c","not_before":"1970-01-01T00:00:00Z"}}`} {
		spec.Action = json.RawMessage(bad)
		if err := spec.Validate(); core.ErrorCode(err) != core.CodeInvalid {
			t.Errorf("%s: %v", bad, err)
		}
	}
	spec.Action, spec.Job.Command = json.RawMessage(`{"attrs":{"command":"c"}}`), []string{"true"}
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "cannot be used together") {
		t.Errorf("a job and an action: %v", err)
	}
}
