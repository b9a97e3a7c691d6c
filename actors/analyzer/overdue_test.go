package analyzer

import (
	"fmt"
	"testing"
	"time"
)

// proves E-4: an open order raises an alarm once it is far older than its supplier's lead times, even if that supplier has always lost some.
func TestOverdue(t *testing.T) {
	const days, perDay = 400, 3
	first := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, tt := range map[string]struct {
		lost   func(day, n int) bool
		alarms int
	}{
		"none":                    {func(int, int) bool { return false }, 0},
		"one":                     {func(day, n int) bool { return day == 370 && n == 0 }, 1},
		"one, long ago":           {func(day, n int) bool { return day == 30 && n == 0 }, 1},
		"a young one":             {func(day, n int) bool { return day == 391 && n == 0 }, 0},
		"a third for a month":     {func(day, n int) bool { return day/30 == 11 && n == 0 }, 30},
		"always some":             {func(day, n int) bool { return day%10 == 0 && day < 385 && n == 0 }, 39},
		"always some, lately all": {func(day, n int) bool { return day%10 == 0 && day < 300 && n == 0 || day/30 == 11 }, 120},
		"all of a new supplier":   {func(int, int) bool { return true }, 385 * perDay},
	} {
		a, now := New(Config{}), first.AddDate(0, 0, days)
		var open []Observation
		for day := range days {
			for n := range perDay {
				start, took := first.AddDate(0, 0, day), time.Duration(4+(day+n)%5)*oneDay
				ended := Observation{Entity: "supplier:other", Step: "s", At: start.Add(8 * oneDay), Timed: true, Latency: took}
				a.Observe(ended, now)
				if ended.Entity = "supplier:a"; tt.lost(day, n) {
					open = append(open, Observation{Entity: ended.Entity, Step: "s", Case: fmt.Sprint(day, "/", n), At: start})
				} else {
					a.Observe(ended, now)
				}
			}
		}
		if found := a.Overdue(open, now); len(found) != tt.alarms {
			t.Errorf("lost %s: %d alarms", name, len(found))
		}
	}
}
