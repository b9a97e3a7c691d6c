package calendar_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

func TestNext(t *testing.T) {
	from := time.Date(2025, 1, 6, 9, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		repeat, rule, zone string
		days               int
		want               string
	}{
		{"", "", "Europe/Berlin", 0, "2025-01-06T10:00:00+01:00"},
		{"", "", "", 1, ""},
		{analysis.MuteWeekly, "", "", 8, "2025-01-20T09:00:00Z"},
		{analysis.MuteYearly, "", "", 8, "2026-01-06T09:00:00Z"},
		{analysis.MuteRule, "FREQ=MONTHLY", "Europe/Berlin", 70, "2025-04-06T10:00:00+02:00"},
		{analysis.MuteRule, "FREQ=YEARLY;INTERVAL=4", "", 1, "2029-01-06T09:00:00Z"},
		{analysis.MuteRule, "FREQ=DAILY;COUNT=2", "", 2, ""},
	} {
		got := ""
		if at, ok := calendar.Next(&analysis.EntropyMute{From: from, Until: from.Add(time.Hour), Repeat: tt.repeat, Rule: tt.rule, Zone: tt.zone}, from.AddDate(0, 0, tt.days)); ok {
			got = at.Format(time.RFC3339)
		}
		if got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
