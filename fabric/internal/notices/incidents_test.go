package notices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// timeline feeds events to a notifier in virtual time, and acts as the notifier's ledger.
type timeline struct {
	Ledger
	*outbox
	t        testing.TB
	n        *Notifier
	now      time.Time
	rows     []entropy.LedgerEntry
	last     uint64        // the number of the latest row
	restarts bool          // restart the notifier before each step
	age      time.Duration // how old events are when they arrive
}

func newTimeline(t testing.TB, restarts bool) *timeline {
	n, o := alarmNotifier()
	l := &timeline{outbox: o, t: t, n: n, now: noon, restarts: restarts}
	n.conf = Config{Service: o, Ledger: l, IncidentsFile: filepath.Join(t.TempDir(), "incidents.json"), Logger: slog.New(slog.DiscardHandler)}
	return l
}

// restart replaces the notifier as a crash does, without saving its incidents.
func (l *timeline) restart() {
	old := l.n
	l.n = newNotifier(old.targets)
	l.n.savedSum = old.savedSum // avoids thousands of writes
	if err := errors.Join(l.n.Connect(l.t.Context(), old.conf), l.n.restoreIncidents(l.t.Context(), l.now)); err != nil {
		l.t.Fatal(err)
	}
}

func (l *timeline) save() {
	if err := l.n.saveIncidents(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
}

func (l *timeline) Last(context.Context) (uint64, error) { return l.last, nil }

func (l *timeline) Forget(context.Context, string) error { return nil }

func (l *timeline) Cursor(context.Context, string) (uint64, error) { return l.last, nil }

func (l *timeline) Events(_ context.Context, q entropy.LedgerFilter) (page entropy.LedgerPage, _ error) {
	for _, row := range l.rows {
		if e := new(struct{ TS time.Time }); row.Row > q.After && json.Unmarshal(row.Event, e) == nil && !e.TS.Before(q.From) {
			page.Entries = append(page.Entries, row)
		}
	}
	return page, nil
}

// passDays is like pass, but polls only during a few minutes of each day.
func (l *timeline) passDays(n int) {
	for range n {
		l.pass(2 * time.Minute)
		l.now = l.now.Add(24*time.Hour - 2*time.Minute)
	}
}

func (l *timeline) happen(events ...entropy.Event) {
	for _, e := range events {
		e.TS, e.Source.System = l.now.Add(-l.age), "entropy"
		text, _ := json.Marshal(&e)
		l.last++
		row := entropy.LedgerEntry{Row: l.last, ReceivedAt: l.now, Event: text}
		l.rows = append(l.rows, row)
		if err := errors.Join(l.n.alarm(l.t.Context(), describeRow(&row, l.now), l.now), l.n.sendIncidents(l.t.Context(), l.now)); err != nil {
			l.t.Fatal(err)
		}
	}
}

func (l *timeline) pass(d time.Duration) {
	for end := l.now.Add(d); l.now.Before(end); {
		if l.now = l.now.Add(pollInterval); l.restarts {
			l.restart()
		}
		if err := l.n.sendIncidents(l.t.Context(), l.now); err != nil {
			l.t.Fatal(err)
		}
		if l.restarts {
			l.save()
		}
	}
}

func (l *timeline) want(patterns ...string) {
	l.t.Helper()
	if len(l.args) != len(patterns) {
		l.t.Fatalf("restarts %t: sent %q, want %q", l.restarts, l.args, patterns)
	}
	for i, p := range patterns {
		if !regexp.MustCompile(p).MatchString(l.args[i]) {
			l.t.Errorf("restarts %t: %s does not match %s", l.restarts, l.args[i], p)
		}
	}
}

func ended(e entropy.Event, how string) entropy.Event {
	e.Type, e.Attrs = entropy.EntropyRecovered, fmt.Appendf(nil, `{"how":%q,%s`, how, e.Attrs[1:])
	return e
}

func TestAFlakyMountSendsTwoMessages(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l := newTimeline(t, restarts)
		for round := range 3 {
			for _, tenant := range []string{"a", "b", "c"} {
				symptom, failing := deviation("jobs:"+tenant, "attempt", "outcome"), deviation("worker:w", "attempt", entropy.ChannelFailing)
				failing.CorrelationID, failing.Tags["tenant"] = fmt.Sprint(tenant, round), tenant
				l.happen(symptom)
				l.pass(15 * time.Second)
				l.happen(failing)
				poll(t, l.n, l.now, alarms.New(alarms.Refusing, "w", "it refuses jobs"), alarms.New(alarms.Braked, "w/a", "3 jobs failed"))
				if l.happen(ended(failing, "normal")); tenant != "c" {
					l.happen(ended(symptom, "normal"))
				}
			}
			l.pass(2 * time.Minute)
		}
		l.pass(time.Hour)
		l.want("Alarm: worker w is failing", `Resolved: worker w was failing \(tenants a, b, c\) \(still open: anomaly in jobs:c, step attempt \(outcome\)\)`)
	}
}

