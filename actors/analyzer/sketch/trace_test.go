package sketch

import (
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// proves that a trace covers all values of the last weeks, with their mean and maximum, in a bounded number of bins.
func TestTrace(t *testing.T) {
	start, r := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC), stat.NewRand(1)
	for _, span := range []time.Duration{time.Minute, time.Hour, 24 * time.Hour, 28 * 24 * time.Hour} {
		var trace Trace
		const n = 5000
		sum, most := 0.0, 0.0
		for i := range n {
			v := r.Float64()
			sum, most = sum+v, max(most, v)
			trace.Add(start.Add(span/n*time.Duration(i)), v)
		}
		points := slices.Collect(trace.Points())
		count, mean, highest := 0, 0.0, 0.0
		for _, p := range points {
			count, mean, highest = count+p.N, mean+p.Mean*float64(p.N), max(highest, p.Max)
		}
		if count != n || mean < 0.999*sum || mean > 1.001*sum || highest < 0.999*most || len(points) > traceBins || span >= time.Hour && len(points) < traceBins/2 {
			t.Errorf("%v: %d of %d numbers in %d bins of %v, sum %.1f and not %.1f, at most %.3f and not %.3f", span, count, n, len(points), trace.Width(), mean, sum, highest, most)
		}
	}
	var long Trace
	for i := range 2000 { // one value a day, for over five years
		long.Add(start.Add(time.Duration(i)*24*time.Hour), float64(i))
	}
	points := slices.Collect(long.Points())
	if last := points[len(points)-1]; last.Max != 1999 || len(points) < 30 || points[0].Mean < 1950 {
		t.Errorf("%d points from %+v to %+v", len(points), points[0], last)
	}
	long.Add(start, 7)
	if again := slices.Collect(long.Points()); !slices.Equal(points, again) {
		t.Error("a number from long ago changed it")
	}
}
