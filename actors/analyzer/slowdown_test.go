package analyzer

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// weeklySupplier feeds an analyzer one delivery a week.
type weeklySupplier struct {
	*Analyzer
	at    time.Time
	lines int // rows per delivery
}

// Lead times in days.
var (
	usualLeadTimes = []int{4, 22, 9, 30, 15, 3, 27, 12, 18, 7}
	mixedLeadTimes = []int{41, 12, 50, 25, 38, 8, 44}
)

func newWeeklySupplier() *weeklySupplier {
	return &weeklySupplier{New(Config{}), time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC), 1}
}

// deliver returns the alarms about long runs that the lead times raise.
func (w *weeklySupplier) deliver(days ...int) []Deviation {
	var all []Observation
	for _, n := range days {
		w.at = w.at.AddDate(0, 0, 7)
		for range w.lines {
			all = append(all, Observation{Entity: "supplier:a", Step: "delivered", At: w.at, Timed: true, Latency: time.Duration(n) * oneDay})
		}
	}
	return slices.DeleteFunc(alarms(feed(w.Analyzer, all)), func(d Deviation) bool { return d.Channel != Run })
}

func TestSlowDeliveriesBetweenUsualOnes(t *testing.T) {
	w := newWeeklySupplier()
	w.deliver(slices.Repeat(usualLeadTimes, 8)...)
	const want = "slower: 4 of the 7 runs since 21 Jul 00:00 took 38 days or more; usually 1"
	if found := w.deliver(mixedLeadTimes...); len(found) != 1 || !strings.HasPrefix(found[0].Why[0], want) {
		t.Fatalf("got %+v, want %q", found, want)
	}
	if v, _ := w.View("supplier:a", "delivered"); !v.To.Equal(w.at) {
		t.Errorf("the window that is shown ends on %v, before the alarm", v.To)
	}
	if found := w.deliver(20, 9, 14, 22, 45); len(found) > 0 || w.open != 1 {
		t.Errorf("while it stays slow: %d open, %+v", w.open, found)
	}
	if found := w.deliver(slices.Repeat(usualLeadTimes, 2)...); len(found) > 0 || w.open != 0 {
		t.Errorf("after its recovery: %d open, %+v", w.open, found)
	}
	if found := w.deliver(mixedLeadTimes...); len(found) != 1 {
		t.Errorf("the second slowdown: %+v", found)
	}
	w.Adopt("supplier:a", "delivered", w.at)
	if found := w.deliver(slices.Repeat(mixedLeadTimes, 6)...); len(found) > 0 || w.open != 0 {
		t.Errorf("after its adoption: %d open, %+v", w.open, found)
	}
}

// A slowdown lasts until enough deliveries are usual, by the threshold that raised its alarm.
func TestTheEndOfASlowdown(t *testing.T) {
	for name, c := range map[string]struct {
		before, during []int
		lines          int
	}{
		"earlier outliers": {append([]int{75, 11}, usualLeadTimes...), slices.Repeat([]int{44, 48, 46}, 5), 1},
		"unbroken start":   {usualLeadTimes, []int{40, 42, 41, 12, 20, 15, 33, 10, 45}, 1},
		"order lines":      {usualLeadTimes, slices.Concat(mixedLeadTimes, []int{9, 20, 14}, mixedLeadTimes), 4},
	} {
		w := newWeeklySupplier()
		w.lines = c.lines
		w.deliver(slices.Repeat(c.before, 8)...)
		s, _ := w.series.Peek(seriesOf("supplier:a", "delivered"))
		first := w.deliver(c.during[:7]...)
		if found := w.deliver(slices.Concat(c.during[7:], usualLeadTimes[:4])...); len(first) != 1 || len(found) > 0 || !s.slow() {
			t.Errorf("%s: open %v, %+v", name, s.slow(), found)
		}
		if w.deliver(slices.Repeat(usualLeadTimes, 2)...); s.slow() {
			t.Errorf("%s: still open", name)
		}
	}
}