func TestAJobThatHangsInEachAttemptSendsTwoMessages(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l := newTimeline(t, restarts)
		for attempt := range 3 {
			e := deviation("job:j", "attempt", entropy.ChannelStuck)
			e.Tags["assignment"], e.Tags["restart"], e.Tags["job"], e.Tags["outcome"] = fmt.Sprint(attempt), "true", "7 (train)", "it was stopped"
			l.happen(e, ended(e, "normal"))
			l.pass(time.Hour)
		}
		l.job.State = entropy.Failed
		l.pass(time.Minute)
		l.want(`Alarm: job 7 \(train\) is stuck`, "Resolved: .*it has ended as failed")
	}
}

func TestAWorkerThatComesAndGoesSendsTwoMessages(t *testing.T) {
	l := newTimeline(t, false)
	for _, tenant := range []string{"a", "b", "c"} {
		l.happen(deviation("jobs:"+tenant, "succeeded", "missing"))
		for _, state := range []entropy.WorkerState{entropy.WorkerLost, entropy.WorkerAlive} {
			l.n.trackLosses(t.Context(), []entropy.WorkerInfo{{Worker: entropy.Worker{ID: "w", State: state, LostAt: new(l.now)}}}, l.now)
			l.pass(2 * time.Minute)
		}
	}
	l.pass(time.Hour)
	l.want("Alarm: worker w is lost", "Resolved: worker w was lost.*it is back")
}

func TestAnomaliesWithoutAKnownCause(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l := newTimeline(t, restarts)
		a, b, later := deviation("jobs:a", "attempt", "outcome"), deviation("jobs:b", "attempt", "outcome"), deviation("jobs:c", "attempt", "missing")
		l.happen(a, b)
		l.pass(2 * time.Minute)
		l.happen(later, ended(a, "normal"))
		l.pass(time.Hour)
		l.happen(ended(b, "normal"), ended(later, "given_up"))
		l.pass(time.Hour)
		l.want("jobs:a.*At the same time: anomaly in jobs:b", "Alarm: anomaly in jobs:c", "Resolved: anomaly in jobs:a.*jobs:b", "Closed: .*may not have recovered")
	}
}

func TestAnIncidentNamesTheTenantsThatWereOnlyBraked(t *testing.T) {
	l, e := newTimeline(t, false), deviation("worker:w", "attempt", entropy.ChannelFailing)
	l.happen(e)
	poll(t, l.n, l.now, alarms.New(alarms.Braked, "w/bob", "12 jobs failed"), alarms.New(alarms.Braked, "other/cy", "3 jobs failed"))
	l.happen(ended(e, "normal"))
	l.pass(relapse)
	l.want("Alarm", "jobs of bob kept failing on it too")
}

