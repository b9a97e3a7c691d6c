package analyzer

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// readings returns n numbers of a sensor, one every five minutes.
func readings(r *stat.Rand, from time.Time, n int, level float64) []Observation {
	all := make([]Observation, n)
	for i := range all {
		all[i] = Observation{Entity: "sensor:1", Step: "temperature", At: from.Add(time.Duration(i) * 5 * time.Minute), Value: level + r.Normal(), Valued: true}
	}
	return all
}

// proves E-2, E-4: the values of events without a duration are tested, and a jump is reported immediately, once, with
// its direction. The values of events with a duration are not tested.
func TestValues(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(31)
	before := readings(r, monday, 3000, 40)
	if found := alarms(feed(a, before)); len(found) > 0 {
		t.Fatalf("%+v", found[0])
	}
	at := ends(before).Add(5 * time.Minute)
	found := feed(a, readings(r, at, 60, 20))
	if len(found) != 1 || found[0].Channel != Value || found[0].Direction != "below" || found[0].At.Sub(at) > 30*time.Minute || found[0].Bits < 6 || len(found[0].Why) != 1 {
		t.Fatalf("%+v", found)
	}
	if found[0].Entity != "sensor:1" || found[0].Step != "temperature" || found[0].Bounded != (found[0].P <= found[0].Limit) || !found[0].Bounded {
		t.Errorf("%+v", found[0])
	}
	if n := a.Health().Values; n != 1 {
		t.Errorf("%d series of numbers", n)
	}
	timed := before[0]
	timed.Entity, timed.Timed, timed.Latency = "sensor:2", true, time.Second
	a.Observe(timed, timed.At)
	if n := a.Health().Values; n != 1 {
		t.Errorf("%d series of numbers: one of a step that says how long it took is watched", n)
	}
}

// proves E-4: noise raises at most 40 false alarms in 1,000 series-days, even if it is autocorrelated, uneven in
// spread or periodic.
func TestValuesOfNoise(t *testing.T) {
	testenv.Integration(t)
	series := testenv.Count(4, 20)
	if testenv.Race {
		series = 6
	}
	for name, f := range map[string]func(at time.Time, z, before float64) float64{
		"white":  func(_ time.Time, z, _ float64) float64 { return z },
		"red":    func(_ time.Time, z, before float64) float64 { return 0.9*before + z },
		"uneven": func(_ time.Time, z, _ float64) float64 { return math.Exp(0.5 * z) },
		"daily":  func(at time.Time, z, _ float64) float64 { return z + 10*math.Sin(2*math.Pi*float64(at.Hour())/24) },
	} {
		a, wrong, r := New(Config{}), 0, stat.NewRand(32)
		const days = 28
		for s := range series {
			x := 0.0
			for i := range days * 288 {
				at := monday.Add(time.Duration(i) * 5 * time.Minute)
				x = f(at, r.Normal(), x)
				a.value(&Observation{Entity: fmt.Sprint("sensor:", s), Step: "x", At: at, Value: 100 + x})
				if found := alarms(a.Found()); i > 7*288 {
					wrong += len(found)
				}
			}
		}
		if most := 1 + 40*series*(days-7)/1000; wrong > most {
			t.Errorf("%s: %d false alarms in %d series-days", name, wrong, series*(days-7))
		}
	}
}

// proves E-1, E-2: NaN, huge and out-of-order values do no harm. Of 100,000 numeric series, only as many as the limit
// allows are tracked.
func TestStrangeValues(t *testing.T) {
	a := New(Config{Values: 100, Series: 1000})
	for i, x := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), math.MaxFloat64, -math.MaxFloat64, 1, math.MaxFloat64} {
		at := monday.Add(time.Duration(i) * time.Minute)
		a.Observe(Observation{Entity: "sensor:1", Step: "x", At: at, Value: x, Valued: true}, at)
	}
	old := a.Health().Reordered
	a.Observe(Observation{Entity: "sensor:1", Step: "x", Case: "c", At: monday, Value: 1, Valued: true}, monday.Add(time.Hour))
	if got := a.Health().Reordered; got != old+1 {
		t.Errorf("%d older ones, not %d", got, old+1)
	}
	w, _ := a.values.Get(seriesID{entity: "sensor:1", step: "x"})
	if _, m := w.detector.Observe(monday.Add(time.Hour), 2); w.detector.N() != 5 || Finite(m.Size) != m.Size || Finite(m.Expected) != m.Expected {
		t.Errorf("%+v", m)
	}
	for i := range 10_000 {
		at := monday.Add(time.Duration(i) * time.Second)
		a.Observe(Observation{Entity: fmt.Sprint("sensor:", i), Step: "x", At: at, Value: 1, Valued: true}, at)
	}
	if h := a.Health(); h.Values != 100 || h.Evicted < 9900 {
		t.Errorf("%+v", h)
	}
}

// proves E-1: the attribute "value" is used only if it holds a number. Anything else is ignored, without affecting the
// rest of the event.
func TestValueFromEvent(t *testing.T) {
	for attrs, want := range map[string]Observation{
		`{"value": 12.5}`:                      {Value: 12.5, Valued: true},
		`{"value": "high", "latency_ms": 100}`: {Timed: true, Latency: 100 * time.Millisecond},
		`{"value": null}`:                      {},
		`{"value": 3, "duration_ms": 100}`:     {Timed: true, Latency: 100 * time.Millisecond, Value: 3, Valued: true},
		`{"value": 1e999}`:                     {},
	} {
		o, ok := FromEvent(&entropy.Event{Type: "reading", EntityID: "sensor:1", TS: monday, Attrs: []byte(attrs)})
		want.Entity, want.Step, want.At = "sensor:1", "reading", monday
		if !ok || o != want {
			t.Errorf("%s: %+v", attrs, o)
		}
	}
}

// proves E-4: a metric that skips samples raises no alarm, but one that stops does.
func TestSkippedSamples(t *testing.T) {
	for name, c := range map[string]struct {
		every   time.Duration
		skipped func(i int, r *stat.Rand) bool
	}{
		"every other one":      {time.Minute, func(i int, _ *stat.Rand) bool { return i%2 == 0 }},
		"one in ten":           {5 * time.Minute, func(i int, _ *stat.Rand) bool { return i%10 == 0 }},
		"at random":            {10 * time.Second, func(i int, r *stat.Rand) bool { return i%2 == 0 && r.Float64() < 0.4 }},
		"hourly, one in three": {time.Hour, func(i int, _ *stat.Rand) bool { return i%3 == 0 }},
	} {
		a, r := New(Config{}), stat.NewRand(33)
		var all []Observation
		for i := range 2500 {
			if i < 2000 || i > 2300 || !c.skipped(i, r) {
				all = append(all, Observation{Entity: "sensor:1", Step: "x", At: monday.Add(time.Duration(i) * c.every), Value: 40 + r.Normal(), Valued: true})
			}
		}
		if found := alarms(feed(a, all)); len(found) > 0 {
			t.Errorf("%s: %+v", name, found)
		}
		if found := alarms(a.Advance(ends(all).Add(30 * c.every))); len(found) != 1 || found[0].Channel != Missing {
			t.Errorf("%s: after it stopped: %+v", name, found)
		}
	}
}
