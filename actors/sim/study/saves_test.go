package study

import (
	"testing"
	"time"
)

// proves J-13: without knowing the failure rates, the learned interval comes within 2 points of
// the best fixed one, even of one that is chosen for each kind of host.
func TestLearnedIntervalIsNearTheBest(t *testing.T) {
	for seed, shape := range []float64{0.7, 1, 3} {
		for _, cost := range []time.Duration{5 * time.Second, 30 * time.Second, 5 * time.Minute} {
			r := MonthOfCuts(cost, shape, uint64(seed)).Run()
			if r.Learned < r.BestPerHost-0.02 || r.Learned <= r.Hourly || r.BestFixed > r.BestPerHost+1e-9 {
				t.Errorf("seed %d, shape %v, cost %s: %+v", seed, shape, cost, r)
			}
		}
	}
}

func TestSavesCountOnlySavedWork(t *testing.T) {
	s := Saves{Cost: time.Minute, Restart: 2 * time.Minute}
	// The first spell has time for two saves; the second is cut during its first.
	spells := []time.Duration{30 * time.Minute, 12*time.Minute + 30*time.Second}
	if got := s.fixed([][]time.Duration{spells}, 10*time.Minute); got != 1200 {
		t.Errorf("%v seconds were saved, want 1200", got)
	}
}