func TestAFailingTargetIsReportedToTheOthers(t *testing.T) {
	l, now := newTimeline(t, false), time.Now()
	for _, target := range []string{"ops", "mail", "recovered"} {
		l.n.failing.note(target, now.Add(-time.Minute), now, errors.New("no answer"))
	}
	l.n.failing.note("recovered", now, now, nil)
	l.n.failing.note("brief", now, now, errors.New("busy"))
	poll(t, l.n, now, l.n.Alarms(t.Context())...)
	l.want("notifications to mail have been failing .*no answer")
}

func TestARareStepIsSentOnceForAllItsCases(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l := newTimeline(t, restarts)
		for i, steps := range [][]string{{"refund", "void"}, {"refund"}, {"void"}, {"refund", "fraud"}} {
			for _, step := range steps {
				e := deviation(fmt.Sprint("order:", i), step, "sequence")
				e.Tags, e.Attrs = nil, append([]byte(`{"direction":"rare",`), e.Attrs[1:]...)
				l.happen(e)
			}
			l.pass(2 * groupWait)
			l.now = l.now.AddDate(0, 0, 5)
		}
		l.want("step refund.*step void", "step fraud")
	}
}

func TestAQuietJobIsNotAlsoReportedAsStuck(t *testing.T) {
	for quiet, want := range map[time.Duration][]string{2 * time.Hour: {"quiet"}, time.Minute: {"quiet", "is stuck"}} {
		l := newTimeline(t, false)
		l.n.sender = new(notify.Sender)
		l.job = entropy.Job{Spec: entropy.JobSpec{Notify: "ops"}, Lease: &entropy.Lease{AssignmentID: "a"},
			Activity: &entropy.Activity{Total: &entropy.Sample{Quiet: new(entropy.Duration(quiet))}}}
		if err := l.n.Tell(t.Context(), &l.job, entropy.JobNotice{Kind: noticeQuiet}); err != nil {
			t.Fatal(err)
		}
		l.pass(time.Hour)
		overdue := deviation("jobs:train", "started", "missing")
		overdue.CorrelationID = "job/j"
		l.happen(overdue, deviation("job:j", "attempt", entropy.ChannelStuck))
		l.pass(time.Hour)
		l.want(want...)
	}
}

func TestALostWorkerIsReportedAfterItsMute(t *testing.T) {
	l, muted := newTimeline(t, false), map[string]bool{"worker:w": true}
	l.n.conf.Muted = func(context.Context, []string, string) map[string]bool { return muted }
	lost := []entropy.WorkerInfo{{Worker: entropy.Worker{ID: "w", State: entropy.WorkerLost, LostAt: new(l.now)}}}
	l.n.trackLosses(t.Context(), lost, l.now)
	clear(muted) // simulate an analyzer that is too busy to say what is muted
	l.n.trackLosses(t.Context(), lost, l.now)
	l.pass(2 * maxAlarmAge)
	l.want()
	muted["worker:w"] = false
	l.n.trackLosses(t.Context(), lost, l.now)
	l.pass(time.Minute)
	l.want("Alarm: worker w is lost")
}

func TestAFailingTargetIsNoAnomaly(t *testing.T) {
	l := newTimeline(t, false)
	l.happen(deviation("executor:fabric", CommandJob, "outcome"), deviation("action:"+CommandAlarm, "accepted", "missing"),
		deviation("executor:fabric", "s3_put", "outcome"))
	l.pass(time.Hour)
	l.want("Alarm: anomaly in executor:fabric, step s3_put")
}

func external(entity, channel, correlation string) entropy.Event {
	e := deviation(entity, "delivery", channel)
	e.Tags, e.CorrelationID = nil, correlation
	e.Attrs = fmt.Appendf(nil, `{"examples":[%q],%s`, correlation, e.Attrs[1:])
	return e
}

