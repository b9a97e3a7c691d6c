package live

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
)

func backup(at time.Time) entropy.Event {
	e := step("nas", "cron:backup", "done", "", at)
	e.Tags["site"] = "oslo"
	return e
}

// hourly delivers n backups as they happen, and returns the time of the last.
func (r *rig) hourly(after time.Time, n int) time.Time {
	for range n {
		after = after.Add(time.Hour)
		r.ledger.put(r.t, after, backup(after))
		r.drain(after)
	}
	return after
}

// rebuild restarts the engine from the reduced history alone.
func (r *rig) rebuild(now time.Time) {
	history, _ := summarized{r.ledger, recall.Default}.History(r.t.Context())
	w := &Watcher{conf: r.config.withDefaults()}
	w.conf.Ledger = r.ledger
	e, err := w.rebuild(r.t.Context(), newPast(history, nil), r.engine.row, r.engine.row)
	if err != nil {
		r.t.Fatal(err)
	}
	r.engine = e
	e.resume()
	r.note(analysis.EntropyStarted, "system:analyzer", now, struct{}{})
}

func (r *rig) note(typ, entity string, now time.Time, attrs any) {
	r.engine.emit(event(typ, entity, typ+now.String(), now, nil, attrs))
	r.drain(now)
}

func (r *rig) wantSilences(when string, now time.Time, all, open int) {
	r.t.Helper()
	r.tick(now)
	found, listed := r.deviations(incident.Silent), r.engine.book.list(entropy.DeviationFilter{Channel: incident.Silent, Open: true})
	if len(found) != all || len(listed) != open || len(r.engine.sourceAlarms()) != open {
		r.t.Fatalf("%s: want %d alarms, %d of them open; got %+v, and in the status %v", when, all, open, found, r.engine.sourceAlarms())
	}
}

// proves E-4: a silent source is one alarm, which lasts until the source returns or is retired.
func TestASilentSource(t *testing.T) {
	r := newRig(t, settings())
	at := r.hourly(day0, 9*24)
	r.wantSilences("two missed runs", at.Add(170*time.Minute), 0, 0)
	r.wantSilences("three missed runs", at.Add(190*time.Minute), 1, 1)
	r.rebuild(at.Add(day))
	r.wantSilences("a restart", at.Add(2*day), 1, 1)
	at = r.hourly(at.Add(2*day), 2)
	r.wantSilences("its return", at, 1, 0)
	r.rebuild(at.Add(day))
	r.wantSilences("the control plane's downtime", at.Add(day+2*time.Hour), 1, 0)
	r.wantSilences("a second outage", at.Add(day+4*time.Hour), 2, 1)
	for _, d := range r.deviations(incident.Silent) {
		if !d.Bounded || d.Tags["site"] != "oslo" {
			t.Errorf("%+v", d)
		}
	}
	r.note(analysis.EntropyAdopted, "source:nas", at.Add(2*day), analysis.AdoptedAttrs{Step: incident.SilentStep})
	r.wantSilences("retired", at.Add(3*day), 2, 0)
	r.rebuild(at.Add(3 * day))
	r.wantSilences("retired, after a restart", at.Add(4*day), 2, 0)
}

func TestAYoungSourceDies(t *testing.T) {
	for _, every := range []time.Duration{time.Hour, day} {
		r, at := newRig(t, settings()), day0
		for range 4 {
			at = r.hourly(at.Add(every-time.Hour), 1)
		}
		r.wantSilences("a weekend", at.Add(3*day), 0, 0)
		r.wantSilences("longer", at.Add(longWeekend+time.Hour), 1, 1)
	}
}

func TestOldEventsHideNoSilence(t *testing.T) {
	r := newRig(t, settings())
	at := r.hourly(day0, 9*24)
	r.wantSilences("an outage", at.Add(day), 1, 1)
	r.ledger.put(t, at.Add(25*time.Hour), backup(at.Add(-time.Minute)))
	r.wantSilences("a backfill", at.Add(26*time.Hour), 1, 1)
	r.rebuild(at.Add(27 * time.Hour))
	r.wantSilences("a restart", at.Add(28*time.Hour), 1, 1)
	for h := range 48 {
		r.ledger.put(t, at.Add(2*day), backup(at.Add(time.Duration(h+1)*time.Hour)))
	}
	r.wantSilences("an outage after catching up", at.Add(2*day+4*time.Hour), 2, 1)
}

func TestAMutePostponesASilence(t *testing.T) {
	r := newRig(t, settings())
	at := r.hourly(day0, 48)
	r.note(analysis.EntropyMuted, "system:analyzer", at, analysis.EntropyMute{ID: "m", Entity: "source:nas", From: at, Until: at.Add(day)})
	r.wantSilences("just after it", at.Add(day+time.Hour), 0, 0)
	r.wantSilences("later", at.Add(day+4*time.Hour), 1, 1)
}

