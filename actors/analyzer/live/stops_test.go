package live

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
)

// journal records one of Entropy's own events after a pause.
func (s *site) journal(after time.Duration, entity, typ, attrs string) {
	at := s.now().Add(after)
	e := step(ownSystem, entity, "", "", at)
	e.Type, e.Tags, e.Attrs = typ, nil, []byte(attrs)
	body, err := e.Encode()
	if err == nil {
		_, _, err = s.Record(s.t.Context(), at, []analysis.Observation{{Event: e, Body: body, Origin: journalOrigin}}, nil)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.clock.Store(at.Unix())
}

// idle lets time pass, and then returns the numbers of open and of all late and missing events.
func (s *site) idle(d time.Duration) (open, all int) {
	s.t.Helper()
	s.journal(d, "token:t", "token.created", `{}`)
	s.settle()
	list, err := s.w.Deviations(s.t.Context(), entropy.DeviationFilter{Limit: mostDeviations})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, d := range list {
		if awaited(d.Channel) {
			if all++; d.Open {
				open++
			}
		}
	}
	return open, all
}

func (s *site) fire(n int, every time.Duration) {
	for range n {
		s.journal(every, "schedule:s", schedules.ScheduleFired, `{}`)
	}
}

// proves E-5: a schedule is missing only while it should fire, also after a restart that knows the stop only from the history.
func TestStoppedSchedulesAreNotMissing(t *testing.T) {
	const pause, resume, fire, wait = schedules.SchedulePaused, schedules.ScheduleResumed, schedules.ScheduleFired, "wait"
	for name, tt := range map[string]struct {
		steps        []string
		open, raised bool
	}{
		"it stops":                 {nil, true, true},
		"paused":                   {[]string{pause}, false, false},
		"deleted":                  {[]string{schedules.ScheduleDeleted}, false, false},
		"paused after the alarm":   {[]string{wait, pause}, false, true},
		"deleted after the alarm":  {[]string{wait, schedules.ScheduleDeleted}, false, true},
		"fired during its pause":   {[]string{pause, fire}, false, false},
		"resumed, but never fires": {[]string{pause, wait, resume}, true, true},
		"resumed, and stops later": {[]string{pause, wait, resume, fire, fire}, true, true},
		"given other times":        {[]string{"retime"}, false, false},
		"given another job":        {[]string{schedules.ScheduleUpdated}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.fire(60, time.Hour)
			s.restart()
			for _, typ := range tt.steps {
				switch typ {
				case wait:
					s.idle(12 * time.Hour)
				case "retime":
					s.journal(time.Minute, "schedule:s", schedules.ScheduleUpdated, `{"mark":"2026-01-01T00:00:00Z"}`)
				default:
					s.journal(50*time.Minute, "schedule:s", typ, `{}`)
				}
			}
			for _, when := range []string{"before", "after"} {
				if open, all := s.idle(2 * night); open > 0 != tt.open || all > 0 != tt.raised {
					t.Errorf("%s the restart: %d open of %d", when, open, all)
				}
				s.restart()
			}
		})
	}
}

// An alarm that an earlier release raised for a paused schedule ends at the upgrade.
func TestUpgradeEndsTheAlarmOfAPausedSchedule(t *testing.T) {
	s := newSite(t)
	s.fire(60, time.Hour)
	from := s.now()
	s.journal(time.Minute, "schedule:s", schedules.SchedulePaused, `{}`)
	s.restart()
	s.idle(6 * time.Hour)
	v, err := deviationEvent(&analyzer.Deviation{Entity: "schedule:s", Step: "fired", Channel: analyzer.Missing, From: from, At: s.now(), Bounded: true}, "", false, nil)
	body, _ := v.Encode()
	if _, _, err2 := s.Record(t.Context(), s.now(), []analysis.Observation{{Event: v, Body: body, Origin: Origin}}, nil); err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	s.settle()
	s.restart()
	if open, all := s.idle(time.Minute); open != 0 || all != 1 {
		t.Errorf("%d open of %d", open, all)
	}
}

