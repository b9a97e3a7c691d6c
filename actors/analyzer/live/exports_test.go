package live

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// A finding counts from the arrival of its export, unless the export is history or a live source is catching up.
func TestFindingsInExports(t *testing.T) {
	const usual, slow = 10 * day, 200 * day
	delivery := func(at time.Time, took time.Duration) entropy.Event {
		e := step("erp", "supplier:acme", "delivered", "", at)
		e.Attrs = json.RawMessage(fmt.Sprintf(`{"duration_ms":%d}`, took.Milliseconds()))
		return e
	}
	last := day0.Add(300 * day)
	for name, c := range map[string]struct {
		first, dated, second time.Duration // after the history's last event: its receipt, the slow delivery, and that one's receipt
		live, restart, isNew bool
	}{
		"nightly":         {first: 30 * time.Hour, dated: day, second: 54 * time.Hour, isNew: true},
		"after a restart": {first: 30 * time.Hour, dated: day, second: 54 * time.Hour, restart: true, isNew: true},
		"monthly":         {first: day, dated: 2 * day, second: 31 * day, isNew: true},
		"dated by order":  {first: day, dated: day - slow, second: 2 * day, isNew: true},
		"first import":    {first: 2 * day, dated: day, second: 2*day + time.Second},
		"further history": {first: 400 * day, dated: day, second: 401 * day},
		"catching up":     {live: true, dated: day, second: 2 * day},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, settings())
			for i := 1; i <= 300; i++ {
				at, received := day0.Add(time.Duration(i)*day), last.Add(c.first)
				if c.live && i == 300 {
					received = at
				} else if c.live {
					received = last.Add(-time.Hour)
				}
				r.ledger.put(t, received, delivery(at, usual+time.Duration(i*7%48)*time.Hour))
			}
			r.drain(last.Add(c.first))
			if c.restart {
				r.rebuild(last.Add(c.first + time.Hour))
			}
			arrived, e := last.Add(c.second), delivery(last.Add(c.dated), slow)
			r.ledger.put(t, arrived, e)
			r.drain(arrived)
			want := e.TS
			if c.isNew {
				want = arrived
			}
			for _, found := range r.ledger.all(t, analysis.EntropyDeviation) {
				if found.CausationID == e.ID && found.Tags["channel"] == "run" {
					if got := imports.Known(&found, found.TS); !got.Equal(want) {
						t.Errorf("its age counts from %v, want %v", got, want)
					}
					return
				}
			}
			t.Error("the slow delivery raises no alarm")
		})
	}
}

// A mute covers the older rows of an export that arrives during it, unless it repeats. A fault that outlasts it is reported.
func TestMuteCoversExport(t *testing.T) {
	for repeat, want := range map[string][2]int{"": {0, 1}, analysis.MuteYearly: {1, 1}} {
		r := newRig(t, settings())
		deliver := func(n, receivedOn int, took time.Duration) {
			e := step("erp", "supplier:acme", "delivered", "", day0.Add(time.Duration(n)*day))
			e.Attrs = json.RawMessage(fmt.Sprintf(`{"duration_ms":%d}`, took.Milliseconds()))
			r.ledger.put(t, day0.Add(time.Duration(receivedOn)*day+6*time.Hour), e)
		}
		for n := 1; n <= 300; n++ {
			deliver(n, 301, 10*day+time.Duration(n*7%48)*time.Hour)
		}
		from := day0.Add(302*day + time.Hour)
		mute, err := event(analysis.EntropyMuted, "system:analyzer", "muted:m", from, nil,
			&analysis.EntropyMute{ID: "m", Entity: "supplier:acme", From: from, Until: from.Add(12 * time.Hour), Repeat: repeat})
		if err != nil {
			t.Fatal(err)
		}
		r.engine.out = append(r.engine.out, mute)
		r.record(from)
		for i := range want {
			deliver(301+i, 302+i, 200*day)
			r.drain(day0.Add(time.Duration(302+i)*day + 6*time.Hour))
			alarms := 0
			for _, found := range r.ledger.all(t, analysis.EntropyDeviation) {
				var d analysis.DeviationAttrs
				if json.Unmarshal(found.Attrs, &d) == nil && d.Channel == "run" && !d.Muted {
					alarms++
				}
			}
			if alarms != want[i] {
				t.Errorf("repeat %q, export %d: %d alarms, want %d", repeat, i+1, alarms, want[i])
			}
		}
	}
}