// One very slow delivery is over with the next usual one. If another soon follows, its alarm stays open.
func TestVerySlowDeliveriesThatReturn(t *testing.T) {
	w := newWeeklySupplier()
	w.deliver(slices.Repeat([]int{9, 10, 11, 12}, 20)...)
	if found := w.deliver(110, 10); len(found) != 1 || w.open != 0 {
		t.Errorf("after the first: %d open, %+v", w.open, found)
	}
	if found := w.deliver(9, 105, 11, 10, 9, 12, 115, 10, 11, 9); len(found) != 1 || w.open != 1 {
		t.Errorf("after two more: %d open, %+v", w.open, found)
	}
	if w.deliver(slices.Repeat([]int{10}, 10)...); w.open != 0 {
		t.Error("still open after three months")
	}
}

// The deliveries of an adopted slowdown are the new baseline, so the supplier is still watched.
func TestAVerySlowDeliveryAfterAnAutomaticAdoption(t *testing.T) {
	w := newWeeklySupplier()
	w.deliver(slices.Repeat(usualLeadTimes, 8)...)
	if found := w.deliver(slices.Repeat([]int{44, 48, 46}, 8)...); len(found) != 1 || w.open != 0 {
		t.Fatalf("the slowdown: %d open, %+v", w.open, found)
	}
	if found := w.deliver(300); len(found) != 1 {
		t.Errorf("after its adoption: %+v", found)
	}
}

func TestASecondSlowdownAfterAnAdoption(t *testing.T) {
	adopted := []int{60, 200, 90, 250, 120, 70, 160, 110}
	for want, then := range [][]int{slices.Repeat(adopted, 10), {300, 340, 280, 150, 330, 290, 310, 320, 300, 350}} {
		w := newWeeklySupplier()
		w.deliver(slices.Repeat(usualLeadTimes, 8)...)
		if found := w.deliver(slices.Repeat(adopted, 3)...); len(found) == 0 || w.open != 0 {
			t.Fatalf("the first slowdown: %d open, %+v", w.open, found)
		}
		if found := w.deliver(then...); len(found) != want {
			t.Errorf("got %+v, want %d alarms", found, want)
		}
	}
}

func TestOrderLinesAreOneDelivery(t *testing.T) {
	w := newWeeklySupplier()
	w.lines = 4
	w.deliver(slices.Repeat(usualLeadTimes, 8)...)
	if found := w.deliver(50); len(found) > 0 {
		t.Errorf("%+v", found)
	}
}

func TestMutedRunsAreNoEvidence(t *testing.T) {
	w := newWeeklySupplier()
	w.deliver(slices.Repeat(usualLeadTimes, 8)...)
	end := w.at.AddDate(0, 0, 7*len(mixedLeadTimes))
	w.Mute(func(_, _ string, at time.Time) bool { return at.Before(end) })
	if found := w.deliver(mixedLeadTimes...); len(found) > 0 {
		t.Errorf("%+v", found)
	}
}

// TestDoubledLeadTimes gives the figures in ACCURACY.md.
func TestDoubledLeadTimes(t *testing.T) {
	for name, c := range map[string]struct {
		days  func(*rand.Rand) float64
		found int
	}{
		"3 to 30 days":  {func(r *rand.Rand) float64 { return 3 + 27*r.Float64() }, 195},
		"log-normal .3": {func(r *rand.Rand) float64 { return 15 * math.Exp(0.3*r.NormFloat64()) }, 195},
		"log-normal .6": {func(r *rand.Rand) float64 { return 15 * math.Exp(0.6*r.NormFloat64()) }, 100},
	} {
		var falseAlarms, quarter, half int
		for seed := range uint64(200) {
			w, r := newWeeklySupplier(), rand.New(rand.NewPCG(seed, 2))
			deliver := func(weeks int, factor float64) (n int) {
				for range weeks {
					n += len(w.deliver(int(math.Round(factor * c.days(r)))))
				}
				return n
			}
			falseAlarms += deliver(100, 1)
			early := deliver(13, 2)
			quarter, half = quarter+min(1, early), half+min(1, early+deliver(13, 2))
		}
		t.Logf("%s: %d false alarms; of 200 slowdowns, %d found in 13 weeks and %d in 26", name, falseAlarms, quarter, half)
		if falseAlarms > 14 || half < c.found {
			t.Errorf("%s: want at most 14 false alarms, and %d found", name, c.found)
		}
	}
}

