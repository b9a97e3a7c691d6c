package analyzer

import (
	"math"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// proves E-4: a rise in entropy is usually the only sign when the quickest quarter of the runs scatters widely. The median and the
// slow runs are unchanged, and the G test pools all the buckets that used to be empty.
func TestOnlyEntropyFindsScatteredRuns(t *testing.T) {
	const quartile, seeds = 900 * time.Millisecond, 20
	alone := 0
	for seed := range uint64(seeds) {
		a, r := New(Config{}), stat.NewRand(seed)
		runs := lognormal(r, monday, 2400, time.Minute, 1000, 0.15)
		feed(a, runs[:2000])
		s, _ := a.series.Peek(seriesOf(runs[0].Entity, runs[0].Step))
		others, previous := 1.0, 1.0 // the p-values that the windows would have without the test of entropy
		for i := 2000; i < len(runs) && !s.deviating(); i += 50 {
			window := runs[i : i+50]
			for j, o := range window {
				if o.Latency < quartile {
					window[j].Latency = time.Duration(float64(o.Latency) * math.Pow(30, -r.Float64()))
				}
			}
			found, p := alarms(feed(a, window)), 1.0
			for _, test := range detect.Compare(a.input(s, s.shown, s.norm())).Tests {
				if test.Channel != detect.Spread {
					p = min(p, 3*test.P)
				}
			}
			others, previous = min(others, 2*p, 2*detect.Together(p, previous)), p
			if len(found) == 1 && found[0].Direction == "chaotic" && others > found[0].Limit {
				alone++
			}
		}
	}
	if alone < seeds/2 {
		t.Errorf("entropy alone found %d of %d", alone, seeds)
	}
}
