package analyzer

import (
	"math"
	"time"
)

// records keeps the range of a series' numbers over the last weeks. Numbers enter it with a
// delay, so that a climb is compared with the time before it began. The zero value has seen nothing.
type records struct {
	now, old         extent // together, the range
	filling, waiting extent // the numbers that are not in it yet
	held             extent // the numbers of the open episode

	since   time.Time // of the first of the numbers in a row that are outside the range; zero: the last was inside
	outside int       // how many they are
	excess  float64   // the sum of ln r over those
}

// extent is the range of n numbers since a time.
type extent struct {
	low, high, n   float64
	since          time.Time
	blocks, widths float64 // the blocks that it was joined from, and the sum of their widths
}

const (
	// An extent is full with recordValues numbers that span recordSpan, the longest usual season.
	recordValues = 500
	recordSpan   = 7 * 24 * time.Hour
	// Numbers are delayed in two blocks. A block has at least leastBlock numbers, and is full
	// after blockSpan or with an eighth of those in the range.
	leastBlock = 4
	blockSpan  = 12 * time.Hour
	// fewValues is how many numbers a range needs.
	fewValues = 12
	// manyValues is how many show the shape of its tail.
	manyValues = 100
)

func single(at time.Time, x float64) extent { return extent{low: x, high: x, n: 1, since: at} }

func (e extent) join(later extent) extent {
	switch {
	case e.n == 0:
		return later
	case later.n == 0:
		return e
	}
	return extent{min(e.low, later.low), max(e.high, later.high), e.n + later.n, e.since, e.blocks + later.blocks, e.widths + later.widths}
}

// widen returns the extent, wide enough for the numbers of another.
func (e extent) widen(other extent) extent {
	if e.n > 0 && other.n > 0 {
		e.low, e.high = min(e.low, other.low), max(e.high, other.high)
	}
	return e
}

// known returns the range.
func (r *records) known() extent { return r.old.join(r.now) }

// learn takes in a number that is not part of an episode.
func (r *records) learn(at time.Time, x float64) {
	f := r.filling.join(single(at, x))
	if r.filling = f; f.n < leastBlock || f.n < (r.old.n+r.now.n)/8 && at.Sub(f.since) < blockSpan {
		return
	}
	if r.now.n >= recordValues && at.Sub(r.now.since) >= recordSpan {
		r.now, r.old = extent{}, r.now
	}
	f.blocks, f.widths = 1, f.high-f.low
	r.now, r.waiting, r.filling = r.now.join(r.waiting), f, extent{}
}

// widening returns the factor r by which a number would widen the range; 1 if it is inside.
// A constant counts as varying by a tenth, or by 1 if it is zero.
func (e extent) widening(x float64) float64 {
	width := e.high - e.low
	switch {
	case width > 1e-9*math.Abs(e.high):
	case e.high == 0:
		width = 1
	default:
		width = math.Abs(e.high) / 10
	}
	return min(1e30, 1+max(0, x-e.high, e.low-x)/width)
}

// margin returns the widening from which a number is far outside. A range that has not seen a
// whole day, or a whole week, may still lack a season.
func (e extent) margin(at time.Time) float64 {
	switch age := at.Sub(e.since); {
	case age < 24*time.Hour:
		return 3
	case age < recordSpan:
		return 2
	}
	return 1.5
}

// power returns the exponent with which the probability of a widening falls. Under a Pareto
// tail, b blocks together are b^(1/power) times as wide as one. So a series whose blocks are
// all alike has a steep tail, and one with rare spikes a flat one.
func (e extent) power() float64 {
	if e.n < manyValues || e.widths <= 0 {
		return 4
	}
	return max(2, min(12, math.Log(e.blocks)/max(1e-9, math.Log((e.high-e.low)*e.blocks/e.widths))))
}

// judge returns how probable the numbers in a row up to x are. One of n + 1 numbers is the
// highest or lowest twice in n + 1 times. Beyond that, each number that widens the range by r
// divides the probability by r^power. The newest must be far outside, and a young range needs
// three in a row.
func (r *records) judge(at time.Time, x float64) float64 {
	e := r.known()
	w := e.widening(x)
	if e.n < fewValues || w == 1 {
		r.since, r.outside, r.excess = time.Time{}, 0, 0
		return 1
	}
	if r.outside == 0 {
		r.since = at
	}
	r.outside, r.excess = r.outside+1, r.excess+math.Log(w)
	if age := at.Sub(e.since); w < e.margin(at) || r.outside < 3 && age < recordSpan && (e.n < manyValues || age < 24*time.Hour) {
		return 1
	}
	return 2 / (e.n + 1) * math.Exp(-e.power()*r.excess)
}

// perDay returns how many numbers came in a day.
func (e extent) perDay(at time.Time) float64 { return e.n / max(1, at.Sub(e.since).Hours()/24) }