// proves E-4: a file that was imported once is not expected to continue, even if it ends now. A nightly export is.
func TestOnlyRepeatedImportsFallSilent(t *testing.T) {
	for nights, want := range map[int]int{0: 0, 5: 1} {
		r, now := newRig(t, settings()), day0
		for h := range (10 + nights) * 24 {
			now = day0.AddDate(0, 0, max(10, h/24+1)).Add(time.Duration(h) * time.Second)
			r.ledger.put(t, now, backup(day0.Add(time.Duration(h+1)*time.Hour)))
		}
		r.wantSilences("a day later", now.Add(25*time.Hour), 0, 0)
		r.wantSilences("days later", now.Add(5*day), want, want)
	}
}

// proves E-4: nights, weekends and daylight saving time are no silence, from the first week on. A stop in working hours is.
func TestASourceThatRests(t *testing.T) {
	for _, hours := range [][2]int{{8, 18}, {6, 22}, {0, 24}} {
		h, rand := habits{zone: time.UTC, muted: func(time.Time) bool { return false }}, stat.NewRand(1)
		for at := day0; at.Before(day0.Add(42*day + 11*time.Hour)); at = at.Add(time.Duration(rand.Float64() * float64(4*time.Minute))) {
			local := at
			if at.After(day0.Add(27 * day)) {
				local = at.Add(-time.Hour)
			}
			if local.Weekday()%6 == 0 || local.Hour() < hours[0] || local.Hour() >= hours[1] {
				continue
			}
			if h.first.IsZero() {
				h.first, h.last = at, at
			}
			p := h.measure(h.last, at)
			if h.exceeded(p) != nil {
				t.Fatalf("hours %v: silent from %v to %v", hours, h.last, at)
			}
			h.learn(at, p)
		}
		if h.exceeded(h.measure(h.last, h.last.Add(15*time.Minute))) == nil {
			t.Errorf("hours %v: not silent after %v", hours, h.last)
		}
	}
}

// proves E-4: a monthly job that stops is reported within days, also if it is alone in its source, and after a restart.
func TestAMonthlyJobStops(t *testing.T) {
	until := func(at time.Time, ok func(time.Weekday) bool) time.Time {
		for !ok(at.Weekday()) {
			at = at.Add(day)
		}
		return at
	}
	for name, shift := range map[string]func(time.Time) time.Time{
		"first day":     func(at time.Time) time.Time { return at },
		"last day":      func(at time.Time) time.Time { return at.Add(-day) },
		"first workday": func(at time.Time) time.Time { return until(at, func(d time.Weekday) bool { return d%6 != 0 }) },
		"first Monday":  func(at time.Time) time.Time { return until(at, func(d time.Weekday) bool { return d == time.Monday }) },
	} {
		r := newRig(t, settings())
		run := func(m time.Month) time.Time { return shift(time.Date(2024, m, 1, 2, 0, 0, 0, time.UTC)) }
		for m := range time.Month(25) {
			r.ledger.put(t, run(max(m, 23)), backup(run(m)))
		}
		r.drain(run(24))
		r.rebuild(run(24).Add(20 * day))
		r.tick(run(25).Add(9 * day))
		found := r.engine.book.list(entropy.DeviationFilter{Bounded: true})
		if len(found) != 1 || found[0].Channel != analyzer.Missing || found[0].At.Before(run(25)) || found[0].Tags["site"] != "oslo" {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

// proves E-4: a second outage soon after the first is a second alarm. Each has the tags that its events share, but no tenant.
func TestTwoOutages(t *testing.T) {
	r := newRig(t, settings())
	for i := range 234 {
		e := step("erp", "supplier:acme", "delivery", "", day0.Add(time.Duration(i)*10*time.Minute))
		if e.Tags["outcome"], e.Tags["tenant"], e.Tags["truck"] = "ok", "foo", fmt.Sprint(i%2); i >= 200 && (i-200)%30 < 4 {
			e.Tags["outcome"] = "failed"
		}
		r.ledger.put(t, e.TS, e)
	}
	found := r.deviations(analyzer.Outcome)
	if len(found) != 2 || found[0].Open == found[1].Open || !maps.Equal(found[0].Tags, map[string]string{"outcome": "failed", "tenant": "foo"}) {
		t.Errorf("%+v", found)
	}
	if seen := r.engine.book.listFor("foo", entropy.DeviationFilter{}); len(seen) > 0 {
		t.Errorf("tenant foo sees %+v", seen)
	}
}

func TestAnAlarmThatARestartDoesNotFindAgainStillEnds(t *testing.T) {
	r := newRig(t, settings())
	at := r.hourly(day0, 2)
	r.engine.report(&analyzer.Deviation{Entity: "cron:backup", Step: "done", Channel: analyzer.Missing, From: at, At: at, Bounded: true}, "")
	r.drain(at)
	r.rebuild(at)
	r.hourly(at, 1)
	if found := r.deviations(analyzer.Missing); len(found) != 1 || found[0].Ended != analyzer.EndedCame {
		t.Errorf("%+v", found)
	}
}