func TestDriftCountsAsFewerRuns(t *testing.T) {
	var rising, alternating, constant runLog
	for i := range time.Duration(100) {
		rising, alternating, constant = append(rising, loggedRun{took: i}), append(alternating, loggedRun{took: i % 2}), append(constant, loggedRun{})
	}
	if x, y, z := rising.independence(), alternating.independence(), constant.independence(); x > 0.02 || y != 1 || z != 1 {
		t.Errorf("rising %v, alternating %v, constant %v", x, y, z)
	}
}

// dailySupplier returns an analyzer that has learned about a year of daily deliveries, and a function that feeds it more.
func dailySupplier(seed uint64) (*Analyzer, func(days int, factor float64) []Deviation) {
	a, r, at := New(Config{}), rand.New(rand.NewPCG(seed, 3)), time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	deliver := func(days int, factor float64) []Deviation {
		all := make([]Observation, days)
		for i := range all {
			at = at.Add(oneDay)
			took := time.Duration(math.Round(10*factor*math.Exp(0.2*r.NormFloat64()))) * oneDay
			all[i] = Observation{Entity: "supplier:a", Step: "delivered", At: at, Timed: true, Latency: took}
		}
		return alarms(feed(a, all))
	}
	deliver(300+int(seed), 1)
	a.Ended()
	return a, deliver
}

// A daily supplier has enough deliveries for the tests of windows too. They must not report or adopt a slowdown after it is over.
func TestADailySupplierThatSlowsDownTwice(t *testing.T) {
	for factor, want := range map[float64]int{1.4: 25, 2: 100} {
		var first, second int
		for seed := range uint64(100) {
			a, deliver := dailySupplier(seed)
			first += min(1, len(deliver(15, factor))+len(deliver(70, 1)))
			ends := a.Ended()
			if a.open > 0 || slices.ContainsFunc(ends, func(e Ended) bool { return e.How != EndedNormal || !e.At.Equal(ends[0].At) }) {
				t.Errorf("%v times as slow, seed %d: %d open, and the alarms must end together: %+v", factor, seed, a.open, ends)
			}
			second += min(1, len(deliver(15, factor)))
		}
		if min(first, second) < want {
			t.Errorf("%v times as slow: %d found, and %d the second time", factor, first, second)
		}
	}
}

// Rules may match only the channels of windows, so an alarm about slow runs does not replace their alarms.
func TestALastingSlowdownAlsoRaisesAWindowAlarm(t *testing.T) {
	var found, recovered int
	for seed := range uint64(100) {
		a, deliver := dailySupplier(seed)
		if slices.ContainsFunc(deliver(150, 1.5), func(d Deviation) bool { return d.Channel != Run }) {
			found++
		}
		if slices.ContainsFunc(a.Ended(), func(e Ended) bool { return e.Channel != Run && e.How != EndedAdopted }) {
			recovered++
		}
	}
	if found < 85 || recovered > 5 {
		t.Errorf("%d of 100 found, and %d of them ended as normal", found, recovered)
	}
}

// Only the tests of windows notice faster runs. Their alarm is adopted only if the change has lasted.
func TestTheEndOfAWindowAlarmInAnInfrequentSeries(t *testing.T) {
	fast := []int{1, 2, 1, 3, 2, 1, 2, 3, 1, 2}
	for want, afterwards := range map[string][]int{EndedNormal: usualLeadTimes, EndedAdopted: fast} {
		w := newWeeklySupplier()
		w.deliver(slices.Concat(slices.Repeat(usualLeadTimes, 30), fast, fast, slices.Repeat(afterwards, 3))...)
		if ends := w.Ended(); len(ends) != 1 || ends[0].How != want {
			t.Errorf("got %+v, want %s", ends, want)
		}
	}
}

