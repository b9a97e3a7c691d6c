package analyzer

import (
	"math"
	"time"
)

// records keeps the lowest and highest values of a series over the last weeks. New values join this range only after a
// delay. Otherwise a gradual climb would keep widening the range and never stand out. The zero value is empty.
type records struct {
	now, old         extent // the recent and the older part of the range; old is dropped when now is full
	filling, waiting extent // delayed values, not yet in the range
	held             extent // values seen during the open alarm, kept out of the range

	since   time.Time // start of the current run of out-of-range values; zero if the last value was in range
	outside int       // length of that run
	excess  float64   // how far that run is out of range: the sum of ln(extent.widening) over its values
}

// extent is the range of n values, the first of which was observed at since.
type extent struct {
	low, high, n   float64
	since          time.Time
	blocks, widths float64 // number of blocks of values merged into this extent, and the sum of their high-low widths
}

const (
	// records.now replaces records.old once it has recordValues values and covers recordSpan. That span is a week, the
	// longest common seasonal period.
	recordValues = 500
	recordSpan   = 7 * 24 * time.Hour
	// Before values join the range, they pass through two blocks: records.filling and records.waiting. A block has at
	// least leastBlock values. It is full after blockSpan, or once it has an eighth as many values as the range.
	leastBlock = 4
	blockSpan  = 12 * time.Hour
	// fewValues is the minimum number of values in a range before new values are tested against it.
	fewValues = 12
	// manyValues is the number of values needed to estimate the shape of the tail.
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

// widen returns e with its bounds extended to cover other.
func (e extent) widen(other extent) extent {
	if e.n > 0 && other.n > 0 {
		e.low, e.high = min(e.low, other.low), max(e.high, other.high)
	}
	return e
}

// known returns the learned range, which excludes the values that are still delayed.
func (r *records) known() extent { return r.old.join(r.now) }

// learn queues a normal value, which joins the range after a delay.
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

// widening returns the factor by which including x would widen the range, or 1 if x is inside it. If all values so far
// were equal, the width is taken to be a tenth of that value, or 1 if the value is zero.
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

// margin returns the factor by which a value must widen the range to be an outlier. It is larger for a range that
// covers less than a day or a week, which may not include a full seasonal cycle yet.
func (e extent) margin(at time.Time) float64 {
	switch age := at.Sub(e.since); {
	case age < 24*time.Hour:
		return 3
	case age < recordSpan:
		return 2
	}
	return 1.5
}

// power estimates the exponent of the values' Pareto tail: the probability that a value widens the range by a factor r falls
// as r^-power. Under such a tail, the range of b blocks of values is b^(1/power) times as wide as that of one block, and
// power solves this for the exponent. The result is high if all blocks are alike, and low if the series has rare spikes.
func (e extent) power() float64 {
	if e.n < manyValues || e.widths <= 0 {
		return 4
	}
	return max(2, min(12, math.Log(e.blocks)/max(1e-9, math.Log((e.high-e.low)*e.blocks/e.widths))))
}

// judge returns the p-value of the run of out-of-range values that ends with x. By chance, a new value lies outside the
// range of n earlier ones with probability 2/(n+1). For each value in the run, that probability is divided by r^power,
// where r is the factor by which the value would widen the range.
//
// The result is 1 if x widens the range by less than extent.margin, or if the range has little history and the run has
// fewer than three values.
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

// perDay returns the average number of values per day.
func (e extent) perDay(at time.Time) float64 { return e.n / max(1, at.Sub(e.since).Hours()/24) }
