package trial

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
)

func (s *stream) add(entity, step, id string, at time.Time, attrs map[string]any) {
	s.events = append(s.events, Event(entity, step, id, at, attrs))
}

func (s *stream) raised() []entropy.Deviation {
	ByTime(s.events)
	return Raised(slices.Values(s.events))[Quiet]
}

// proves E-3, E-4: a streak of failures raises one alarm, which stays open while the streak lasts. The streak is not
// learned, so the next one is detected just as quickly.
func TestFailuresDoNotTeach(t *testing.T) {
	s := newStream()
	for d := range 460 {
		outcome := "succeeded"
		if d >= 300 && d < 360 || d >= 400 {
			outcome = "failed"
		}
		s.add("task:backup", "run", "", monday.AddDate(0, 0, d), map[string]any{"outcome": outcome})
	}
	found := s.alarms()[Quiet]
	if len(found) != 2 || !found[0].Open || !found[0].At.Equal(monday.AddDate(0, 0, 401)) || found[1].Ended != analyzer.EndedNormal || !found[1].EndedAt.Equal(monday.AddDate(0, 0, 363)) {
		t.Fatalf("%v", told(found))
	}
	if want := "2 runs in a row did not end well since 27 Dec 00:00; all 300 before succeeded"; found[1].Why[0] != want {
		t.Errorf("%q, want %q", found[1].Why[0], want)
	}
}

// proves E-4: a monthly job's first bad run is an alarm.
func TestMonthlyJob(t *testing.T) {
	for _, last := range []map[string]any{{"outcome": "failed", "duration_ms": 600_000}, {"outcome": "succeeded", "duration_ms": 1_800_000}} {
		s := newStream()
		for m := range 12 {
			s.add("task:close", "run", "", monday.AddDate(0, m, 0), map[string]any{"outcome": "succeeded", "duration_ms": s.lognormal(600_000, 0.1)})
		}
		s.add("task:close", "run", "", monday.AddDate(1, 0, 0), last)
		if found := s.raised(); len(found) != 1 || !found[0].At.Equal(monday.AddDate(1, 0, 0)) {
			t.Errorf("%v: %v", last, told(found))
		}
	}
}

// proves E-4: the alarm for a tripled delivery time stays listed after the orders arrive, and few alarms are raised
// about single orders.
func TestLeadTimeTriples(t *testing.T) {
	s := newStream()
	for i := range 400 {
		days, at := 6.0, monday.AddDate(0, 0, i)
		if i >= 300 {
			days = 18
		}
		s.add("supplier:a", "ordered", fmt.Sprint(i), at, nil)
		s.add("supplier:a", "delivered", fmt.Sprint(i), at.Add(time.Duration(s.lognormal(days*float64(day), 0.1))), nil)
	}
	found := s.alarms()[Quiet]
	for _, channel := range []string{analyzer.Stalled, analyzer.Run} {
		if !slices.ContainsFunc(found, func(d entropy.Deviation) bool { return d.Channel == channel }) {
			t.Errorf("no %s alarm: %v", channel, told(found))
		}
	}
	if raised := s.raised(); len(raised) > 15 {
		t.Errorf("%v", told(raised))
	}
}

// proves E-3, E-4: a steadily rising value is compared with the values from before the rise. It causes one lasting
// alarm, which escalates as the value grows and ends when the value returns to normal.
func TestClimbEscalates(t *testing.T) {
	for _, back := range []bool{false, true} {
		s := newStream()
		for i := range 1000 {
			level := 100 * math.Pow(1.05, float64(min(60, max(0, i-800))))
			if back && i >= 950 {
				level = 100
			}
			s.add("inbox:a", "length", "", monday.Add(time.Duration(i)*time.Hour), map[string]any{"value": level + 8*s.rand.Normal()})
		}
		found := s.alarms()[Quiet]
		if len(found) < 2 || len(found) > 4 || found[0].Open == back || found[1].Ended != "worse" || !found[0].Window.From.Equal(found[1].Window.From) {
			t.Errorf("back %v: %v", back, told(found))
		}
	}
}

// proves E-4: a day without its usual peak is an alarm, although every number is within the range.
func TestMissingPeak(t *testing.T) {
	s := newStream()
	for i := range 11 * 96 {
		value := 20 + s.rand.Normal()
		if hour := i / 4 % 24; hour >= 9 && hour < 17 && i < 10*96 {
			value += 60
		}
		s.add("shop:a", "visitors", "", monday.Add(time.Duration(i)*15*time.Minute), map[string]any{"value": value})
	}
	// The very first peak cannot be told from a fault.
	found := slices.DeleteFunc(s.raised(), func(d entropy.Deviation) bool { return d.At.Before(monday.Add(day)) })
	if len(found) != 1 || found[0].At.Before(monday.AddDate(0, 0, 10)) || !strings.Contains(found[0].Why[0], "is usual then") {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: parallel steps may finish in any order, be canceled, and be joined by a new one.
// When all of them fail, that is one alarm.
func TestParallelStepsAreASet(t *testing.T) {
	s := newStream()
	const runs, broken = 400, 392
	for i := range runs {
		at := monday.Add(time.Duration(i) * time.Hour)
		for j := range 8 {
			took, result := s.lognormal(float64(10+j)*60_000, 0.2), "success"
			switch {
			case j == 7 && i%150 != 149:
				continue
			case i >= broken:
				result = "failure"
			case i > 200 && i%3 == 0 && i < 300:
				took, result = 5000, "canceled"
			}
			s.add("workflow:ci", fmt.Sprint("job", j), fmt.Sprint(i), at.Add(time.Duration(took)*time.Millisecond), map[string]any{"duration_ms": took})
			s.events[len(s.events)-1].Tags["result"] = result
		}
	}
	if found := s.raised(); len(found) != 1 || found[0].Channel != analyzer.Outcome || found[0].At.Before(monday.Add(broken*time.Hour)) {
		t.Errorf("%v", told(found))
	}
}

// proves E-4: a source that keeps dropping out raises two alarms, not one for each outage.
func TestFlappingSource(t *testing.T) {
	s := newStream()
	for i := range 16 * 144 {
		at := monday.Add(time.Duration(i) * 10 * time.Minute)
		s.took("host:a", "beat", at, 1)
		if i < 14*144 || i%29 >= 6 {
			s.took("feed:a", "poll", at, 1)
		}
	}
	if found := s.raised(); len(found) != 2 || !strings.Contains(found[0].Why[0], "usually comes every 10 min") {
		t.Errorf("%v", told(found))
	}
}
