package analyzer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// Deliveries that have only dates are not late before their day has ended. A job that runs at midnight is.
func TestDatesAreLateAfterTheirDay(t *testing.T) {
	for name, c := range map[string]struct {
		perDay   int
		at, took time.Duration
		dated    bool
	}{
		"dates":            {perDay: 2, took: 3 * oneDay, dated: true},
		"nightly job":      {perDay: 1},
		"timed batch":      {perDay: 2, took: time.Minute},
		"with time of day": {perDay: 2, at: time.Second},
	} {
		a, start := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC).Add(c.at)
		var all []Observation
		for n := range 7 * 26 * c.perDay {
			if at := start.AddDate(0, 0, n/c.perDay); workdays(at.Weekday()) {
				all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: at, Timed: true, Latency: c.took})
			}
		}
		feed(a, all)
		due := start.AddDate(0, 0, 7*26)
		if scheduled := len(a.Due("", due, 1)) > 0; scheduled == c.dated {
			t.Errorf("%s: has a schedule: %v", name, scheduled)
		}
		if found := a.Advance(due.Add(oneDay)); (len(found) == 0) != c.dated {
			t.Errorf("%s, by the end of the day: %+v", name, found)
		}
		if c.dated && len(a.Advance(due.Add(14*oneDay))) == 0 {
			t.Errorf("%s: the absence is not reported within two weeks", name)
		}
	}
}

// Among deliveries on the day of the order, one on the next day is no anomaly, and one after a month is.
func TestSameDayDurations(t *testing.T) {
	for took, want := range map[time.Duration]bool{oneDay: false, 30 * oneDay: true} {
		a, start := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
		var all []Observation
		for n := range 200 {
			all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: start.AddDate(0, 0, n/2), Timed: true})
		}
		all[len(all)-1].Latency = took
		if found := feed(a, all); (len(found) > 0) != want || want && !strings.Contains(found[0].Why[0], "usually under a day, rarely over 24 h") {
			t.Errorf("after %v: %+v", took, found)
		}
	}
}

// A lead time that changes by one day is no anomaly, however often a supplier delivers. A change by five days is.
func TestOneDayIsNoChange(t *testing.T) {
	for _, c := range []struct {
		perDay, before, after int
		want                  string
	}{
		{1, 0, 1, ""}, {1, 1, 0, ""}, {1, 1, 2, ""}, {3, 0, 1, ""}, {3, 3, 4, ""}, {3, 7, 8, ""},
		{1, 0, 5, "slower: it took 5 days on 4 Jun 00:00; usually under a day, rarely over 24 h"},
		{3, 5, 0, "faster: the median is now under a day, normally 5 days, since"},
	} {
		a, start := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
		var all []Observation
		for n := range 200 * c.perDay {
			days := c.before
			if n >= 150*c.perDay {
				days = c.after
			}
			all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: start.AddDate(0, 0, n/c.perDay),
				Timed: true, Latency: time.Duration(days) * oneDay})
		}
		var text string
		for _, d := range alarms(feed(a, all)) {
			text += fmt.Sprintln(d.Why)
		}
		if (text == "") != (c.want == "") || !strings.Contains(text, c.want) || strings.Contains(text, " ms") {
			t.Errorf("%+v: %s", c, text)
		}
	}
}

// An order that spans a change of the clocks takes an hour more or less than whole days, and its times are still dates.
func TestDatesAcrossAClockChange(t *testing.T) {
	var s series
	s.dates.note(&Observation{At: time.Date(2026, 3, 31, 0, 0, 0, 0, berlin(t)), Latency: 4*oneDay - time.Hour})
	if got := s.resolution(); got != oneDay {
		t.Errorf("the resolution is %v", got)
	}
}

// A supplier that paused early on is awaited once it has delivered steadily for weeks. It may pause for as long again
// without an alarm.
func TestSteadyAfterAPause(t *testing.T) {
	for _, c := range []struct {
		steady, silent int
		listed, alarm  bool
	}{
		{steady: 14, silent: 60},
		{steady: 38, silent: 13, listed: true},
		{steady: 38, silent: 30, listed: true, alarm: true},
	} {
		a, at := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
		gaps := []int{1, 2, 2, 1, 1, 3, 1, 2, 1, 2, 2, 7, 1, 2, 2, 2, 1, 4, 1, 2, 1, 3, 1, 2, 1, 3}
		var all []Observation
		for _, gap := range append(gaps, slices.Repeat([]int{1}, c.steady)...) {
			at = at.AddDate(0, 0, gap)
			all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: at, Timed: true, Latency: 3 * oneDay})
		}
		if found := feed(a, all); len(found) > 0 {
			t.Errorf("%+v: before the stop: %v", c, found[0].Why)
		}
		found := a.Advance(at.AddDate(0, 0, c.silent))
		if listed, alarm := len(found) > 0, len(alarms(found)) > 0; listed != c.listed || alarm != c.alarm {
			t.Errorf("%+v: listed %v, alarm %v", c, listed, alarm)
		}
	}
}

// Lead times that vary widely raise no alarm. Those that keep exceeding all earlier ones do.
func TestVariedLeadTimesGrow(t *testing.T) {
	missed := 0
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		a, at := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
		deliver := func(n, least, most int) bool {
			var all []Observation
			for range n {
				at = at.AddDate(0, 0, 1+r.IntN(7))
				all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: at,
					Timed: true, Latency: time.Duration(least+r.IntN(most-least+1)) * oneDay})
			}
			return slices.ContainsFunc(alarms(feed(a, all)), func(d Deviation) bool { return d.Channel == Run })
		}
		if deliver(40, 1, 20); deliver(80, 1, 20) {
			t.Errorf("seed %d: a false alarm", seed)
		}
		if !deliver(10, 22, 40) {
			missed++
		}
	}
	if missed > 2 {
		t.Errorf("%d of 200 slowdowns raised no alarm within ten deliveries", missed)
	}
}
