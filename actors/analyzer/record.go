package analyzer

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
)

// records keeps the range of a series' recent numbers. A number far outside it is an alarm
// even while the detector pauses or warms up. The zero value has seen nothing.
type records struct{ now, old extent }

// extent is the range of n numbers since a time.
type extent struct {
	low, high, n float64
	since        time.Time
}

// An extent is full with recordValues numbers that span recordSpan, the longest usual season.
const (
	recordValues = 500
	recordSpan   = 7 * 24 * time.Hour
)

func (e extent) join(later extent) extent {
	if e.n == 0 {
		return later
	}
	return extent{min(e.low, later.low), max(e.high, later.high), e.n + later.n, e.since}
}

// add takes a number in, and returns the extent of those before it.
func (r *records) add(at time.Time, x float64) extent {
	before := r.old.join(r.now)
	if r.now.n >= recordValues && at.Sub(r.now.since) >= recordSpan {
		r.now, r.old = extent{}, r.now
	}
	r.now = r.now.join(extent{x, x, 1, at})
	return before
}

// surprise returns how probable a number is. It is the highest or lowest of n + 1 twice in
// n + 1 times; beyond that the probability falls as for a single run, with the fourth power
// of the factor by which the number widens the range.
func (e extent) surprise(at time.Time, x float64) float64 {
	if x >= e.low && x <= e.high || e.low == e.high || e.n < baseline.Young || at.Sub(e.since) < recordSpan {
		return 1
	}
	return 2 / (e.n + 1) / math.Pow(max(x-e.low, e.high-x)/(e.high-e.low), 4)
}

// perDay returns how many numbers came in a day.
func (e extent) perDay(at time.Time) float64 { return e.n / max(1, at.Sub(e.since).Hours()/24) }
