package forecast

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"
)

const day = 24 * time.Hour

var monday = time.Date(2025, 1, 6, 0, 0, 0, 0, time.UTC)

// said is an alarm or an end, and the number of its value.
type said struct {
	event Event
	row   int
}

// replay observes n values with 5% of noise, and returns the events from a given row on, without hints.
func replay(seed uint64, start time.Time, every time.Duration, from, n int, level func(row int, at time.Time) float64) (all []said) {
	d, r := &Detector{Hold: 21 * day}, rand.New(rand.NewPCG(seed, 1))
	for row := range n {
		at := start.Add(time.Duration(row) * every)
		if event, _ := d.Observe(at, level(row, at)*(1+0.05*r.NormFloat64())); event > Hint && row >= from {
			all = append(all, said{event, row})
		}
	}
	return all
}

func feed(_ int, at time.Time) float64 {
	if at.Weekday() == time.Saturday || at.Weekday() == time.Sunday {
		return 3000
	}
	return 10_000
}

func shop(_ int, at time.Time) float64 {
	if at.Hour() < 8 || at.Hour() >= 20 {
		return 50
	}
	return 1000
}

// during multiplies some rows of a series by a factor.
func during(level func(int, time.Time) float64, from, to int, factor float64) func(int, time.Time) float64 {
	return func(row int, at time.Time) float64 {
		if row >= from && row < to {
			return factor * level(row, at)
		}
		return level(row, at)
	}
}

// proves E-4: a loss within the daily range is one episode, which a quiet night or weekend does not end.
func TestLossesWithinTheRange(t *testing.T) {
	for name, c := range map[string]struct {
		level            func(int, time.Time) float64
		every            time.Duration
		from, to         int
		factor           float64
		alarmBy, endedBy int
	}{
		"an empty feed":            {feed, day, 91, 105, 0, 91, 105},
		"half a feed":              {feed, day, 70, 84, 0.5, 70, 84},
		"a shop for eight hours":   {shop, time.Hour, 753, 761, 0, 756, 778},
		"a shop for four days":     {shop, time.Hour, 753, 849, 0, 756, 866},
		"a shop, minute by minute": {shop, time.Minute, 30*1440 + 600, 32*1440 + 600, 0, 30*1440 + 603, 32*1440 + 620},
	} {
		for seed := range uint64(10) {
			got := replay(seed, monday, c.every, c.from, c.endedBy+1, during(c.level, c.from, c.to, c.factor))
			if len(got) != 2 || got[0].event != Alarm || got[0].row > c.alarmBy || got[1].event != Normal || got[1].row < c.to {
				t.Errorf("%s, seed %d: %v", name, seed, got)
			}
		}
	}
}

// proves E-3: a lasting change of a series with a rhythm is one episode, and ends as adopted.
func TestLastingChangeOfARhythm(t *testing.T) {
	for _, factor := range []float64{0, 0.5, 3} {
		for every, level := range map[time.Duration]func(int, time.Time) float64{day: feed, time.Hour: shop} {
			from := int(140 * day / every)
			got := replay(1, monday, every, from, 2*from, during(level, from, 2*from, factor))
			if n := len(got); n < 2 || n > 3 || got[n-2].event != Alarm || got[n-1].event != Adopted {
				t.Errorf("times %v, every %v: %v", factor, every, got)
			}
		}
	}
}

// proves E-4: a fault that begins soon after another has ended is reported once it lasts.
func TestRelapseIsReported(t *testing.T) {
	flat := func(int, time.Time) float64 { return 100 }
	got := replay(1, monday, time.Minute, 5000, 5300, during(during(flat, 5000, 5001, 3), 5100, 5300, 2))
	if fmt.Sprint(got) != fmt.Sprint([]said{{Alarm, 5000}, {Normal, 5016}, {Alarm, 5103}}) {
		t.Error(got)
	}
}

// exact observes a value every period, and returns the events without hints.
func exact(every time.Duration, n int, value func(row int) float64) (all []said) {
	d := &Detector{Hold: 21 * day}
	for row := range n {
		if event, _ := d.Observe(monday.Add(time.Duration(row)*every), value(row)); event > Hint {
			all = append(all, said{event, row})
		}
	}
	return all
}

// proves E-4: a gauge that is down three times in ten is not called normal until it stays up.
func TestIntermittentFault(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 4))
		got := exact(5*time.Minute, 4200, func(row int) float64 {
			if row >= 2880 && row < 3744 && r.Float64() < 0.3 {
				return 0
			}
			return 1
		})
		got = slices.DeleteFunc(got, func(s said) bool { return s.event != Normal || s.row < 2920 }) // its first values may be a blip
		if len(got) != 1 || got[0].row < 3744 {
			t.Errorf("seed %d: %v", seed, got)
		}
	}
}

