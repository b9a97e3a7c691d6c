package analyzer

import (
	"fmt"
	"math"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var monday = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

// feed passes the observations to the analyzer, advancing its clock to the time of each, and returns the deviations found.
func feed(a *Analyzer, all []Observation) (found []Deviation) {
	for _, o := range all {
		a.Observe(o, o.At)
		found = append(found, a.Advance(o.At)...)
	}
	return found
}

// alarms returns the deviations that count as alarms at the quiet (default) sensitivity setting.
func alarms(found []Deviation) []Deviation {
	return slices.DeleteFunc(found, func(d Deviation) bool { return !d.Bounded })
}

// ofWindows filters out the alarms about single runs, which may precede the alarm about the window that contains them.
func ofWindows(found []Deviation) []Deviation {
	return slices.DeleteFunc(found, func(d Deviation) bool { return d.Channel == Run })
}

// lognormal returns n timed observations, one every interval.
func lognormal(r *stat.Rand, from time.Time, n int, every time.Duration, median, sigma float64) []Observation {
	all := make([]Observation, n)
	for i := range all {
		ms := median * math.Exp(sigma*r.Normal())
		all[i] = Observation{Entity: "supplier:acme", Step: "respond", At: from.Add(time.Duration(i) * every),
			Timed: true, Latency: time.Duration(ms * float64(time.Millisecond))}
	}
	return all
}

func ends(all []Observation) time.Time { return all[len(all)-1].At }

// proves E-4: perfectly regular events raise no alarm, over a day or over a month.
func TestRegularIsSilent(t *testing.T) {
	testenv.Integration(t)
	a := New(Config{})
	var all []Observation
	for i := range 30 * 24 * 60 {
		at := monday.Add(time.Duration(i) * time.Minute)
		all = append(all, Observation{Entity: "probe:1", Step: "beat", At: at},
			Observation{Entity: "job:1", Step: "poll", At: at, Timed: true, Latency: 250 * time.Millisecond})
	}
	if found := feed(a, all); len(found) > 0 {
		t.Errorf("%d deviations, the first %+v", len(found), found[0])
	}
	if h := a.Health(); h.Tests == 0 {
		t.Errorf("nothing was tested: %+v", h)
	}
}

// proves E-4: each kind of change is detected within two windows and classified correctly, and nothing is reported
// before the change.
func TestChangesAreFoundAndNamed(t *testing.T) {
	tests := []struct {
		name               string
		median, sigma      float64
		channel, direction string
	}{
		{"twice as slow", 2000, 0.5, "location", "slower"},
		{"half as slow", 500, 0.5, "location", "faster"},
		{"chaotic", 1000, 1.2, "spread", "chaotic"},
		{"stuck", 1000, 0.1, "spread", "stuck"},
	}
	for _, tt := range tests {
		a, r := New(Config{}), stat.NewRand(1)
		before := lognormal(r, monday, 3000, time.Minute, 1000, 0.5)
		if found := feed(a, before); len(found) > 0 {
			t.Errorf("%s: before the change: %+v", tt.name, found[0])
		}
		after := lognormal(r, ends(before).Add(time.Minute), 150, time.Minute, tt.median, tt.sigma)
		found := feed(a, after)
		if len(found) != 1 || found[0].Channel != tt.channel || found[0].Direction != tt.direction || len(found[0].Why) == 0 {
			t.Errorf("%s: %+v", tt.name, found)
		}
	}
}

// proves E-4: a distribution that changes its shape but keeps its mean is detected and classified correctly.
func TestSameMeanOtherShape(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(2)
	before := lognormal(r, monday, 3000, time.Minute, 1000, 0.3)
	feed(a, before)
	mean := 1000 * math.Exp(0.3*0.3/2)
	after := lognormal(r, ends(before).Add(time.Minute), 200, time.Minute, 1000, 0.05)
	for i := range after { // two humps around the same mean
		share := 0.6
		if i%2 == 1 {
			share = 1.4
		}
		after[i].Latency = time.Duration(share * mean * float64(after[i].Latency) / 1000)
	}
	found := feed(a, after)
	if len(found) != 1 || found[0].Channel != "shape" && found[0].Channel != "spread" {
		t.Fatalf("%+v", found)
	}
	if found[0].JSD < 0.1 {
		t.Errorf("%.3f bits apart", found[0].JSD)
	}
}

// proves E-3: windows are not learned while a deviation is open, so the old baseline is intact when it ends. A
// deviation that does not end becomes the new baseline.
func TestDeviationsDoNotTeach(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(3)
	before := lognormal(r, monday, 15*24*60, time.Minute, 1000, 0.5)
	if found := feed(a, before); len(found) > 0 {
		t.Fatalf("%+v", found)
	}
	slow := lognormal(r, ends(before).Add(time.Minute), 6000, time.Minute, 3000, 0.5)
	if found := ofWindows(feed(a, slow)); len(found) != 1 {
		t.Fatalf("%d deviations instead of the one that stays open", len(found))
	}
	back := lognormal(r, ends(slow).Add(time.Minute), 500, time.Minute, 1000, 0.5)
	if found := feed(a, back); len(found) != 0 || a.Health().Open != 0 {
		t.Fatalf("the old normal was forgotten: %+v, %d open", found, a.Health().Open)
	}
	forever := lognormal(r, ends(back).Add(time.Minute), 26*24*60, time.Minute, 3000, 0.5)
	if found := ofWindows(feed(a, forever)); len(found) != 1 || a.Health().Open != 0 {
		t.Errorf("after 26 days: %d deviations, %d open: %+v", len(found), a.Health().Open, found)
	}
}

// proves E-3: a night that is always slower than the day is not a deviation,
// and a day as slow as a night is.
func TestSeasonIsNormal(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(4)
	median := func(at time.Time) float64 {
		if at.Hour() < 6 {
			return 4000
		}
		return 1000
	}
	day := func(from time.Time, n int, m func(time.Time) float64) []Observation {
		all := lognormal(r, from, n, time.Minute, 1, 0.4)
		for i := range all {
			all[i].Latency = time.Duration(float64(all[i].Latency) * m(all[i].At))
		}
		return all
	}
	learned := day(monday, 35*24*60, median)
	var late []Deviation
	for _, d := range feed(a, learned) {
		if d.At.Sub(monday) > 14*24*time.Hour {
			late = append(late, d)
		}
	}
	if len(late) > 0 {
		t.Errorf("after two weeks: %+v", late[0])
	}
	noon := ends(learned).Add(12*time.Hour + time.Minute)
	if found := feed(a, day(noon, 120, func(time.Time) float64 { return 4000 })); len(found) != 1 || found[0].Channel != "location" {
		t.Errorf("a day like a night: %+v", found)
	}
}

// chain returns the observations of one case: steps a minute apart, each gap
// times a factor around 1.
func chain(r *stat.Rand, id string, from time.Time, steps ...string) []Observation {
	var all []Observation
	for i, s := range steps {
		if i > 0 {
			from = from.Add(time.Duration(float64(time.Minute) * math.Exp(0.3*r.Normal())))
		}
		all = append(all, Observation{Entity: "order:*shop", Step: s, Case: id, At: from, Last: i == len(steps)-1})
	}
	return all
}

// proves E-4: a missing step is detected within its expected gap, and a transition that was never seen is detected at
// once. Both reports say what was expected.
func TestVanishedAndUnseen(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(5)
	at := monday
	for i := range 2000 {
		if found := feed(a, chain(r, fmt.Sprint(i), at, "pick", "pack", "ship")); len(found) > 0 {
			for _, d := range found {
				if d.Channel != Late || i < 50 {
					t.Fatalf("case %d: %+v", i, d)
				}
			}
		}
		at = at.Add(10 * time.Minute)
	}
	half := chain(r, "half", at, "pick", "pack", "ship")[:2]
	feed(a, half)
	p, ok := a.Predict("half")
	if !ok || len(p.Next) == 0 || p.Next[0].Step != "ship" || p.Next[0].P < 0.99 {
		t.Fatalf("predicted %+v", p)
	}
	limit := time.Duration(1.5 * float64(p.Expect.P99))
	if p.Expect.P99 > 4*time.Minute || p.Deadline.Sub(ends(half)) > limit {
		t.Errorf("99 %% gap %v, deadline after %v", p.Expect.P99, p.Deadline.Sub(ends(half)))
	}
	found := a.Advance(ends(half).Add(limit))
	if !slices.ContainsFunc(found, func(d Deviation) bool { return d.Channel == Missing && d.Step == "pack" && d.Cases[0] == "half" }) {
		t.Fatalf("missing: %+v", found)
	}
	at = at.Add(time.Hour)
	certain := slices.DeleteFunc(a.Advance(at), func(d Deviation) bool { return d.Step == "pick" }) // ignore the report that no new case began
	if len(certain) != 1 || certain[0].Channel != Missing || !certain[0].Bounded {
		t.Errorf("an hour later it is not certain: %+v", certain)
	}
	odd := feed(a, chain(r, "odd", at, "pick", "ship"))
	if len(odd) != 2 || odd[0].Channel != Unseen || odd[0].Bits < 12 || odd[1].Channel != Sequence || !odd[1].Bounded {
		t.Errorf("unseen: %+v", odd)
	}
}

// proves E-4: a recurring event that stops is reported missing within 1.5 times its 99th-percentile gap, but not after
// a gap of normal length.
func TestSilenceIsMissed(t *testing.T) {
	a := New(Config{})
	var all []Observation
	for i := range 100 {
		all = append(all, Observation{Entity: "file:daily", Step: "arrived", At: monday.Add(time.Duration(i) * time.Hour)})
	}
	if found := feed(a, all); len(found) > 0 {
		t.Fatalf("%+v", found)
	}
	if found := a.Advance(ends(all).Add(time.Hour)); len(found) > 0 {
		t.Errorf("after an hour: %+v", found)
	}
	var missing bool
	for _, d := range a.Advance(ends(all).Add(time.Duration(1.5 * 1.25 * float64(time.Hour)))) {
		missing = missing || d.Channel == Missing
	}
	if !missing {
		t.Error("it is not missed")
	}
}

// proves E-1, E-2: duplicate, future-dated and out-of-order events are counted, and do not distort the baselines.
func TestBadInput(t *testing.T) {
	clean, dirty := New(Config{}), New(Config{})
	r := stat.NewRand(6)
	all := lognormal(r, monday, 2000, time.Minute, 1000, 0.5)
	for i := range all {
		all[i].Key = fmt.Sprint(i)
	}
	feed(clean, all)
	for i, o := range all {
		dirty.Observe(o, o.At)
		dirty.Observe(o, o.At)
		if i%10 == 0 {
			future := o
			future.Key, future.At = "f"+o.Key, o.At.AddDate(7, 0, 0)
			if !dirty.Observe(future, o.At).Skewed {
				t.Fatal("an event seven years ahead is believed")
			}
		}
		dirty.Advance(o.At)
	}
	h := dirty.Health()
	if h.Duplicates != 2000 || h.Skewed != 200 {
		t.Errorf("%+v", h)
	}
	x, y := clean.seriesFor(seriesID{entity: "supplier:acme", step: "respond"}), dirty.seriesFor(seriesID{entity: "supplier:acme", step: "respond"})
	if !reflect.DeepEqual(x.base, y.base) {
		t.Error("the baselines differ")
	}
	dirty.Observe(Observation{Entity: "order:1", Step: "b", Case: "c", At: monday.Add(time.Hour)}, monday.AddDate(0, 1, 0))
	if got := dirty.Observe(Observation{Entity: "order:1", Step: "a", Case: "c", At: monday}, monday.AddDate(0, 1, 0)); !got.Reordered {
		t.Errorf("%+v", got)
	}
}

// proves E-2: memory stays bounded with ten times as many entities as the limit allows. The least recently active ones
// are evicted, and the evictions are counted.
func TestManyEntities(t *testing.T) {
	testenv.Integration(t)
	n := testenv.Count(50_000, 200_000)
	room := n / 10
	a := New(Config{Series: room, Cases: room, Remember: room / 2})

	for i := range n {
		at := monday.Add(time.Duration(i) * time.Second)
		id := fmt.Sprint(i)
		a.Observe(Observation{Entity: "job:" + id, Step: "done", Case: id, Key: id, At: at, Timed: true, Latency: time.Second}, at)
	}
	h := a.Health()
	if h.Series != room || h.Evicted != uint64(n+1-room) || h.Cases > room || len(*a.waits[""]) > room {
		t.Errorf("%+v, %d waits", h, len(*a.waits[""]))
	}
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	if m.HeapAlloc > testenv.Count[uint64](25, 100)<<20 {
		t.Errorf("%d MiB are held", m.HeapAlloc>>20)
	}
	runtime.KeepAlive(a)
}

// proves that the analyzer is pure: the same events give the same answers, in the same order, regardless of map iteration order.
func TestSameEventsSameAnswers(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	run := func() (found []Deviation, health Health) {
		a := New(Config{})
		c := generate.Config{Seed: 3, Days: 6, Entities: 12, Overlays: []generate.Overlay{
			{Kind: generate.Incident, Entity: -1, From: 80 * time.Hour, For: 6 * time.Hour},
			{Kind: generate.Skip, Entity: 2, Step: "check", From: 100 * time.Hour, For: 20 * time.Hour},
		}}
		for e := range c.Events() {
			if e.Absent {
				continue
			}
			a.Observe(Observation{Entity: e.Entity, Step: e.Step, Case: e.Case, At: e.At, Timed: true, Latency: e.Took, Last: e.Step == "deliver"}, e.At)
			found = append(found, a.Advance(e.At)...)
		}
		return found, a.Health()
	}
	found, health := run()
	again, healthAgain := run()
	if len(found) == 0 || !reflect.DeepEqual(found, again) || health != healthAgain {
		t.Errorf("%d deviations, then %d; %+v, then %+v", len(found), len(again), health, healthAgain)
	}
}

// proves E-1: an entity that has the same name as a kind-wide series is not confused with that series.
func TestEntityNamedLikeItsKind(t *testing.T) {
	a := New(Config{})
	for i := range 30 {
		a.Observe(Observation{Entity: "job:*", Step: "done", At: monday.Add(time.Duration(i) * time.Minute), Timed: true, Latency: time.Second}, monday.Add(time.Hour))
	}
	if h := a.Health(); h.Series != 2 {
		t.Errorf("%d series, not its own and its kind's", h.Series)
	}
}

// proves E-5: the analyzer ignores its own findings as input, and builds observations from the envelopes of other events.
func TestFromEvent(t *testing.T) {
	if _, ok := FromEvent(&entropy.Event{Type: "entropy.deviation", EntityID: "job:1"}); ok {
		t.Error("its own event is taken")
	}
	o, ok := FromEvent(&entropy.Event{Type: "step.completed", EntityID: "job:1", CorrelationID: "c", TS: monday,
		Tags: map[string]string{"step": "build"}, Attrs: []byte(`{"latency_ms": 1500, "x": "y"}`)})
	if want := (Observation{Entity: "job:1", Step: "build", Case: "c", At: monday, Timed: true, Latency: 1500 * time.Millisecond}); !ok || o != want {
		t.Errorf("%+v", o)
	}
}

func TestQuotedMeasurements(t *testing.T) {
	for text, want := range map[string]float64{`"1.5"`: 1.5, `"  2e3 "`: 2000, `"NaN"`: 0, `"Inf"`: 0, `"0x10"`: 0, `""`: 0, `"n/a"`: 0} {
		o, _ := FromEvent(&entropy.Event{Type: "run", EntityID: "job:1", Attrs: fmt.Appendf(nil, `{"latency_sec":%s,"value":%[1]s}`, text)})
		if o.Value != want || o.Latency.Seconds() != want || o.Valued != (want > 0) || o.Timed != (want > 0) {
			t.Errorf("%s: %+v", text, o)
		}
	}
}

// proves E-2: processing one event takes microseconds. The benchmark prints the exact time.
func BenchmarkObserve(b *testing.B) {
	a, r := New(Config{}), stat.NewRand(7)
	all := lognormal(r, monday, 100_000, time.Second, 1000, 0.5)
	for i := range all {
		all[i].Entity = fmt.Sprint("supplier:", i%100)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		o := all[i%len(all)]
		a.Observe(o, o.At)
	}
}
