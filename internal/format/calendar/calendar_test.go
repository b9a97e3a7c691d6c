package calendar_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

// muted returns the periods of 2025 that a calendar mutes, in UTC. The calendar's lines are separated by spaces.
func muted(t *testing.T, lines string) (string, error) {
	t.Helper()
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer(" ", "\r\n", "~", " ", "{", "BEGIN:VEVENT\r\nUID:1\r\n", "}", "\r\nEND:VEVENT").Replace("BEGIN:VCALENDAR " + lines + " END:VCALENDAR ")
	c, err := calendar.Read(strings.NewReader(text), berlin)
	if err != nil {
		return "", err
	}
	var periods []string
	for _, m := range c.Mutes {
		all := []analysis.TimeWindow{{From: m.From, To: m.Until}}
		if m.Repeat == analysis.MuteRule {
			r, err := calendar.NewRecurrence(&m)
			if err != nil {
				t.Fatal(err)
			}
			all = r.Between(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
		}
		for _, w := range all {
			periods = append(periods, w.From.UTC().Format("01-02T15+")+strings.TrimSuffix(w.To.Sub(w.From).String(), "0m0s"))
		}
	}
	return strings.Join(periods, " "), nil
}

func TestPeriods(t *testing.T) {
	const (
		weekly = "DTSTART;TZID=Europe/Berlin:20250320T100000 DURATION:PT2H RRULE:FREQ=WEEKLY;BYDAY=TH;"
		custom = "BEGIN:VTIMEZONE TZID:Mine BEGIN:STANDARD DTSTART:16011104T020000 TZOFFSETTO:-0500 END:STANDARD BEGIN:DAYLIGHT DTSTART:16010311T020000 TZOFFSETTO:-0400 END:DAYLIGHT END:VTIMEZONE "
	)
	for _, tt := range [][2]string{
		{"{DTSTART;VALUE=DATE:20251225}", "12-24T23+24h"},
		{"{DTSTART;VALUE=DATE:20200329 RRULE:FREQ=YEARLY;BYMONTH=3;BYDAY=-1SU}", "03-29T23+23h"},
		{"{DTSTART;VALUE=DATE:16041126 RRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH}", "11-26T23+24h"},
		{"{" + weekly + "COUNT=3}", "03-20T09+2h 03-27T09+2h 04-03T08+2h"},
		{"{" + weekly + "UNTIL=20250403 EXDATE:20250320T090000Z EXDATE;VALUE=DATE:20250327}", "04-03T08+2h"},
		{"{" + weekly + "COUNT=2} {RECURRENCE-ID;TZID=Europe/Berlin:20250327T100000 DTSTART:20250328T120000Z DTEND:20250328T130000Z}", "03-20T09+2h 03-28T12+1h"},
		{"{DTSTART:20250102T100000Z DURATION:PT1H RDATE:20250105T100000Z RDATE;VALUE=PERIOD:20250107T010000Z/PT3H}", "01-02T10+1h 01-05T10+1h 01-07T01+3h"},
		{"{DTSTART;TZID=Pacific~Standard~Time:20250701T100000 DURATION:P1D BEGIN:VALARM DURATION:PT5M END:VALARM}", "07-01T17+24h"},
		{"{DTSTART;TZID=/mozilla.org/20050126_1/Asia/Tokyo:20250701T100000 DURATION:PT1H}", "07-01T01+1h"},
		{custom + "{DTSTART;TZID=Mine:20250701T100000 DURATION:PT1H}", "07-01T14+1h"},
		{"{DTSTART:20250701T100000Z} {DTSTART:20250702 STATUS:CANCELLED}", ""}, //nolint:misspell // as in RFC 5545
	} {
		if got, err := muted(t, tt[0]); err != nil || got != tt[1] {
			t.Errorf("%s: got %q, want %q: %v", tt[0], got, tt[1], err)
		}
	}
}

func TestRefusals(t *testing.T) {
	for lines, want := range map[string]string{
		"{SUMMARY:x}":                                              "no DTSTART",
		"{DTSTART;TZID=Nowhere:20250701T100000}":                   "unknown time zone",
		"{DTSTART:20250701 RRULE:FREQ=SECONDLY}":                   "24 times a day",
		"{DTSTART:20250701 RRULE:FREQ=HOURLY;INTERVAL=2;BYHOUR=1}": "hourly",
		"{DTSTART:20250701 RRULE:FREQ=MONTHLY;BYDAY=50MO}":         "does not define",
		"{DTSTART:20250701 DTEND:20250601}":                        "later end",
		"{DTSTART:20250701 RRULE:FREQ=DAILY EXDATE:soon}":          "EXDATE",
		"VERSION:2.0": "no events",
	} {
		if _, err := muted(t, lines); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", lines, err, want)
		}
	}
}

// Rules that would overflow, or search until the year 9999, are refused.
func TestCostlyRules(t *testing.T) {
	for rule, want := range map[string]string{
		"MONTHLY;INTERVAL=9223372036854775807":        "its INTERVAL",
		"WEEKLY;INTERVAL=1317624576693539402":         "its INTERVAL",
		"DAILY;COUNT=-1":                              "its COUNT",
		"DAILY;BYSETPOS=2,3":                          "no date",
		"YEARLY;BYMONTH=2;BYMONTHDAY=30":              "no date",
		"DAILY;BYSETPOS=1" + strings.Repeat(",2", 31): "its BYSETPOS",
		"DAILY;BYMONTH=1" + strings.Repeat(",2", 500): "more than 500",
	} {
		if _, err := muted(t, "{DTSTART:20250701 RRULE:FREQ="+rule+"}"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v, want %q", rule, err, want)
		}
	}
}

// The most extreme values that are accepted expand without a panic.
func TestExtremeRules(t *testing.T) {
	for _, freq := range []string{"YEARLY", "MONTHLY", "WEEKLY", "DAILY", "HOURLY"} {
		for _, part := range []string{"INTERVAL=10000", "COUNT=9223372036854775807;INTERVAL=99", "BYDAY=53SU,-53MO", "BYMONTH=1,12;BYDAY=5SU,-5MO",
			"BYWEEKNO=1,53,-1,-53;WKST=SU", "BYYEARDAY=366,-366", "BYMONTHDAY=31,-31", "BYSETPOS=1,366,-366", "BYMONTH=2;BYMONTHDAY=29;BYDAY=MO"} {
			from := time.Date(1999, 12, 31, 23, 0, 0, 0, time.UTC)
			r, err := calendar.NewRecurrence(&analysis.EntropyMute{From: from, Until: from.Add(time.Hour), Rule: "FREQ=" + freq + ";" + part})
			if err == nil {
				r.Between(from.AddDate(29, 0, 0), from.AddDate(30, 0, 0))
			} else if freq == "YEARLY" {
				t.Error(err)
			}
		}
	}
}
