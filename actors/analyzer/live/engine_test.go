package live

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// orders generates three-step cases. Each of n entities starts one every ten minutes.
func orders(system string, n int, from time.Time, span time.Duration, r *stat.Rand) (all []entropy.Event) {
	for at := from; at.Before(from.Add(span)); at = at.Add(10 * time.Minute) {
		for i := range n {
			entity, id := fmt.Sprintf("order:%s%d", system, i), fmt.Sprintf("%s-%d-%d", system, i, at.Unix())
			t := at.Add(time.Duration(i) * time.Second)
			for _, name := range []string{"taken", "packed", "sent"} {
				all = append(all, step(system, entity, name, id, t))
				t = t.Add(time.Minute + time.Duration(float64(10*time.Second)*r.Float64()))
			}
		}
	}
	sortByTime(all)
	return all
}

func sortByTime(all []entropy.Event) {
	slices.SortStableFunc(all, func(a, b entropy.Event) int { return cmp.Or(a.TS.Compare(b.TS), cmp.Compare(a.ID, b.ID)) })
}

// play records each event half a second after its timestamp, and ticks the wall clock every ten seconds.
func (r *rig) play(events []entropy.Event, until time.Time) {
	r.t.Helper()
	if len(events) == 0 {
		return
	}
	now := events[0].TS
	for i := 0; now.Before(until) || i < len(events); now = now.Add(10 * time.Second) {
		for ; i < len(events) && events[i].TS.Add(500*time.Millisecond).Before(now); i++ {
			r.ledger.put(r.t, events[i].TS.Add(500*time.Millisecond), events[i])
		}
		r.tick(now)
	}
}

// proves E-4, E-7: after days of perfectly regular events, another such day raises no alarm, and neither does the
// following night.
func TestARegularDayIsSilent(t *testing.T) {
	testenv.SkipUnderRace(t)
	r := newRig(t, settings())
	r.play(orders("shop", 5, day0, 3*24*time.Hour, stat.NewRand(1)), day0.Add(3*24*time.Hour))
	if found := r.deviations(""); len(found) > 0 {
		t.Errorf("found %d, the first: %+v", len(found), found[0])
	}
	if h := r.engine.health(); h.Events != 3*144*5*3 {
		t.Errorf("it saw %d events", h.Events)
	}
}

// proves E-4: a missing step is detected within its expected gap even if no other event arrives, and the deviation ends
// when the step arrives.
func TestAStepThatVanishes(t *testing.T) {
	r := newRig(t, settings())
	events := orders("shop", 1, day0, 2*24*time.Hour, stat.NewRand(1))
	last := events[len(events)-1] // the last parcel is not sent
	packed := events[len(events)-2].TS
	r.play(events[:len(events)-1], packed.Add(time.Second))
	for now := packed; now.Before(packed.Add(3 * time.Minute)); now = now.Add(10 * time.Second) {
		r.tick(now)
	}
	found := r.deviations(analyzer.Missing)
	if len(found) != 1 || found[0].CorrelationID != last.CorrelationID || found[0].Step != "packed" || !found[0].Open {
		t.Fatalf("found %+v", found)
	}
	x := found[0].Expected
	if waited := found[0].At.Sub(packed); waited > time.Duration(1.51*float64(x.P99))*time.Millisecond {
		t.Errorf("found after %v, the 99 %% gap is %d ms", waited, x.P99)
	}
	r.ledger.put(t, packed.Add(4*time.Minute), step("shop", last.EntityID, "sent", last.CorrelationID, packed.Add(4*time.Minute)))
	if found = r.deviations(analyzer.Missing); found[0].Open || found[0].Ended != analyzer.EndedCame {
		t.Errorf("it came: %+v", found[0])
	}
}

// proves E-4: a step that becomes both late and missing between two clock ticks is reported in that order, and ends up
// listed as missing.
func TestLateThenMissing(t *testing.T) {
	r := newRig(t, settings())
	events := orders("shop", 1, day0, 2*24*time.Hour, stat.NewRand(1))
	packed := events[len(events)-2].TS
	r.play(events[:len(events)-1], packed.Add(time.Second))
	r.tick(packed.Add(14 * time.Minute)) // a single tick
	var open []entropy.Deviation
	channels := map[string]bool{}
	for _, d := range r.deviations("") {
		channels[d.Channel] = true
		if d.Open {
			open = append(open, d)
		}
	}
	if len(open) != 1 || open[0].Channel != analyzer.Missing || !channels[analyzer.Late] {
		t.Errorf("open are %+v of %v", open, channels)
	}
}

