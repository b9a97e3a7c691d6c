package live

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var plainFaults = []string{"fails", "slower", "slower between steps", "hangs", "does not start", "climbs", "takes ever longer", "skips a step", "skips a parallel step"}

const faultyRuns = 5

// plain holds the events of a job that runs on a schedule.
type plain struct {
	events []entropy.Event
	rand   *stat.Rand
}

func (s *plain) add(entity, name, id string, at time.Time, attrs map[string]any) {
	e := step("cron", entity, name, id, at)
	e.Attrs, _ = json.Marshal(attrs)
	s.events = append(s.events, e)
}

// newPlain returns the given number of healthy runs, followed by five that have the fault. If control is set, those
// five are healthy too. The first of the five is due at day0.
func newPlain(fault string, control bool, every time.Duration, healthy int) *plain {
	s := &plain{rand: stat.NewRand(17)}
	for i := -healthy; i < faultyRuns; i++ {
		due, bad := day0.Add(time.Duration(i)*every), max(0, i+1)
		if control {
			bad = 0
		}
		s.run(fault, bad, fmt.Sprint("run", i), due.Add(time.Duration(s.rand.Float64()*float64(2*time.Second))), min(every/30, 10*time.Minute))
		for _, part := range []time.Duration{every / 100 * 49, every / 100 * 99} { // another job keeps the source's clock going
			s.add("host:a", "beat", "", due.Add(part), nil)
		}
	}
	slices.SortStableFunc(s.events, func(a, b entropy.Event) int { return a.TS.Compare(b.TS) })
	return s
}

// run adds one run. The bad argument is its position among the faulty runs, starting at 1, or 0 for a healthy run.
func (s *plain) run(fault string, bad int, id string, at time.Time, usual time.Duration) {
	took := func(factor float64) time.Duration {
		return time.Duration(factor * float64(usual) * math.Exp(0.15*s.rand.Normal()))
	}
	add := func(name, id string, at time.Time, attrs map[string]any) { s.add("job:a", name, id, at, attrs) }
	factor, outcome := 1.0, "succeeded"
	switch {
	case bad == 0:
	case fault == "fails":
		outcome = "failed"
	case fault == "slower", fault == "slower between steps":
		factor = 5
	case fault == "climbs", fault == "takes ever longer":
		factor = math.Pow(1.3, float64(bad))
	case fault == "does not start":
		return
	}
	switch fault {
	case "climbs":
		add("length", "", at, map[string]any{"value": factor * (100 + 8*s.rand.Normal())})
	case "hangs", "skips a step", "slower between steps":
		for _, step := range []string{"started", "checked", "finished"} {
			if bad == 0 || fault == "slower between steps" || step == "started" || fault == "skips a step" && step == "finished" {
				add(step, id, at, nil)
			}
			at = at.Add(took(factor))
		}
	case "skips a parallel step":
		for _, step := range []string{"lint", "test", "build"} {
			if d := took(2); bad == 0 || step != "test" {
				add(step, id, at.Add(d), map[string]any{"duration_ms": d.Milliseconds()})
			}
		}
	default:
		add("run", "", at, map[string]any{"duration_ms": took(factor).Milliseconds(), "outcome": outcome})
	}
}

// alarms returns every alarm that was raised. It analyzes the events before day0 offline and stores them in a ledger.
// It then starts a watcher on that ledger, as after a restart, and passes it the remaining events.
func (s *plain) alarms(t *testing.T) (all []entropy.Deviation) {
	t.Helper()
	site, before := newSite(t), NewOffline(Config{}, day0)
	before.KeepRaised(&all)
	n := slices.IndexFunc(s.events, func(e entropy.Event) bool { return !e.TS.Before(day0) })
	for _, e := range s.events[:n] {
		site.put(t, e.TS, e)
		before.Take(site.rows[len(site.rows)-1].Event)
	}
	if err := site.SetCursor(t.Context(), CursorName, uint64(n)); err != nil {
		t.Fatal(err)
	}
	site.clock.Store(s.events[n-1].TS.Unix() + 1)
	site.restart()
	for _, e := range s.events[n:] {
		site.put(t, e.TS, e)
	}
	site.settle()
	site.stop()
	for _, e := range site.all(t, analysis.EntropyDeviation) {
		before.noteRaised(&e)
	}
	slices.SortFunc(all, func(a, b entropy.Deviation) int { return a.At.Compare(b.At) })
	return slices.DeleteFunc(all, func(d entropy.Deviation) bool { return !d.Bounded })
}

// proves E-4: after a restart, each fault in plainFaults raises an alarm within five runs. This holds for jobs that run
// from once a minute to once a week, with a short or a long history. Without the fault there is no alarm.
func TestPlainFaults(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	for _, fault := range plainFaults {
		for _, every := range []time.Duration{7 * night, night, time.Hour, time.Minute} {
			for _, healthy := range []int{20, 200} {
				cell := fmt.Sprintf("%s, every %v, after %d", fault, every, healthy)
				for _, d := range newPlain(fault, true, every, healthy).alarms(t) {
					t.Errorf("%s: an alarm in the control: %s", cell, d.Why[0])
				}
				switch found := newPlain(fault, false, every, healthy).alarms(t); {
				case len(found) == 0:
					t.Errorf("%s: no alarm", cell)
				case found[0].At.Before(day0) || found[0].EntityID == "host:a":
					t.Errorf("%s: a false alarm: %s", cell, found[0].Why[0])
				default:
					t.Logf("%s: run %d: %s", cell, found[0].At.Sub(day0)/every+1, found[0].Why[0])
				}
			}
		}
	}
}

// proves E-4: incidents in the ledger's history do not hide an equal one after a restart.
func TestEqualIncidentAfterRestart(t *testing.T) {
	for _, attr := range []string{"value", "duration_ms"} {
		s, incidents := &plain{rand: stat.NewRand(17)}, []int{-130, -60, 2}
		for hour := -400; hour < faultyRuns; hour++ {
			x, n := 1000+50*s.rand.Normal(), 1
			if slices.Contains(incidents, hour) {
				if x *= 8; attr == "duration_ms" {
					n = 3 // one slow run of a busy series is no alarm
				}
			}
			for i := range n {
				s.add("api:a", "call", "", day0.Add(time.Duration(hour)*time.Hour+time.Duration(20*i)*time.Minute), map[string]any{attr: x})
			}
		}
		var got []int
		for _, d := range s.alarms(t) {
			got = append(got, int(d.At.Truncate(time.Hour).Sub(day0)/time.Hour))
		}
		if !slices.Equal(got, incidents) {
			t.Errorf("%s: alarms in hours %v, want %v", attr, got, incidents)
		}
	}
}