func TestReplayOfALongQueueRemembersOnlyTheNewestCases(t *testing.T) {
	s := newStops()
	s.note(&analyzer.Observation{Entity: "schedule:s", Hold: true})
	for i := range maxStoppedCases + 1 {
		s.note(&analyzer.Observation{Entity: "job:j", Case: strconv.Itoa(i), Hold: true})
	}
	if s.has("job:j", "0") || !s.has("job:j", "1") || !s.has("job:j", strconv.Itoa(maxStoppedCases)) {
		t.Errorf("it remembers %d cases, want the newest %d", s.cases.Len(), maxStoppedCases)
	}
	if !s.has("schedule:s", "") {
		t.Error("it forgot the paused schedule")
	}
}

// proves E-5: no step of a worker or a job is missing after a deliberate stop. The same history does expect the step otherwise.
func TestDeliberateStopsAreNotMissing(t *testing.T) {
	const pending, submit = `{"spec":{"name":"j","queue":"q"},"state":"pending"}`, entropy.JobSubmitted
	type event struct{ typ, attrs string }
	run := []event{{entropy.JobAssigned, `{"assignment_id":"a","worker_id":"w"}`}, {jobs.JobStarted, `{}`}}
	again := func(typ string) []event {
		return append(append(append([]event{{submit, pending}}, run...), event{typ, `{}`}, event{jobs.JobRequeued, `{}`}), run...)
	}
	for name, tt := range map[string]struct {
		kind    string
		usual   []event
		last    []event // nil means the first usual one
		missing bool
	}{
		"a lost worker":    {"worker", []event{{jobs.WorkerWentLost, `{}`}, {jobs.WorkerReturned, `{}`}}, nil, true},
		"a drained worker": {"worker", []event{{jobs.WorkerDrained, `{}`}, {jobs.WorkerResumed, `{}`}}, nil, false},
		"a stopped worker": {"worker", []event{{jobs.WorkerDeparted, `{}`}, {jobs.WorkerRegistered, `{}`}}, nil, false},
		"a waiting job":    {"job", again(jobs.JobAttemptFailed), nil, true},
		"a delayed job":    {"job", again(jobs.JobAttemptFailed), []event{{submit, `{"spec":{"name":"j"},"state":"scheduled"}`}}, false},
		"a snoozed job":    {"job", again(jobs.JobSnoozed), again(jobs.JobSnoozed)[:4], false},
		"a job that was held while it ran": {"job", again(jobs.JobAttemptFailed),
			[]event{{submit, pending}, run[0], run[1], {jobs.JobHeld, `{}`}, {jobs.JobAttemptFailed, `{}`}}, false},
		"a paused queue": {"job", again(jobs.JobAttemptFailed),
			[]event{{service.PolicyChanged, `{"policy":{"queues":{"q":{"paused":true}}}}`}, {submit, pending}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			tell := func(n int, events ...event) {
				for _, e := range events {
					entity, after := "worker:w", time.Minute
					if e.typ == jobs.JobHeld { // it is no step
						after = 0
					}
					if e.typ == service.PolicyChanged {
						entity = "policy:scheduling"
					} else if tt.kind == "job" {
						entity = fmt.Sprint("job:", n)
					}
					s.journal(after, entity, e.typ, e.attrs)
				}
			}
			for n := range 40 {
				if tell(n, tt.usual...); tt.kind == "job" {
					tell(n, event{entropy.JobSucceeded, `{}`})
				}
			}
			if s.restart(); tt.last == nil {
				tt.last = tt.usual[:1]
			}
			tell(40, tt.last...)
			for _, when := range []string{"before", "after"} {
				if _, all := s.idle(2 * night); all > 0 != tt.missing {
					t.Errorf("%s the restart: %d late or missing", when, all)
				}
				s.restart()
			}
		})
	}
}
