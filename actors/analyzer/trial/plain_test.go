package trial

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// The plain faults, and a healthy control for each shape of events.
var plainFaults = []string{"fails", "slower", "slower between steps", "hangs", "does not start", "climbs", "takes ever longer", "skips a step", "skips a parallel step"}

const faultyRuns = 5

// plain returns the runs of a job, of which the last five have a fault unless it is a control,
// and when the first of those is due.
func plain(s *stream, fault string, control bool, every time.Duration, healthy int) time.Time {
	for i := range healthy + faultyRuns + 1 {
		due := monday.Add(2*time.Hour + time.Duration(i)*every)
		for j := range 2 { // another job of the source keeps its clock going
			s.took("host:a", "beat", due.Add(time.Duration(j-1)*every/2), 1)
		}
		if i == healthy+faultyRuns {
			break
		}
		bad := max(0, i-healthy+1)
		if control {
			bad = 0
		}
		plainRun(s, fault, bad, fmt.Sprint("run-", i), due.Add(time.Duration(s.rand.Float64()*float64(2*time.Second))), min(every/30, 10*time.Minute))
	}
	return monday.Add(2*time.Hour + time.Duration(healthy)*every)
}

// plainRun adds one run, the bad-th with the fault, or a healthy one for 0.
func plainRun(s *stream, fault string, bad int, id string, at time.Time, usual time.Duration) {
	took := func(factor float64) time.Duration { return time.Duration(s.lognormal(factor*float64(usual), 0.15)) }
	add := func(step, id string, at time.Time, attrs map[string]any) {
		s.events = append(s.events, Event("job:a", step, id, at, attrs))
	}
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

// proves E-4: every plain fault raises an alarm within five runs, at every rate, in a young and in
// a mature series; without the fault there is none.
func TestPlainFaults(t *testing.T) {
	for _, fault := range plainFaults {
		for _, every := range []time.Duration{7 * day, day, time.Hour, time.Minute} {
			for _, healthy := range []int{20, 200} {
				for _, control := range []bool{false, true} {
					s := newStream()
					from := plain(s, fault, control, every, healthy)
					ByTime(s.events)
					found := Raised(slices.Values(s.events))[Quiet]
					wrong := slices.ContainsFunc(found, func(d entropy.Deviation) bool { return control || d.At.Before(from) || d.EntityID == "host:a" })
					if wrong || !control && len(found) == 0 {
						t.Errorf("%s, every %v, after %d, control %v: %v", fault, every, healthy, control, told(found))
					} else if !control {
						t.Logf("%s, every %v, after %d: run %d of %d alarms: %s", fault, every, healthy, found[0].At.Sub(from)/every+1, len(found), found[0].Why[0])
					}
				}
			}
		}
	}
}
