package trial

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var monday = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)

// stream collects the events of a test. Its took method adds a run with a duration in milliseconds.
type stream struct {
	events []entropy.Event
	rand   *stat.Rand
}

func newStream() *stream { return &stream{rand: stat.NewRand(17)} }

func (s *stream) took(entity, step string, at time.Time, ms float64) {
	s.events = append(s.events, Event(entity, step, "", at, map[string]any{"duration_ms": math.Round(ms)}))
}

func (s *stream) lognormal(median, sigma float64) float64 {
	return median * math.Exp(sigma*s.rand.Normal())
}

func (s *stream) alarms() Alarms {
	ByTime(s.events)
	return listed(slices.Values(s.events))
}

func told(all []entropy.Deviation) (lines []string) {
	for _, d := range all {
		lines = append(lines, fmt.Sprintf("%s %s %s %s %s %.1f bits: %v", d.At.Format("01-02 15:04"), d.EntityID, d.Step, d.Channel, d.Direction, d.Bits, d.Why))
	}
	return lines
}

// proves E-4: a job that runs once a night is noticed after its first bad night, once.
func TestNightlyJobIsSlow(t *testing.T) {
	s := newStream()
	for d := range 80 {
		ms := s.lognormal(600_000, 0.12)
		if d >= 60 {
			ms *= 8
		}
		s.took("job:backup", "run", monday.AddDate(0, 0, d).Add(2*time.Hour), ms)
	}
	found := s.alarms()[Quiet]
	if len(found) != 1 || found[0].At.Sub(monday) != 60*24*time.Hour+2*time.Hour || found[0].Direction != "slower" || !found[0].Open {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: an order whose steps are days apart stays one case. An order that is never shipped is reported missing,
// and one that is still in progress is not.
func TestOrdersTakeDays(t *testing.T) {
	s := newStream()
	const days, perDay = 90, 24
	lost := 0
	for i := range days * perDay {
		at, id := monday.Add(time.Duration(i)*time.Hour), fmt.Sprint("order:", i)
		for n, step := range []string{"received", "packed", "shipped", "delivered"} {
			if n > 0 {
				at = at.Add(time.Duration(s.lognormal([]float64{0, 1, 48, 30}[n], 0.25) * float64(time.Hour)))
			}
			if i/perDay == 60 && i%2 == 0 && n == 2 {
				lost++
				break
			}
			if at.Before(monday.AddDate(0, 0, days)) {
				s.events = append(s.events, Event(id, step, id, at, nil))
			}
		}
	}
	found := s.alarms()[Quiet]
	for _, d := range found {
		if d.Channel != analyzer.Missing || d.Step != "packed" || d.Window.From.Sub(monday) < 60*24*time.Hour || d.Window.From.Sub(monday) > 62*24*time.Hour {
			t.Errorf("%v", told([]entropy.Deviation{d}))
		}
	}
	if len(found) != lost {
		t.Errorf("%d alarms about %d orders that were never shipped: %v", len(found), lost, told(found))
	}
}

// proves E-4: a change in the order of steps raises an alarm that identifies the first affected case.
func TestOrderChanges(t *testing.T) {
	s := newStream()
	for i := range 1100 {
		steps := []string{"received", "paid", "packed", "sent"}
		if i >= 700 && i%3 > 0 {
			steps = []string{"received", "packed", "paid", "sent"}
		}
		for n, step := range steps {
			s.events = append(s.events, Event("shop:1", step, fmt.Sprint(i), monday.Add(time.Duration(i)*time.Hour+time.Duration(n)*time.Minute), nil))
		}
	}
	found := slices.DeleteFunc(s.alarms()[Quiet], func(d entropy.Deviation) bool { return d.Channel != analyzer.Transition })
	if len(found) != 1 || len(found[0].Examples) != 1 {
		t.Fatalf("%v", told(found))
	}
	if at := found[0].Window.From.Sub(monday) / time.Hour; at < 640 || at > 760 || found[0].Examples[0] != fmt.Sprint(int(at)) {
		t.Errorf("from case %d on, %s: %v", at, found[0].Examples[0], told(found))
	}
}

// proves E-4: each entity is compared with its own baseline. If some infrequent entities respond in a second and others
// in a minute, none is reported as slower.
func TestUnequalSuppliers(t *testing.T) {
	testenv.Integration(t)
	s := newStream()
	for i := range 18 {
		every, median := 10*time.Minute, 1000.0
		if i >= 6 {
			every, median = 5*time.Hour, 60_000
		}
		for at := monday; at.Before(monday.AddDate(0, 0, 30)); at = at.Add(time.Duration(s.rand.Exponential() * float64(every))) {
			s.took(fmt.Sprint("supplier:", i), "answer", at, s.lognormal(median, 0.4))
		}
	}
	for k, found := range s.alarms() {
		if len(found) > 0 {
			t.Errorf("%s: %v", Settings[k], told(found))
		}
	}
}

// proves E-4: an alarm about a numeric value does not mask a much worse value three days later.
func TestQueueAfterABlip(t *testing.T) {
	s := newStream()
	blip, jam := 60*24, 63*24
	for h := range 70 * 24 {
		value := 100 + 5*s.rand.Normal()
		if h == blip {
			value = 180
		}
		if h >= jam && h < jam+10 {
			value = 900
		}
		s.events = append(s.events, Event("queue:mail", "depth", "", monday.Add(time.Duration(h)*time.Hour), map[string]any{"value": value}))
	}
	found := s.alarms()[Quiet]
	if !slices.ContainsFunc(found, func(d entropy.Deviation) bool { return d.At.Equal(monday.Add(time.Duration(jam) * time.Hour)) }) || len(found) > 2 {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: weekends without builds are normal; three working days without one are not, nor
// are builds that take three times as long.
func TestBuildsOnWorkdays(t *testing.T) {
	s := newStream()
	slow, gone := 10*7, 15*7+1
	for d := range 16 * 7 {
		for at := 8.0; ; {
			if at += 1.2 * s.rand.Exponential(); at > 18 || d%7 > 4 || d >= gone {
				break
			}
			ms := s.lognormal(250_000, 0.35)
			if d >= slow {
				ms *= 3
			}
			s.took("workflow:main", "build", monday.AddDate(0, 0, d).Add(time.Duration(at*float64(time.Hour))), ms)
		}
	}
	for h := range 16 * 7 * 24 { // hourly events keep the source from being silent
		s.took("workflow:hourly", "sweep", monday.Add(time.Duration(h)*time.Hour), s.lognormal(1000, 0.2))
	}
	channels := map[string]int{}
	found := s.alarms()[Quiet]
	for _, d := range found {
		channels[d.Channel]++
		if d.At.Before(monday.AddDate(0, 0, slow)) || d.Channel == analyzer.Missing && d.At.Before(monday.AddDate(0, 0, gone)) {
			t.Errorf("nothing was wrong: %v", told([]entropy.Deviation{d}))
		}
	}
	if channels["location"]+channels["tail"] != 1 || channels[analyzer.Missing] != 1 || len(found) > 3 {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: a simulated company without faults gets at most one alarm in 1,000 series-days. Its events include fast
// and slow suppliers, weekends, rare jobs, sensor readings, and a rush at the end of each quarter.
func TestQuietFirm(t *testing.T) {
	testenv.SkipUnderRace(t)
	testenv.Integration(t)
	alarms, days := FalseAlarms(1)
	if rate := 1000 * float64(alarms[Quiet]) / days; rate > 1 || days < 4000 {
		t.Errorf("%d alarms in %.0f series-days", alarms[Quiet], days)
	}
}

// Ten days are fewer than 1,000 series-days, so the bound of [TestQuietFirm] allows no alarm.
func TestQuietFirmAtQuarterEnd(t *testing.T) {
	testenv.Integration(t)
	if alarms := alarmsAtQuarterEnd(t); len(alarms) > 0 {
		t.Errorf("%v", told(alarms))
	}
}

// alarmsAtQuarterEnd simulates a fault-free company as [FalseAlarms] does, and returns the alarms of the 10 days after
// the warm-up. Those days include a weekend and the end of a quarter.
func alarmsAtQuarterEnd(t *testing.T) []entropy.Deviation {
	t.Helper()
	firm := generate.Firm{Seed: 1, Start: time.Date(2026, 2, 23, 0, 0, 0, 0, time.UTC), Days: firmWarm + 10}
	warmed := firm.Start.Add(firmWarm * day)
	counted := 0
	found := listed(func(yield func(entropy.Event) bool) {
		for e := range firm.Events() {
			attrs := map[string]any{}
			if e.Took > 0 {
				attrs["duration_ms"] = e.Took.Milliseconds()
			}
			if e.Valued {
				attrs["value"] = e.Value
			}
			if !e.At.Before(warmed) {
				counted++
			}
			if !yield(Event(e.Entity, e.Step, e.Case, e.At, attrs)) {
				return
			}
		}
	})
	if counted < 10_000 {
		t.Errorf("only %d events after the warm-up", counted)
	}
	return slices.DeleteFunc(found[Quiet], func(d entropy.Deviation) bool { return d.At.Before(warmed) })
}

// listed processes events as a control plane would on import, and returns the alarms that it would list afterward.
func listed(events iter.Seq[entropy.Event]) Alarms {
	o := live.NewOffline(live.Config{}, imported)
	analyze(o, events)
	return Alarms{o.Alarms(entropy.DeviationFilter{Bounded: true, Recent: true}), o.Alarms(entropy.DeviationFilter{Bounded: true, Sensitive: true, Recent: true})}
}