// proves E-4: a dead connector makes no case late. Its source is reported silent once, and events from other sources
// are evaluated as before.
func TestADeadConnector(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	r := newRig(t, settings())
	const days = 2
	n := testenv.Count(20, 40)
	dead := orders("dead", n, day0, days*24*time.Hour, stat.NewRand(1))
	alive := orders("alive", 5, day0, days*24*time.Hour+6*time.Hour, stat.NewRand(2))
	end := day0.Add(days * 24 * time.Hour).Add(-30 * time.Second) // in the middle of n orders
	dead = slices.DeleteFunc(dead, func(e entropy.Event) bool { return e.TS.After(end) })
	gone := alive[len(alive)-1] // one step from the live source is missing too
	alive = slices.DeleteFunc(alive, func(e entropy.Event) bool { return e.ID == gone.ID })
	all := append(dead, alive...)
	sortByTime(all)
	r.play(all, end.Add(6*time.Hour))
	late := 0
	for _, d := range r.deviations("") {
		if strings.HasPrefix(d.EntityID, "order:dead") {
			late++
		}
	}
	silent := r.ledger.all(t, analysis.EntropySourceSilent)
	if late > n/20 || len(silent) != 1 {
		t.Errorf("%d of the dead source's orders are late, %d sources silent", late, len(silent))
	}
	for _, e := range silent {
		if e.EntityID != "source:dead" {
			t.Errorf("silent is %s", e.EntityID)
		}
	}
	for i := range 3 { // a restart must not repeat the report
		r.restart(end.Add(time.Duration(7+i) * time.Hour))
		r.tick(end.Add(time.Duration(7+i)*time.Hour + 50*time.Minute))
	}
	said := 0
	for _, e := range r.ledger.all(t, analysis.EntropySourceSilent) {
		if e.EntityID == "source:dead" {
			said++
		}
	}
	if said != 1 {
		t.Errorf("it was said %d times after restarts", said)
	}
	if found := r.deviations(analyzer.Missing); !slices.ContainsFunc(found, func(d entropy.Deviation) bool { return d.CorrelationID == gone.CorrelationID }) {
		t.Errorf("what is missing of the other source was not found: %+v", found)
	}
}

// proves E-3: importing several files of history in turn, each starting from the same early date, makes no case late.
func TestFilesOneAfterTheOther(t *testing.T) {
	testenv.SkipUnderRace(t)
	r := newRig(t, settings())
	now := day0.AddDate(0, 6, 0)
	for i := range 5 {
		file := orders("file", 1, day0, 5*24*time.Hour, stat.NewRand(uint64(i)))
		for j := range file {
			file[j].EntityID = fmt.Sprintf("order:%d", i)
			file[j].CorrelationID = fmt.Sprintf("%d/%s", i, file[j].CorrelationID)
		}
		for j := 0; j < len(file); j += 100 {
			r.ledger.put(t, now, file[j:min(len(file), j+100)]...)
			now = now.Add(time.Second)
			r.tick(now)
		}
	}
	if found := r.deviations(""); len(found) > 0 {
		t.Errorf("found %d, the first: %+v", len(found), found[0])
	}
	if h := r.engine.health(); h.Events != 5*5*144*3 || h.Reordered > 0 {
		t.Errorf("%+v", h)
	}
}

// history fills a ledger with three days of events, some of them late or missing. Meanwhile it kills the engine and
// ticks the clock at random times.
func history(t *testing.T, seed uint64) *rig {
	r, rand := newRig(t, settings()), stat.NewRand(seed)
	events := orders("shop", 8, day0, 3*24*time.Hour, rand)
	events = append(events, orders("depot", 3, day0.Add(time.Hour), 3*24*time.Hour, rand)...)
	sortByTime(events)
	now := day0
	kills := 0
	for _, e := range events {
		switch x := rand.Float64(); {
		case x < 0.002:
			continue // it never happens
		case x < 0.004:
			e.TS = e.TS.Add(time.Duration(rand.Float64() * float64(20*time.Minute))) // the event is late
		}
		if received := e.TS.Add(time.Duration(rand.Float64() * float64(3*time.Second))); received.After(now) {
			now = received
		}
		r.ledger.put(t, now, e)
		switch x := rand.Float64(); {
		case x < 0.0003:
			page, _ := r.ledger.Events(t.Context(), entropy.LedgerFilter{After: r.engine.row, Limit: 1 + rand.IntN(5)})
			for i := range page.Entries { // the engine is killed before it records its findings
				r.engine.takeRow(&page.Entries[i])
			}
			now = now.Add(time.Duration(rand.Float64() * float64(10*time.Minute)))
			r.restart(now)
			kills++
		case x < 0.3:
			r.tick(now)
		case x < 0.4:
			r.drain(now)
		}
	}
	r.tick(now.Add(time.Hour))
	if kills == 0 {
		t.Fatal("it was never killed")
	}
	return r
}