func TestASecondOutageIsSentWhileAnotherAlarmKeepsTheFirstOpen(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l, first := newTimeline(t, restarts), external("supplier:a", "outcome", "1")
		l.happen(first, external("supplier:a", "missing", "order1"), external("supplier:a", "missing", "order2"), ended(first, "normal"))
		l.pass(relapse)
		l.happen(external("supplier:a", "outcome", "2"))
		l.pass(time.Hour)
		l.happen(external("supplier:a", "missing", "order3"), external("supplier:a", "missing", "order4"))
		l.want("Alarm.*outcome", "Alarm.*outcome", "Alarm.*missing")
	}
}

func TestRemindersOfASilentSource(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l, e := newTimeline(t, restarts), external("source:nas", "silent", "1")
		l.n.targets["ops"] = notify.Target{Alarms: true, Remind: entropy.Duration(time.Hour)}
		l.happen(e)
		poll(t, l.n, l.now, alarms.New(alarms.SourceSilent, "nas", "it is silent"))
		l.pass(150 * time.Minute)
		l.happen(ended(e, "came"))
		l.pass(time.Hour)
		l.want(`"kind":"silent"`, "Still open after 60 min: source nas", "Still open after 2 h", "Resolved: source nas was silent")
	}
}

func TestTheEndOfAnAlarmIsSentOnceAtAnyAge(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for _, days := range []int{29, 30, 31, 200} {
			for subject, e := range map[string]entropy.Event{
				"anomaly in supplier:a": external("supplier:a", "run", "1"),
				"source nas was silent": external("source:nas", "silent", "1"),
				"worker w was slow":     deviation("worker:w", "attempt", entropy.ChannelSlow),
			} {
				l := newTimeline(t, restarts)
				l.happen(e)
				l.passDays(days)
				l.want("Alarm")
				l.prune()
				l.happen(ended(e, "normal"), ended(external("supplier:unreported", "run", "2"), "normal"))
				l.passDays(40)
				l.want("Alarm", "Resolved: "+subject+".*back to normal")
			}
		}
	}
}

func TestAWindowAlarmJoinsTheOpenAlarmAboutSlowRuns(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l, runs, window := newTimeline(t, restarts), external("supplier:a", "run", "1"), external("supplier:a", "location", "2")
		l.happen(runs)
		l.passDays(100)
		l.happen(window)
		l.passDays(50)
		l.happen(ended(runs, "normal"), ended(window, "normal"))
		l.pass(time.Hour)
		l.want(`Alarm.*\(run\)`, `Resolved.*\(run\): it is back to normal"`)
	}
}

func TestWindowAlarmsThatAreNoPartOfASlowdown(t *testing.T) {
	l, runs, faster := newTimeline(t, true), external("supplier:a", "run", "1"), external("supplier:a", "location", "2")
	faster.Attrs = append([]byte(`{"direction":"faster",`), faster.Attrs[1:]...)
	l.happen(runs, external("supplier:a", "outcome", "1")) // the second keeps the incident open
	l.passDays(2)
	l.happen(faster, external("supplier:b", "tail", "3"), ended(runs, "normal"))
	l.passDays(2)
	l.happen(external("supplier:a", "tail", "4"))
	l.want("Alarm.*run", "Alarm.*location", "Alarm.*supplier:b", "Alarm.*supplier:a.*tail")
}

func TestRemindersLeaveOutAMutedStep(t *testing.T) {
	l, billing := newTimeline(t, false), deviation("supplier:a", "billing", "outcome")
	billing.Tags = nil
	l.n.targets["ops"] = notify.Target{Alarms: true, Remind: entropy.Duration(time.Hour)}
	l.n.conf.Muted = func(_ context.Context, entities []string, step string) map[string]bool {
		return map[string]bool{entities[0]: step == "delivery"}
	}
	l.happen(external("supplier:a", "outcome", "1"), billing)
	l.pass(90 * time.Minute)
	l.happen(ended(billing, "normal"))
	l.pass(time.Hour)
	l.want("Alarm", `Still open after 60 min: [^,]*, step billing \(outcome\)"`)
}
