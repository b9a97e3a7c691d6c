package analyzer

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// One slow run is over with the next usual one. If another soon follows, its alarm stays open while they keep coming.
func TestAJobThatIsSlowEveryFewNights(t *testing.T) {
	const flaky = "x....x..x.........x.x......x...x........x....x"
	for _, c := range []struct {
		nights string
		ends   []string
		open   bool
	}{
		{flaky + strings.Repeat(".", 20), []string{EndedNormal}, true},
		{flaky + strings.Repeat(".", 70), []string{EndedNormal, EndedNormal}, false},
		{strings.Repeat(flaky+"..", 6), []string{EndedNormal, EndedAdopted}, false},
		{"x........x.", []string{EndedNormal}, true},
		{"x............x.", []string{EndedNormal, EndedNormal}, false},
	} {
		for seed := range 20 {
			a, _ := nightly(seed, c.nights)
			var ends []string
			for _, e := range a.Ended() {
				if e.Channel == Run {
					ends = append(ends, e.How)
				}
			}
			if !slices.Equal(ends, c.ends) || a.open > 0 != c.open {
				t.Errorf("%s, seed %d: %d open, ended as %v", c.nights, seed, a.open, ends)
			}
		}
	}
}

func TestARelapseThatBecomesALastingSlowdown(t *testing.T) {
	for nights, want := range map[string]int{
		"x....x......xx..":                                  0,
		"x....xxxxxxxxxxxx":                                 0,
		"x....x......xxxxxx":                                1,
		"x....x......xxxxxxxxxxxx":                          1,
		"x....x..xxx..xxx..xxxx":                            0,
		"x....x" + strings.Repeat("..x", 14) + "xxxxxxxxxx": 1, // not adopted yet
		"x....x" + strings.Repeat("..x", 19) + "xxxxxxxx":   1,
	} {
		for seed := range 20 {
			a, found := nightly(seed, nights)
			found = slices.DeleteFunc(found, func(d Deviation) bool { return d.Repeats == 0 })
			if len(found) != want || a.open == 0 || want > 0 && !strings.Contains(found[0].Why[0], " in a row; the last took") {
				t.Errorf("%s, seed %d: %d open, escalations %+v", nights, seed, a.open, found)
			}
		}
	}
}

// A peak that happens to be longer than the two before it counts as a slow run, and delays the end.
func TestANewWeeklyPeakEndsItsRelapse(t *testing.T) {
	open := 0
	for seed := range 20 {
		a, _ := nightly(seed, strings.Repeat("x......", 4))
		if s, _ := a.series.Peek(seriesOf("backup:a", "done")); s.slow() {
			open++
		}
	}
	if open > 4 {
		t.Errorf("%d of 20 are still open", open)
	}
}

func TestAnEscalationWaitsForTheEndOfAMute(t *testing.T) {
	for name, c := range map[string]struct {
		before []int
		then   int
		valued bool
	}{
		"longer runs": {[]int{60, 60, 60}, 400, false},
		"relapse":     {[]int{110, 10, 9, 105, 10, 10, 10, 10, 10, 10, 100, 100, 100}, 100, false},
		"numbers":     {[]int{60, 60, 60}, 400, true},
	} {
		a, at := New(Config{}), time.Date(2024, 1, 1, 3, 0, 0, 0, time.UTC)
		observe := func(levels ...int) []Deviation {
			var all []Observation
			for _, x := range levels {
				at = at.Add(oneDay)
				all = append(all, Observation{Entity: "a:b", Step: "c", At: at,
					Timed: !c.valued, Latency: time.Duration(x) * time.Minute, Valued: c.valued, Value: float64(x)})
			}
			return alarms(feed(a, all))
		}
		observe(slices.Concat(slices.Repeat([]int{9, 10, 11, 12}, 20), c.before)...)
		a.Ended()
		end := at.Add(4 * oneDay)
		a.Mute(func(_, _ string, when time.Time) bool { return when.Before(end) })
		during, after := observe(c.then, c.then, c.then), observe(c.then)
		if len(during) > 0 || len(after) != 1 || after[0].Repeats != 1 || len(a.Ended()) > 0 {
			t.Errorf("%s: %+v during the mute, and %+v after it", name, during, after)
		}
	}
}

// Otherwise, one old spike would hide a lasting slowdown of the same size.
func TestAnEscalationIsRelativeToTheLastAlarm(t *testing.T) {
	for seed := range 20 {
		_, found := nightly(seed, "x....X......xxxxxxXXX")
		found = slices.DeleteFunc(found, func(d Deviation) bool { return d.Channel != Run })
		if last := found[len(found)-1]; last.Repeats != 2 || !strings.Contains(last.Why[0], "and the last took") {
			t.Errorf("seed %d: %+v", seed, found)
		}
	}
}

func TestEachUsualRunOfARelapseIsLearnedOnce(t *testing.T) {
	a, _ := nightly(0, "x....x")
	s, _ := a.series.Peek(seriesOf("backup:a", "done"))
	s.runs.past = history{}
	for i := range 14 {
		feed(a, []Observation{{Entity: "backup:a", Step: "done", At: s.runs.opened.AddDate(0, 0, 1+i), Timed: true, Latency: time.Hour}})
	}
	var learned uint32
	for _, b := range s.runs.past.blocks {
		learned += b.n
	}
	if s.slow() || learned != 14 {
		t.Errorf("open: %t; learned %d runs, want %d", s.slow(), learned, 14)
	}
}