// proves E-5, P-1: regardless of when the analyzer is killed and when its clock ticks, a replay of the whole ledger
// yields exactly the recorded findings and the same learned state.
func TestReplayFindsTheSame(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	for seed := range testenv.Count[uint64](1, 3) {
		r := history(t, seed+1)
		again := &rig{t: t, ledger: newMemory(), engine: newEngine(r.config.withDefaults()), config: r.config}
		found := map[string]string{}
		for i := range r.ledger.rows {
			again.engine.takeRow(&r.ledger.rows[i])
			keep(t, found, again.engine.out)
			again.engine.out = nil
		}
		again.engine.tick(r.engine.mark)
		keep(t, found, again.engine.out)
		recorded := map[string]string{}
		for _, typ := range []string{analysis.EntropyDeviation, analysis.EntropyRecovered, analysis.EntropySourceSilent} {
			for id, e := range r.ledger.all(t, typ) {
				recorded[id] = e.IdempotencyKey
			}
		}
		if len(recorded) < 20 {
			t.Errorf("seed %d: only %d findings", seed+1, len(recorded))
		}
		if !maps.Equal(found, recorded) {
			t.Errorf("seed %d: %d found again of %d; missing %v, too many %v", seed+1, len(found), len(recorded), less(recorded, found), less(found, recorded))
		}
		if a, b := r.engine.analyzer.Digest(), again.engine.analyzer.Digest(); a != b {
			t.Errorf("seed %d: it has learned something else", seed+1)
		}
	}
}

func keep(t *testing.T, into map[string]string, events []entropy.Event) {
	t.Helper()
	for _, e := range events {
		if e.Type != analysis.EntropyPhi && e.Type != analysis.EntropyPredicted {
			into[e.ID] = e.IdempotencyKey
		}
	}
}

// less returns up to five of the values in a whose keys are missing from b, sorted.
func less(a, b map[string]string) (keys []string) {
	for id, key := range a {
		if _, ok := b[id]; !ok && len(keys) < 5 {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// proves E-1, E-7: bad events are not learned and cause no findings. These are events dated years ahead, out of order,
// duplicated or without an entity, and external events that imitate the analyzer's own.
func TestRubbish(t *testing.T) {
	clean, dirty := newRig(t, settings()), newRig(t, settings())
	serial = 0
	events := orders("shop", 3, day0, 24*time.Hour, stat.NewRand(1))
	clean.play(events, day0.Add(24*time.Hour))
	for i := range events {
		if i%5 != 0 {
			continue
		}
		future := step("shop", events[i].EntityID, "taken", events[i].CorrelationID, events[i].TS.AddDate(30, 0, 0))
		forged := step("shop", "order:x", "x", "x", events[i].TS)
		forged.Type = analysis.EntropyDeviation
		forged.Attrs = json.RawMessage(`{"step":"x","channel":"late","bits":64}`)
		nobody := step("shop", "", "x", "x", events[i].TS)
		dirty.ledger.put(t, events[i].TS.Add(-time.Minute), future, forged, nobody)
	}
	long := strings.Repeat("ü", 100_000)
	if x := shortenName(long); len(x) > maxName || shortenName(long+"x") == x || !utf8.ValidString(x) {
		t.Fatalf("a long name is %d bytes: %q", len(x), x)
	}
	dirty.play(events, day0.Add(24*time.Hour))
	if found := dirty.deviations(""); len(found) > 0 {
		t.Errorf("found %+v", found[0])
	}
	h := dirty.engine.health()
	if h.Skewed == 0 || h.Events != clean.engine.health().Events {
		t.Errorf("%+v", h)
	}
	for _, s := range dirty.engine.order {
		if s.top.Year() != 2026 {
			t.Errorf("the time of %s is %v", s.system, s.top)
		}
	}
}

// proves E-8: accepting a deviation as the new normal ends it. The request is a ledger row, so a replay ends the deviation too.
func TestTheNewNormal(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	r := newRig(t, settings())
	at, n := day0, 0
	run := func(cases int, took time.Duration) {
		for range cases {
			id := fmt.Sprintf("c%d", n)
			n++
			jitter := time.Duration(n%7) * took / 50
			r.ledger.put(t, at.Add(took+jitter), step("web", "service:api", "asked", id, at), step("web", "service:api", "answered", id, at.Add(took+jitter)))
			at = at.Add(time.Minute)
		}
		r.drain(at)
	}
	run(6000, time.Second)
	run(400, 20*time.Second)
	open := func() (all []entropy.Deviation) {
		for _, d := range r.deviations("") {
			if d.Open && d.EntityID == "service:api" && d.Channel != analyzer.Late && d.Channel != analyzer.Missing {
				all = append(all, d)
			}
		}
		return all
	}
	before := open()
	if len(before) == 0 {
		t.Fatal("twenty times slower is no deviation")
	}
	for _, d := range before {
		e, err := event(analysis.EntropyAdopted, d.EntityID, "adopted:"+d.ID, at, nil, analysis.AdoptedAttrs{Step: d.Step, By: "admin:me"})
		if err != nil {
			t.Fatal(err)
		}
		r.engine.out = append(r.engine.out, e)
	}
	r.record(at)
	r.drain(at)
	if left := open(); len(left) > 0 {
		t.Errorf("still open: %+v", left)
	}
	for _, d := range r.deviations("") {
		if d.ID == before[0].ID && d.Ended != analyzer.EndedAdopted {
			t.Errorf("it ended as %q", d.Ended)
		}
	}
	digest := r.engine.analyzer.Digest()
	r.restart(at)
	if again := r.engine.analyzer.Digest(); again != digest {
		t.Errorf("digest after a replay = %s, want %s", again, digest)
	}
	if left := open(); len(left) > 0 {
		t.Errorf("open after a replay: %+v", left)
	}
}
