package live

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// proves E-5: an offline analysis finds the same deviations as the control plane. Muted deviations are kept but hidden,
// and a mute that predates the replayed rows still applies.
func TestOfflineAndMutes(t *testing.T) {
	ctx := context.Background()
	o := NewOffline(Config{}, day0.AddDate(1, 0, 0))
	for d := range 40 {
		took := map[bool]string{true: `{"duration_ms":9000000}`, false: `{"duration_ms":600000}`}[d == 30]
		e := step("cron", "job:backup", "run", "", day0.AddDate(0, 0, d))
		e.Attrs = []byte(took)
		b, err := json.Marshal(&e)
		if err != nil {
			t.Fatal(err)
		}
		o.Take(b)
	}
	o.Finish()
	s, alarms := o.Service(), entropy.DeviationFilter{Bounded: true}
	shown := func(want int) {
		t.Helper()
		found, err := s.Deviations(ctx, alarms)
		if err != nil || len(found) != want || len(o.Alarms(alarms)) != want {
			t.Fatalf("%d alarms, not %d: %+v, %v", len(found), want, found, err)
		}
	}
	shown(1)
	muting := s
	m, err := muting.Mute(ctx, analysis.EntropyMute{Entity: "job:", From: day0.AddDate(0, 0, 30), Until: day0.AddDate(0, 0, 31), Repeat: analysis.MuteYearly, Reason: "move"})
	if err != nil || m.ID == "" {
		t.Fatalf("%+v, %v", m, err)
	}
	shown(0)
	if all := o.Alarms(entropy.DeviationFilter{}); len(all) == 0 || !all[0].Muted {
		t.Errorf("it is not kept: %+v", all)
	}
	if all, err := muting.Mutes(ctx); err != nil || len(all) != 1 || all[0] != m {
		t.Errorf("%+v, %v", all, err)
	}
	e, err := event(analysis.EntropyMuted, "system:analyzer", "muted", day0, nil, m)
	if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(&e)
	if err != nil {
		t.Fatal(err)
	}
	again := newEngine(Config{}.withDefaults())
	if again.restore(b, day0); !again.book.muted("job:backup", "run", day0.AddDate(1, 0, 30).Add(time.Hour)) {
		t.Error("it is forgotten after a restart")
	}
	if err := muting.Unmute(ctx, m.ID); err != nil {
		t.Fatal(err)
	}
	shown(1)
	if err := muting.Unmute(ctx, m.ID); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("twice: %v", err)
	}
}

// An offline analysis lists a repeated finding once, as the ledger does.
func TestOfflineDropsRepeatedFindings(t *testing.T) {
	o := NewOffline(Config{}, day0)
	for i := range 2 {
		o.watcher.engine.report(&analyzer.Deviation{Entity: "job:backup", Step: "run", Channel: analyzer.Missing, From: day0, At: day0.AddDate(0, 0, i)}, "")
		o.settle()
	}
	if all := o.Alarms(entropy.DeviationFilter{}); len(all) != 1 {
		t.Errorf("%+v", all)
	}
}
