package analysis

import (
	"testing"
	"time"
)

// proves E-5: a mute, which silences anomalies for a period, covers only the entities and steps that it selects. The
// period applies once, or repeats weekly or yearly.
func TestMute(t *testing.T) {
	at := func(s string) time.Time {
		v, err := time.Parse("2006-01-02 15:04", s)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	for _, tt := range []struct {
		mute         EntropyMute
		entity, step string
		at           string
		want         bool
	}{
		{EntropyMute{}, "job:1", "run", "2026-12-25 12:00", true},
		{EntropyMute{}, "job:1", "run", "2026-12-26 00:00", false},
		{EntropyMute{}, "job:1", "run", "2027-12-25 12:00", false},
		{EntropyMute{Entity: "job:"}, "job:1", "run", "2026-12-25 12:00", true},
		{EntropyMute{Entity: "job:2"}, "job:1", "run", "2026-12-25 12:00", false},
		{EntropyMute{Step: "stop"}, "job:1", "run", "2026-12-25 12:00", false},
		{EntropyMute{Ended: true}, "job:1", "run", "2026-12-25 12:00", false},
		{EntropyMute{Repeat: MuteYearly}, "job:1", "run", "2028-12-25 12:00", true},
		{EntropyMute{Repeat: MuteYearly}, "job:1", "run", "2028-12-24 23:00", false},
		{EntropyMute{Repeat: MuteWeekly}, "job:1", "run", "2027-01-08 12:00", true},
		{EntropyMute{Repeat: MuteWeekly}, "job:1", "run", "2027-01-09 12:00", false},
	} {
		m := tt.mute
		m.From, m.Until = at("2026-12-25 00:00"), at("2026-12-26 00:00")
		if err := m.Validate(); err != nil || m.Covers(tt.entity, tt.step, at(tt.at)) != tt.want {
			t.Errorf("%+v covers %s of %s at %s: not %v, %v", tt.mute, tt.step, tt.entity, tt.at, tt.want, err)
		}
	}
	for _, bad := range []EntropyMute{{}, {From: at("2026-12-25 00:00"), Until: at("2026-12-24 00:00")}, {From: at("2026-12-25 00:00"), Until: at("2026-12-26 00:00"), Repeat: "daily"},
		{From: at("2026-12-01 00:00"), Until: at("2026-12-26 00:00"), Repeat: MuteWeekly}} {
		if bad.Validate() == nil {
			t.Errorf("%+v is taken", bad)
		}
	}
}
