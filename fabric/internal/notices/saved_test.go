package notices

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

// prune removes all events and notification actions, as retention does.
func (l *timeline) prune() {
	l.rows = nil
	clear(l.ids)
}

func TestAWorkerThatReturnsDuringARestartMonthsLater(t *testing.T) {
	l := newTimeline(t, true)
	workers := []entropy.WorkerInfo{{Worker: entropy.Worker{ID: "w", State: entropy.WorkerLost, LostAt: new(l.now)}}}
	for range 3 {
		l.n.trackLosses(t.Context(), workers, l.now)
		l.save()
		l.passDays(40)
		l.prune()
	}
	workers[0].State = entropy.WorkerAlive
	l.n.trackLosses(t.Context(), workers, l.now)
	l.save()
	l.pass(time.Hour)
	l.want("Alarm: worker w is lost", "Resolved: worker w was lost: it is back")
}

func TestIncidentsAreRebuiltWithoutAUsableFile(t *testing.T) {
	for _, content := range []string{"missing", "", `{"Format":1,"Ro`, `{"Format":2,"Row":1}`, `{"Format":1,"Row":99}`,
		`{"Format":1,"Row":1,"Targets":{"ops":[{}]}}`} {
		l, e := newTimeline(t, true), external("supplier:a", "run", "1")
		if l.happen(e); content != "missing" {
			if err := os.WriteFile(l.n.conf.IncidentsFile, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		l.pass(time.Minute)
		l.happen(ended(e, "normal"))
		l.pass(time.Hour)
		l.want("Alarm", "Resolved")
	}
}

type unreadableLedger struct{ Ledger }

func (unreadableLedger) Events(context.Context, entropy.LedgerFilter) (entropy.LedgerPage, error) {
	return entropy.LedgerPage{}, io.ErrUnexpectedEOF
}

func TestAnIncidentSurvivesAStartThatCannotReadTheLedger(t *testing.T) {
	l, e := newTimeline(t, false), external("supplier:a", "run", "1")
	l.happen(e)
	conf := l.n.conf
	l.n = newNotifier(l.n.targets)
	l.n.conf = conf
	l.n.conf.Ledger = unreadableLedger{l}
	if l.n.restoreIncidents(t.Context(), l.now) == nil {
		t.Fatal("no error")
	}
	l.happen(ended(e, "normal"))
	l.pass(time.Hour)
	l.save()
	l.n.conf = conf
	l.restart()
	l.pass(time.Hour)
	l.want("Alarm", "Resolved")
}

func TestSavedIncidentsFollowTheTargetsSettings(t *testing.T) {
	for _, c := range []struct {
		target notify.Target
		want   []string
	}{
		{notify.Target{Alarms: true, Tenants: []string{"a"}}, []string{"Alarm", "Resolved"}},
		{notify.Target{Alarms: true, Tenants: []string{"b"}}, []string{"Alarm"}},
		{notify.Target{}, []string{"Alarm"}},
	} {
		l, e := newTimeline(t, true), deviation("worker:w", "attempt", entropy.ChannelFailing)
		l.happen(e)
		l.pass(time.Minute)
		l.n.targets["ops"] = c.target
		l.pass(time.Minute)
		l.happen(ended(e, "normal"))
		l.pass(time.Hour)
		l.want(c.want...)
	}
}

func TestRemindersStopAfterThirtyDays(t *testing.T) {
	l := newTimeline(t, true)
	l.n.targets["ops"] = notify.Target{Alarms: true, Remind: entropy.Duration(14 * day)}
	l.happen(external("supplier:a", "run", "1"))
	l.passDays(60)
	l.want("Alarm", "after 14 days", "after 28 days")
}

// The file in testdata must not change: later releases have to read it.
func TestIncidentsOfFormat1(t *testing.T) {
	l := newTimeline(t, false)
	l.n.conf.IncidentsFile, l.last = "testdata/incidents-1.json", 1
	l.restart()
	l.passDays(2)
	window := external("supplier:a", "location", "2")
	l.happen(window, ended(window, "normal"), ended(external("supplier:a", "run", "1"), "normal"))
	l.pass(time.Hour)
	l.want(`"entity":"supplier:a".*Resolved: anomaly in supplier:a, step delivery \(run\): it is back to normal`)
}

// BenchmarkSavedIncidents measures a start, and a poll without changes, with 1,000 open incidents.
func BenchmarkSavedIncidents(b *testing.B) {
	l := newTimeline(b, false)
	for i := range 1000 {
		l.happen(external(fmt.Sprint("supplier:", i), "run", "1"))
	}
	l.save()
	for name, step := range map[string]func(){"start": l.restart, "poll": l.save} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				step()
			}
		})
	}
}
