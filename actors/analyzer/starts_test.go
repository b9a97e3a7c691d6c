package analyzer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// startedRuns returns the observations of n two-step cases, and the time at which the next case would start.
func startedRuns(n int, at time.Time, gap, took func(i int) time.Duration) (all []Observation, next time.Time) {
	for i := range n {
		id := fmt.Sprint("run", i)
		all = append(all, Observation{Entity: "job:a", Step: "started", Case: id, At: at}, Observation{Entity: "job:a", Step: "finished", Case: id, At: at.Add(took(i))})
		at = at.Add(gap(i))
	}
	slices.SortStableFunc(all, func(x, y Observation) int { return x.At.Compare(y.At) })
	return all, at
}

func always(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

func TestAJobWithCasesStopsStarting(t *testing.T) {
	for _, every := range []time.Duration{time.Minute, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour} {
		for _, healthy := range []int{20, 200} {
			a := New(Config{})
			all, next := startedRuns(healthy, monday, always(every), always(every/30))
			if found := alarms(feed(a, all)); len(found) > 0 {
				t.Errorf("every %v: a false alarm: %v", every, found[0].Why)
			}
			if found := alarms(a.Advance(next.Add(5 * every))); len(found) != 1 || found[0].Step != "started" || found[0].Channel != Missing {
				t.Errorf("every %v, after %d: %+v", every, healthy, found)
			}
		}
	}
}

func TestRandomArrivalsMayPause(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(3)
	all, next := startedRuns(300, monday, func(int) time.Duration { return time.Duration(r.Float64() * float64(time.Hour)) }, always(time.Second))
	if found := alarms(append(feed(a, all), a.Advance(next.Add(48*time.Hour))...)); len(found) > 0 {
		t.Errorf("%+v", found)
	}
}

// A job that waits in a queue may be reported as overdue, but its case does not count as ended. A job that a user has
// put on hold is not reported at all.
func TestWaitingIsNoEnd(t *testing.T) {
	for _, healthy := range []int{5, 300} {
		for _, held := range []bool{false, true} {
			a := New(Config{})
			all, at := startedRuns(healthy+1, monday, always(time.Hour), always(time.Minute))
			for i := range all {
				all[i].Open, all[i].Last = true, all[i].Step == "finished"
			}
			end := all[len(all)-1]
			if all = all[:len(all)-1]; held {
				all = append(all, Observation{Entity: end.Entity, Case: end.Case, At: ends(all), Hold: true})
			}
			end.At = at.Add(72 * time.Hour)
			found := append(feed(a, all), a.Advance(end.At)...)
			if n := a.kinds["job"].cases; n != healthy {
				t.Errorf("%d cases have ended, not %d", n, healthy)
			}
			if held {
				found = append(found, feed(a, []Observation{end})...)
			}
			for _, d := range found {
				if held || d.Channel == Sequence {
					t.Errorf("after %d, held %t: %v", healthy, held, d.Why)
				}
			}
		}
	}
}

// A "stalled" alarm stays open while cases still take far longer than usual, even if their steps now arrive before they
// count as missing.
func TestAStallDoesNotEndWhileSlow(t *testing.T) {
	a := New(Config{})
	all, _ := startedRuns(48, monday, always(24*time.Hour), func(i int) time.Duration {
		switch {
		case i < 40:
			return time.Hour
		case i < 45:
			return 3 * time.Hour
		}
		return 90 * time.Minute
	})
	for _, o := range all {
		a.Advance(o.At)
		a.Observe(o, o.At)
	}
	if s, _ := a.series.Peek(seriesID{entity: "job:a", step: "started"}); !s.stalling() {
		t.Errorf("no stall is open; ended: %+v", a.Ended())
	}
}

func TestPresentSentences(t *testing.T) {
	a := New(Config{})
	for i := range 65 {
		at, outcome, value := monday.AddDate(0, 0, i), "ok", float64(10+i%3)
		if i >= 60 {
			outcome, value = "failed", float64(i)
		}
		feed(a, []Observation{{Entity: "job:a", Step: "run", At: at, Outcome: outcome, Value: value, Valued: true}})
	}
	for channel, want := range map[string]string{Outcome: "5 runs in a row", Value: "64 on Tue 5 May 00:00"} {
		if got := a.Present("job:a", "run", channel); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
