package notices

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

func TestARepeatedAlarmOnlyContinuesItsIncident(t *testing.T) {
	now, tracker := time.Unix(1e9, 0), incident.NewTracker[*alarm]()
	n := &Notifier{incidents: map[string]*incident.Tracker[*alarm]{"team": tracker}}
	raise := func(firstAge string, at time.Time) *alarm {
		body, _ := json.Marshal(entropy.Event{Type: entropy.EntropyDeviation, TS: now, EntityID: "backup:db", Source: entropy.Source{System: "entropy"},
			Tags: map[string]string{imports.ReanalyzedTag: firstAge}, Attrs: []byte(`{"step":"done","channel":"outcome","bounded":true}`)})
		a := describeRow(&entropy.LedgerEntry{Event: body}, at)
		if err := n.alarm(t.Context(), a, at); err != nil {
			t.Fatal(err)
		}
		return a
	}
	if raise("1m", now); len(tracker.Incidents()) != 0 {
		t.Fatal("a repeat opens an incident")
	}
	a := raise("900h", now)
	if len(tracker.Incidents()) != 1 {
		t.Fatal("an alarm that was too old to be sent the first time opens no incident")
	}
	later := now.Add(2 * maxAlarmAge)
	tracker.Resolve(a.rule.ID, unwatched, later)
	if raise("1m", later); tracker.Incidents()[0].Quiet() {
		t.Error("the incident ends although its alarm was found again")
	}
}

func TestAnAlarmInAnExportIsSent(t *testing.T) {
	now := time.Unix(1e9, 0)
	for arrived, want := range map[string]bool{"": false, now.Format(time.RFC3339): true} {
		body, _ := json.Marshal(entropy.Event{Type: entropy.EntropyDeviation, TS: now.Add(-30 * time.Hour), EntityID: "supplier:acme",
			Source: entropy.Source{System: "entropy"}, Tags: map[string]string{imports.ArrivedTag: arrived},
			Attrs: []byte(`{"step":"delivered","channel":"run","bounded":true}`)})
		if sent := !describeRow(&entropy.LedgerEntry{Event: body}, now).repeat; sent != want {
			t.Errorf("export arrived at %q: sent is %v", arrived, sent)
		}
	}
}

// A correction removes an alarm from the ledger. Its target still hears how it ends, also after a restart.
func TestAWithdrawnAlarmEnds(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for _, foundAgain := range []bool{false, true} {
			l, want := newTimeline(t, restarts), "Resolved: anomaly in supplier:a.*it was withdrawn"
			slow := func() entropy.Event { return deviation("supplier:a", "delivered", "run") }
			l.happen(slow())
			l.pass(time.Hour)
			end, again := ended(slow(), "forgotten"), slow()
			l.rows, end.Tags["outcome"], again.Tags[imports.ReanalyzedTag] = nil, imports.WithdrawnOutcome, "1m"
			if l.happen(end); foundAgain {
				l.happen(again)
				l.pass(time.Hour)
				l.happen(ended(slow(), "normal"))
				want = "Resolved: .*back to normal"
			}
			l.pass(time.Hour)
			l.want("Alarm: anomaly in supplier:a", want)
		}
	}
}

// A correction replaces an alarm that has ended, and its end, with copies. The end is sent once, also after a restart.
func TestTheEndOfAReanalyzedAlarmIsSentOnce(t *testing.T) {
	for _, sinceEnd := range []time.Duration{time.Minute, time.Hour} {
		l := newTimeline(t, true)
		slow := func() entropy.Event { return deviation("supplier:a", "delivered", "run") }
		l.happen(slow())
		l.pass(time.Hour)
		l.happen(ended(slow(), "normal"))
		l.pass(sinceEnd)
		again := slow()
		l.rows, again.Tags[imports.ReanalyzedTag] = nil, "1m"
		l.happen(again, ended(slow(), "normal"))
		l.pass(time.Hour)
		l.want("Alarm: anomaly in supplier:a", "Resolved: .*back to normal")
	}
}

const day = 24 * time.Hour

// slowSince returns an alarm about slow deliveries.
func slowSince(from time.Time) entropy.Event {
	e := deviation("supplier:a", "delivered", "run")
	e.Attrs = fmt.Appendf(nil, `{"from":%[1]q,"window":{"from":%[1]q},%s`, from.Format(time.RFC3339), e.Attrs[1:])
	return e
}

// Each correction removes the alarm that the previous one found again, but the withdrawals stay in the ledger.
func TestNightlyCorrectionsKeepAnAlarmOpen(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for _, shift := range []time.Duration{0, -day} {
			l, from := newTimeline(t, restarts), noon
			l.happen(slowSince(from))
			for range 5 {
				l.passDays(1)
				end := ended(slowSince(from), "forgotten")
				from = from.Add(shift)
				again := slowSince(from)
				l.rows, end.Tags["outcome"], again.Tags[imports.ReanalyzedTag] = l.rows[:len(l.rows)-1], imports.WithdrawnOutcome, "1m"
				l.happen(end, again)
			}
			l.pass(time.Hour)
			l.want("Alarm")
			l.happen(ended(slowSince(from), "normal"))
			l.pass(time.Hour)
			l.want("Alarm", `\(run\): it is back to normal[^|]*$`)
		}
	}
}

// A correction moves the start of an open anomaly, or removes the anomaly. The reanalysis also finds one that ended long before.
func TestACorrectionMovesTheStartOfAnAlarm(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for _, days := range []int{0, 3, 50} {
			for _, shift := range []time.Duration{0, day, -5 * day} {
				l, want := newTimeline(t, restarts), `\(run\): it was withdrawn[^|]*$`
				earlier, first, moved := slowSince(noon.Add(-201*day)), slowSince(noon.Add(-9*day)), slowSince(noon.Add(shift-9*day))
				l.happen(first)
				l.pass(2 * time.Minute)
				l.passDays(days)
				l.rows, first.Tags["outcome"] = nil, imports.WithdrawnOutcome
				l.happen(ended(first, "forgotten"))
				l.age = l.now.Sub(noon) + 200*day
				if l.happen(earlier, ended(earlier, "adopted")); shift != 0 {
					l.age = l.now.Sub(noon) + 9*day - shift
					l.happen(moved)
					l.pass(time.Hour)
					l.passDays(days)
					l.want("Alarm")
					l.age = l.now.Sub(noon)
					l.happen(ended(moved, "normal"))
					want = `\(run\): it is back to normal[^|]*$`
				}
				l.pass(time.Hour)
				l.want("Alarm", want)
			}
		}
	}
}
