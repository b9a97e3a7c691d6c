package trial

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// proves E-4: a slow run is detected however rarely its job runs. Runs that are not slow enough for an alarm on their
// own raise one together.
func TestRareJobsAreSlow(t *testing.T) {
	for _, tt := range []struct {
		every         time.Duration
		good, within  int
		factor, sigma float64
	}{{7 * day, 20, 1, 30, 0.1}, {3 * day, 12, 1, 30, 0.1}, {day, 60, 2, 3, 0.1}, {12 * time.Hour, 60, 6, 3, 0.3}} {
		s, bad := newStream(), monday.Add(time.Duration(tt.good)*tt.every)
		for i := range tt.good + tt.within {
			ms := s.lognormal(600_000, tt.sigma)
			if i >= tt.good {
				ms *= tt.factor
			}
			s.took("job:backup", "run", monday.Add(time.Duration(i)*tt.every), ms)
		}
		if found := s.alarms()[Quiet]; len(found) != 1 || found[0].Channel != analyzer.Run || found[0].At.Before(bad) {
			t.Errorf("%+v: %v", tt, told(found))
		}
	}
}

// proves E-4: nightly jobs with a short history and widely varying durations stay within the bound on false alarms.
func TestScatteredJobsAreQuiet(t *testing.T) {
	s := newStream()
	const jobs, nights = 100, 30
	for i := range jobs * nights {
		s.took(fmt.Sprint("job:", i%jobs), "run", monday.AddDate(0, 0, i/jobs), s.lognormal(600_000, 0.8))
	}
	if found := s.alarms()[Quiet]; len(found) > jobs*nights/1000 {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: a ninefold increase in a queue's length is detected right after a brief spike, and also in a series with
// few values.
func TestQueueAtOtherPaces(t *testing.T) {
	for every, blip := range map[time.Duration]int{time.Hour: 400, day: 40} {
		s := newStream()
		for i := range blip + 4 {
			value := 100 + 5*s.rand.Normal() + map[int]float64{blip: 80, blip + 3: 800}[i]
			s.events = append(s.events, Event("queue:mail", "depth", "", monday.Add(time.Duration(i)*every), map[string]any{"value": value}))
		}
		if found := s.alarms()[Quiet]; len(found) == 0 || len(found) > 2 || !strings.Contains(found[0].Why[0], "is usual then") || !found[0].At.Equal(s.events[blip+3].TS) {
			t.Errorf("every %v: %v", every, told(found))
		}
	}
}

// heartbeat adds another entity's events, so that the source is never silent.
func (s *stream) heartbeat(days int) {
	for h := range 12 * days {
		s.took("host:a", "beat", monday.Add(time.Duration(2*h)*time.Hour), 1)
	}
}

// proves E-4: the analyzer learns that an hourly job pauses on weekends, whether it always did or began to later. It
// still reports the job if it stops on a working day.
func TestHourlyJobRestsAtWeekends(t *testing.T) {
	const stop = 7*7 + 2
	for from, learned := range map[int]int{0: 7, 14: 28} {
		s := newStream()
		s.heartbeat(stop + 1)
		for h := range stop * 24 {
			if h/24 < from || h/24%7 < 5 {
				s.took("job:sync", "run", monday.Add(time.Duration(h)*time.Hour), s.lognormal(1000, 0.2))
			}
		}
		found := slices.DeleteFunc(s.alarms()[Quiet], func(d entropy.Deviation) bool { return d.At.Before(monday.AddDate(0, 0, learned)) })
		if len(found) != 1 || found[0].Channel != analyzer.Missing || found[0].At.Before(monday.AddDate(0, 0, stop)) {
			t.Errorf("from day %d: %v", from, told(found))
		}
	}
}

// proves E-4: a weekday job that moves to another time of day is reported once, with the new time. It is due at that
// time from then on.
func TestScheduleMoves(t *testing.T) {
	for _, was := range []time.Duration{2 * time.Hour, 8 * time.Hour, 22 * time.Hour} {
		s := newStream()
		s.heartbeat(63)
		for d := range 63 {
			at := was + time.Duration(d%3)*time.Minute
			if d >= 42 {
				at = 8*time.Hour + 16*time.Minute
			}
			if d%7 < 5 {
				s.took("job:report", "run", monday.AddDate(0, 0, d).Add(at), 1000)
			}
		}
		found := s.alarms()[Quiet]
		if g := analysis.GroupDeviations(found); len(g) != 1 || !strings.Contains(g[0].Why[0], "the schedule has moved to 08:16") || g[0].Last.After(monday.AddDate(0, 0, 45)) {
			t.Errorf("from %v: %v", was, told(found))
		}
	}
}

// proves E-4: if a case seems to have ended early but then continues, no alarm about it stays listed.
func TestCaseGoesOn(t *testing.T) {
	for goesOn, want := range map[bool]int{false: 1, true: 0} {
		s := newStream()
		for i := range 400 {
			at := monday.Add(time.Duration(i) * time.Hour)
			for n, step := range []string{"received", "packed", "sent"} {
				if at = at.Add(time.Minute); i == 300 && n == 2 {
					if at = at.Add(5 * time.Hour); !goesOn {
						break
					}
				}
				s.events = append(s.events, Event("shop:1", step, fmt.Sprint(i), at, nil))
			}
		}
		if found := s.alarms()[Quiet]; len(found) != want {
			t.Errorf("goes on %v: %v", goesOn, told(found))
		}
	}
}
