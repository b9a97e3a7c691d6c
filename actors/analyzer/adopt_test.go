package analyzer

import (
	"slices"
	"testing"
	"time"
)

// Adopting one change, or none, accepts that change and hides no other that follows at once.
func TestAdoptHidesNoOtherChange(t *testing.T) {
	type change func(*Observation)
	changes := map[string]change{
		"":      func(*Observation) {},
		Run:     func(o *Observation) { o.Latency *= 3 },
		Value:   func(o *Observation) { o.Value *= 10 },
		Outcome: func(o *Observation) { o.Outcome = "failed" },
		Missing: func(o *Observation) { o.Entity = "supplier:b" },
	}
	for first := range changes {
		for second := range changes {
			if first == second && first != Run || first == Outcome && second == Run || first+second == Run+Value || first+second == Value+Run {
				// Failed runs are not timed, and a series has either durations or values.
				continue
			}
			a, at, n := New(Config{Zone: time.UTC}), time.Date(2026, 1, 5, 9, 0, 0, 0, time.UTC), 0
			days := func(count int, channels ...string) (raised []string) {
				var all []Observation
				for range 2 * count {
					n, at = n+1, at.Add(12*time.Hour)
					o := Observation{Entity: "supplier:a", Step: "delivered", At: at, Outcome: "ok",
						Timed: first != Value && second != Value, Latency: time.Duration(60+n%7) * time.Minute, Valued: true, Value: float64(100 + n%11)}
					for _, c := range channels {
						changes[c](&o)
					}
					all = append(all, o)
				}
				for _, d := range alarms(feed(a, all)) {
					if d.Entity == "supplier:a" {
						raised = append(raised, d.Channel)
					}
				}
				return raised
			}
			days(100)
			days(10, Missing) // long over when the user adopts
			days(100)
			if raised := days(10, first); first != "" && !slices.Contains(raised, first) {
				t.Fatalf("%q raised %v", first, raised)
			}
			a.Adopt("supplier:a", "delivered", at)
			lasting := first
			if first == Missing && second != "" {
				lasting = ""
			}
			if raised := days(60, lasting, second); second == "" && len(raised) > 0 || second != "" && !slices.Contains(raised, second) {
				t.Errorf("after adopting %q, %q raised %v", first, second, raised)
			}
		}
	}
}

func TestAdoptingAUsualStepHidesNoRepeat(t *testing.T) {
	s := newShop()
	s.Adopt(s.entity, "invoice", s.newest)
	if s.sell(1, orderFaults["repeat"]) == 0 {
		t.Error("no alarm")
	}
}

// A spike can be adopted after it has ended. Adopting one that is still open hides no lasting change.
func TestAdoptingASpike(t *testing.T) {
	for _, timed := range []bool{false, true} {
		for _, open := range []bool{false, true} {
			a, n := New(Config{Zone: time.UTC}), 0
			days := func(count int, factor float64) int {
				var all []Observation
				for range count {
					n++
					x := factor * float64(100+n*7%11)
					all = append(all, Observation{Entity: "job:a", Step: "run", At: monday.Add(time.Hour).AddDate(0, 0, n),
						Timed: timed, Latency: time.Duration(x) * time.Second, Valued: true, Value: x})
				}
				return len(alarms(feed(a, all)))
			}
			if days(300, 1); days(1, 4) != 1 {
				t.Fatalf("timed %v: the spike raised no alarm", timed)
			}
			if !open {
				days(3, 1)
			}
			a.Adopt("job:a", "run", a.newest)
			if open && timed {
				if days(100, 0.1) == 0 {
					t.Error("a lasting speed-up raised no alarm")
				}
				continue
			}
			for _, gap := range []int{2, 8, 4, 9, 3} {
				if days(gap, 1)+days(1, 4) > 0 {
					t.Errorf("timed %v, open %v: an alarm on day %d", timed, open, n)
				}
			}
		}
	}
}