func TestLateDeliveriesDoNotHideASpeedup(t *testing.T) {
	w := newWeeklySupplier()
	w.deliver(slices.Repeat([]int{19, 20, 21, 22}, 75)...)
	w.deliver(slices.Repeat(append([]int{9, 200}, slices.Repeat([]int{9, 10, 11}, 6)...), 3)...)
	if ends := w.Ended(); !slices.ContainsFunc(ends, func(e Ended) bool { return e.Channel != Run && e.How == EndedAdopted }) {
		t.Errorf("%+v", ends)
	}
}

func TestAWindowAlarmDoesNotHideAFarWorseSlowdown(t *testing.T) {
	for name, changed := range map[string][]int{"slower": {24, 28, 26, 29, 27}, "faster": {1, 2, 1, 3, 2}} {
		for later := range 20 { // every position in the window that would adopt the change
			w := newWeeklySupplier()
			w.deliver(slices.Repeat(usualLeadTimes, 30)...)
			s, _ := w.series.Peek(seriesOf("supplier:a", "delivered"))
			for i := 0; i < 100 && !s.deviating(); i++ {
				w.deliver(changed[i%5])
			}
			if found := w.deliver(slices.Repeat(changed, 4)[:later]...); len(found) > 0 || !s.deviating() {
				t.Fatalf("%s, after %d: no window alarm, or %+v", name, later, found)
			}
			if found := w.deliver(slices.Repeat([]int{120, 135, 110}, 5)...); len(found) != 1 || !s.slow() {
				t.Errorf("%s, after %d: open %v, %+v", name, later, s.slow(), found)
			}
			w.deliver(slices.Repeat(usualLeadTimes, 5)...)
			if ends := w.Ended(); w.open > 0 || slices.ContainsFunc(ends, func(e Ended) bool { return e.How != EndedNormal }) {
				t.Errorf("%s, after %d: %d open after the recovery, %+v", name, later, w.open, ends)
			}
		}
	}
}

// nightly feeds a new analyzer 200 or more usual runs, and then one for each letter: "." is usual, "+" a fifth longer, and "x" four times as long.
func nightly(seed int, nights string) (*Analyzer, []Deviation) {
	a, r, factors := New(Config{}), rand.New(rand.NewPCG(uint64(seed), 4)), map[rune]float64{'.': 1, '+': 1.2, 'x': 4, 'X': 20}
	var all []Observation
	for i, night := range strings.Repeat(".", 200+seed) + nights {
		took := time.Duration(factors[night] * float64(time.Hour) * math.Exp(0.07*r.NormFloat64()))
		all = append(all, Observation{Entity: "backup:a", Step: "done", At: time.Date(2024, 1, 1+i, 3, 0, 0, 0, time.UTC), Timed: true, Latency: took})
	}
	return a, alarms(feed(a, all))
}

func TestNoAlarmOutlastsARelapsingSlowdown(t *testing.T) {
	for _, nights := range []string{"xx...xx..xx", "xx.....xx.....xx", "xxxxxxxxxx....xxx", "xxxxxxxxxx....x"} {
		for seed := range 40 {
			if a, found := nightly(seed, nights+strings.Repeat(".", 45)); len(found) == 0 || a.open > 0 {
				t.Errorf("%s, seed %d: %d alarms, %d still open", nights, seed, len(found), a.open)
			}
		}
	}
}

func TestSingleSlowRunsDoNotHideAMildSlowdown(t *testing.T) {
	for seed := range 20 {
		a, _ := nightly(seed, strings.Repeat("++++++++++x++++", 8))
		if !slices.ContainsFunc(a.Ended(), func(e Ended) bool { return e.At.Sub(e.From) > 14*oneDay }) && a.open == 0 {
			t.Errorf("seed %d: no lasting alarm", seed)
		}
	}
}