// proves E-3: eight bad values of a weekly series are not adopted, so its recovery is no alarm.
func TestRareValuesAreNotAdoptedEarly(t *testing.T) {
	got := replay(1, monday, 7*day, 45, 70, during(func(int, time.Time) float64 { return 5e4 }, 45, 53, 0.5))
	if fmt.Sprint(got) != fmt.Sprint([]said{{Alarm, 45}, {Normal, 53}}) {
		t.Error(got)
	}
}

// proves E-4: one or two errors on a day are normal for a count that is mostly zero, and ten are not.
func TestRareCounts(t *testing.T) {
	counts := map[int]float64{3: 1, 40: 1, 55: 2, 90: 1, 95: 2, 110: 10}
	if got := exact(day, 111, func(row int) float64 { return counts[row] }); len(got) != 1 || got[0].row != 110 {
		t.Error(got)
	}
}

// proves E-4: a flag's outages are reported from their third value and end as normal, whichever value is healthy. A blip
// is not reported, and hides nothing.
func TestFlags(t *testing.T) {
	for _, every := range []time.Duration{5 * time.Minute, time.Hour, day} {
		for _, healthy := range []float64{0, 1} {
			got := exact(every, 3000, func(row int) float64 {
				if row == 950 || row >= 1000 && row < 1010 || row >= 1500 && row < 1510 {
					return 1 - healthy
				}
				return healthy
			})
			if len(got) != 4 || got[0] != (said{Alarm, 1002}) || got[1].event != Normal || got[1].row < 1010 || got[2] != (said{Alarm, 1502}) || got[3].event != Normal {
				t.Errorf("every %v, healthy at %v: %v", every, healthy, got)
			}
		}
	}
}

// proves E-4: a steady value that is rounded raises hardly an alarm.
func TestRoundedValues(t *testing.T) {
	for level, unit := range map[float64]float64{21: 1, 0: 0.001} {
		r := rand.New(rand.NewPCG(1, 5))
		if got := exact(10*time.Minute, 60*144, func(int) float64 { return level + unit*math.Round(0.2*r.NormFloat64()) }); len(got) > 2 {
			t.Errorf("in steps of %v: %v", unit, got)
		}
	}
}

// proves E-3: an outage in a series' first week is not adopted, so its recovery is no alarm.
func TestEarlyOutage(t *testing.T) {
	got := replay(1, monday, time.Hour, 48, 50*24, during(func(int, time.Time) float64 { return 250 }, 132, 228, 0))
	if len(got) != 2 || got[0] != (said{Alarm, 132}) || got[1].event != Normal {
		t.Error(got)
	}
}

// proves E-4: a new nightly batch of varying size becomes normal, and keeps no later alarm open.
func TestNightlyBatch(t *testing.T) {
	const outage = 50*24 + 10
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 6))
		batch := func(row int, at time.Time) float64 {
			if at.Hour() == 2 && row > 9*24 {
				return 700 + 200*r.Float64()
			}
			return 100
		}
		got := replay(seed, monday, time.Hour, 35*24, 60*24, during(batch, outage, outage+72, 0))
		if n := len(got); n < 2 || got[0].row < outage || got[n-1].event != Normal || got[n-1].row > outage+120 {
			t.Errorf("seed %d: %v", seed, got)
		}
	}
}

// proves E-4: a rhythm that follows the local time raises no alarm when the clocks change.
func TestClocksChange(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	if got := replay(1, monday.In(berlin), time.Hour, 30*24, 330*24, shop); len(got) > 0 {
		t.Error(got)
	}
}

// proves E-4: a count that is mostly zero has few alarms about its usual bursts, and one about a far larger burst.
func TestSpikyCounts(t *testing.T) {
	const series, days = 20, 49
	alarms := 0
	for seed := range uint64(series) {
		d, r := &Detector{Hold: 21 * day}, rand.New(rand.NewPCG(seed, 2))
		for row := range days * 288 {
			x := 0.0
			if r.Float64() < 0.05 {
				x = math.Ceil(3 * math.Exp(0.8*r.NormFloat64()))
			}
			if event, _ := d.Observe(monday.Add(time.Duration(row)*5*time.Minute), x); event == Alarm && row >= 7*288 {
				alarms++
			}
		}
		if event, _ := d.Observe(monday.Add(days*day), 1000); event != Alarm {
			t.Errorf("seed %d: no alarm", seed)
		}
	}
	if most := 100 * series * (days - 7) / 1000; alarms > most {
		t.Errorf("%d alarms, want at most %d", alarms, most)
	}
}

func BenchmarkObserve(b *testing.B) {
	d, r, at := &Detector{Hold: 21 * day}, rand.New(rand.NewPCG(1, 3)), monday
	for b.Loop() {
		at = at.Add(time.Minute)
		d.Observe(at, 100+r.NormFloat64())
	}
}
