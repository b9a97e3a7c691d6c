package baseline

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// HalfLife is the minimum time in which an observation loses half its weight; see [Decay].
const HalfLife = 7 * 24 * time.Hour

// A distribution with few observations is blended with a broader parent: one hour with the whole series (HourPrior),
// and a series with its kind (KindPrior). Each constant is the parent's weight a, in observations, in p = (c +
// a*p_parent) / (n + a), a Dirichlet prior centered on the parent. HourPrior is larger because the hours of one series
// are more alike than the series of one kind.
const (
	HourPrior = 50
	KindPrior = 10
)

// Young is the minimum number of age-weighted observations needed to evaluate a series from its own data.
const Young = 20

// Baseline is the distribution of a series' durations, overall and by hour of the week. It uses forward decay
// (Cormode et al., ICDE 2009): newer observations get larger weights, so older weights need no update. The zero
// value is an empty baseline.
type Baseline struct {
	all     sketch.Histogram
	slots   map[uint8]*sketch.Histogram
	starts  sketch.Histogram // weight of the events that started in each hour of the week
	current float64          // the weight at the newest observation
	decay   Decay
}

// rescaleAt limits the growth of the weights. When the newest weight exceeds it, all weights are divided by that weight.
const rescaleAt = 1 << 20

// weight returns the forward-decay weight for n observations made at the given time. It rescales the stored weights
// before they grow too large.
func (b *Baseline) weight(at time.Time, n float64) float64 {
	w, scale := b.decay.Next(at, n)
	if scale != 1 {
		b.all.Scale(scale)
		b.starts.Scale(scale)
		for slot, h := range b.slots {
			if h.Scale(scale); h.Total() == 0 {
				delete(b.slots, slot)
			}
		}
	}
	b.current = w
	return w
}

// Learn records n durations in bucket that started at the given time and hour of the week.
func (b *Baseline) Learn(at time.Time, hourOfWeek, bucket int, n float64) {
	w := b.weight(at, n)
	hour := uint8(hourOfWeek)
	b.all.AddN(bucket, n, w)
	b.starts.AddN(int(hour), n, w)
	if b.slots == nil {
		b.slots = make(map[uint8]*sketch.Histogram)
	}
	h := b.slots[hour]
	if h == nil {
		h = new(sketch.Histogram)
		b.slots[hour] = h
	}
	h.AddN(bucket, n, w)
}

// N returns the effective sample size.
func (b *Baseline) N() float64 {
	if b.current == 0 {
		return 0
	}
	return min(b.all.NEff(), b.all.Total()/b.current)
}

// Weight returns the total weight, the newest observation weighing 1.
func (b *Baseline) Weight() float64 {
	if b.current == 0 {
		return 0
	}
	return b.all.Total() / b.current
}

// Median returns the median duration.
func (b *Baseline) Median() time.Duration { return b.all.Within(0.5) }

// Counts fills the given slice with the weight of each bucket and returns it. Weights are scaled so that the newest
// observation weighs 1.
func (b *Baseline) Counts(into []float64) []float64 {
	b.all.Dense(into)
	if b.current > 0 {
		for i := range into {
			into[i] /= b.current
		}
	}
	return into
}

// Root fills q with the uniform distribution, the prior for a series without a parent.
func Root(q []float64) {
	for i := range q {
		q[i] = 1 / float64(len(q))
	}
}

// Shrink blends b's distribution over all hours into q, which holds the parent distribution on entry. Each q[i] becomes
// (c + KindPrior*q[i]) / (n + KindPrior), where c is b's weight in bucket i and n its total weight. If parentIsRoot is
// set, q comes from [Root] and has a weight of 1 instead of KindPrior.
func (b *Baseline) Shrink(q []float64, parentIsRoot bool) {
	prior := float64(KindPrior)
	if parentIsRoot {
		prior = 1
	}
	b.mix(q, prior, &b.all)
}

// ShrinkHour refines the overall distribution q for one hour of the week: first with that hour on every day, then
// with that hour alone.
func (b *Baseline) ShrinkHour(q []float64, hour int) {
	var day [7]*sketch.Histogram
	for d := range day {
		day[d] = b.slots[uint8(d*24+hour%24)]
	}
	b.mix(q, HourPrior, day[:]...)
	b.mix(q, HourPrior, b.slots[uint8(hour)])
}

// Knows reports whether the baseline has enough data at an hour of the week to evaluate n observations. Unless
// ofWeek is set, the same hour on any day counts.
func (b *Baseline) Knows(hour int, ofWeek bool, n float64) bool {
	if b.current == 0 {
		return false
	}
	var seen float64
	if ofWeek {
		seen = b.starts.Weight(hour)
	} else {
		for d := range 7 {
			seen += b.starts.Weight(d*24 + hour%24)
		}
	}
	return seen/b.current >= min(Young, n/2)
}

// mix replaces each q[i] with (c + prior*q[i]) / (n + prior), where c is the histograms' combined weight in bucket i
// and n is their total weight.
func (b *Baseline) mix(q []float64, prior float64, from ...*sketch.Histogram) {
	if b.current == 0 {
		return
	}
	var n float64
	for _, h := range from {
		if h != nil {
			n += h.Total() / b.current
		}
	}
	for i := range q {
		q[i] *= prior / (n + prior)
	}
	for _, h := range from {
		if h == nil {
			continue
		}
		for _, c := range h.Cells() {
			q[min(int(c.Bucket), len(q)-1)] += float64(c.Weight) / b.current / (n + prior)
		}
	}
}

// Probability returns P(bucket) over all hours. The estimate is shrunk toward p, the bucket's probability in the parent
// distribution.
func (b *Baseline) Probability(bucket int, p float64) float64 {
	if b.current == 0 {
		return p
	}
	return (b.all.Weight(bucket)/b.current + KindPrior*p) / (b.all.Total()/b.current + KindPrior)
}

// Start returns the probability that an event starts in the given hour of the week. It is smoothed with one
// pseudo-observation spread over the week.
func (b *Baseline) Start(hour int) float64 {
	if b.current == 0 {
		return 1.0 / Hours
	}
	return (b.starts.Weight(hour)/b.current + 1.0/Hours) / (b.starts.Total()/b.current + 1)
}

// Starts fills the given slice with the weight of the events that started in each hour of the week, and returns it. The
// slice must have room for Hours values.
func (b *Baseline) Starts(into []float64) []float64 { return b.starts.Dense(into) }
