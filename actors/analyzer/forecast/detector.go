// Package forecast finds unusual numbers in a series. A number is unusual if it misses a forecast by several times that
// forecast's usual error. There are two forecasts: a jump is far from the mean of the last values, and a shift is a run
// of values far from what is usual at their hour of the week.
//
// The constants were chosen on the data sets of ../ACCURACY.md.
package forecast

import (
	"cmp"
	"math"
	"time"
)

const (
	// mostSpan is the number of values in a short mean, and the number that a series needs before its first test. The
	// shift's span is a day's values if those are fewer.
	mostSpan = 16
	// The limits are so many usual errors, times (values a day)^perRate, because more values have larger extremes.
	jumpLimit, shiftLimit, perRate = 5.2, 3, 0.08
	// leastUnits is the sum of errors, in the series' smallest steps, that values need to be unusual.
	leastUnits = 3
	// quietValues is the number of values within the limits, but at most a day's, after which a fault is a new one.
	quietValues = 360
	// hintSize is the share of the limit from which a value gives a hint, and endSize the one below which a fault can end.
	hintSize, endSize = 0.55, 0.5

	daySeconds = 24 * 60 * 60
)

// Event is what a value means for its series.
type Event int

// The events of a series. An episode begins with an Alarm, which may repeat, and ends with Normal or Adopted.
const (
	None    Event = iota
	Hint          // the value is near the limit
	Alarm         // a fault has begun, or has got much worse
	Normal        // the values are as expected again
	Adopted       // the forecasts have learned the fault
)

// Miss describes a value that was far from its forecast.
type Miss struct {
	At, Since       time.Time // Since is when the values began to be so far off
	Value, Expected float64
	Size            float64 // the error divided by its limit
	Jump            bool    // Expected is the mean of the last values, and not the usual value for this time
}

// Above reports whether the value was too high.
func (m *Miss) Above() bool { return m.Value > m.Expected }

func (m *Miss) away() float64 { return math.Abs(m.Value - m.Expected) }

// Detector follows one series in fixed memory.
type Detector struct {
	// Hold is how long the forecasts are frozen during a fault, once the series is a few days old.
	Hold time.Duration
	// Muted postpones further alarms of the open episode.
	Muted bool

	n           int
	first, last time.Time // first is reset when a fault is adopted
	gap         float64   // moving mean of the seconds between values
	recent      float64   // moving mean of the values
	interrupted bool      // recent is outdated
	value       float64   // the newest
	unit        float64   // the smallest change between two values, but at most 1
	negative    bool      // a value was below zero
	usual       profile
	jump, shift scale
	newest      [mostSpan]sample // a ring

	fault          fault
	alarm          Miss // the last that was reported
	faulty, hinted int  // the count of values up to the last miss, and up to the last that was near the limit
}

// sample is a value's forecast by the profile, and the error of that.
type sample struct {
	at            time.Time
	usual, excess float64
}

// N returns the number of values so far.
func (d *Detector) N() int { return d.n }

// PerDay returns the recent number of values a day, which is at least 1.
func (d *Detector) PerDay() float64 {
	if d.n < 2 {
		return 1
	}
	return max(1, daySeconds/max(1, d.gap))
}

func (d *Detector) span() int { return min(mostSpan, int(math.Round(d.PerDay()))) }

// Latest returns the newest miss of the open episode.
func (d *Detector) Latest() Miss { return d.fault.latest }

// Restart forgets the last alarm and the newest values, so that a fault is reported again only if later values show it.
func (d *Detector) Restart() {
	d.fault.reported, d.alarm, d.newest, d.interrupted = false, Miss{}, [mostSpan]sample{}, true
}

// Observe tests and learns a finite value. Times must not decrease, and their zone decides the hour of the day.
func (d *Detector) Observe(at time.Time, x float64) (event Event, miss Miss) {
	_, offset := at.Zone()
	hour := (at.Unix() + int64(offset)) / 3600
	d.advance(at, x, hour)
	f, perDay, usual := &d.fault, d.PerDay(), d.usual.at(hour)
	if !d.negative {
		usual = max(0, usual)
	}
	d.newest[d.n%mostSpan] = sample{at, usual, x - usual}
	mean, run, step := d.mean(), d.run(), x-d.recent

	early := d.isEarly()
	if !early && !f.adopting() {
		step = d.jump.peak(weekHours, weekHours) // so that the regular peaks stay those from before the fault
	}
	strict, least := math.Pow(min(perDay, float64(d.n+1)), perRate), math.Abs(d.usual.level)/1000
	jump := d.jump.judge(hour, step, jumpLimit*strict, least, d.rounding(1), true)
	shift := d.shift.judge(hour, mean.excess, shiftLimit*strict, least, d.rounding(max(d.span(), run)), !f.open)
	if d.n < mostSpan {
		jump, shift = verdict{lesson: step}, verdict{lesson: mean.excess}
	} else if !early {
		jump.size = 0
	}

	miss = Miss{At: at, Since: at, Value: x, Expected: d.recent, Size: jump.size, Jump: true}
	if shift.size > min(1, jump.size) && (x-usual)*mean.excess > 0 {
		miss = Miss{At: at, Since: d.back(run - 1).at, Value: x, Expected: usual, Size: max(shift.size, jump.size)}
	}
	switch {
	case miss.Size > 1:
		event = d.missed(&miss)
	case miss.Size > hintSize && !f.open && d.calmSince(d.hinted):
		event = Hint
	}
	if miss.Size > hintSize {
		d.hinted = d.n + 1
	}
	d.learn(hour, mean.excess, jump, shift)
	if f.open {
		f.note(d.n, d.back(0), mean, max(jump.plain, regularMargin*d.jump.regular), shift)
		if event == None {
			event = d.follow(mean, shift.size)
		}
	}
	d.n++
	return event, miss
}

// isEarly reports whether a jump counts. After a fault's first values, one is the fault's end, or part of it.
func (d *Detector) isEarly() bool { return !d.fault.open || d.n-d.fault.start < d.span() }

// learn teaches the newest value to the forecasts and their usual errors, as far as a fault allows.
func (d *Detector) learn(hour int64, meanExcess float64, jump, shift verdict) {
	f, perDay := &d.fault, d.PerDay()
	// If only the rounding excuses an error, the next values tell whether it begins a fault.
	undecided := !f.open && shift.plain > 0 && math.Abs(meanExcess) > shift.plain && shift.period == 0
	learning := !f.open && (!undecided || d.span() >= leastUnits) || f.adopting()
	if d.isEarly() || learning {
		d.recent += jump.lesson / float64(min(d.n+1, mostSpan))
	}
	if learning || f.open && f.start == d.n { // a fault is one jump, however many values it has
		d.jump.learn(jump, perDay, 1)
	}
	if learning {
		d.shift.learn(shift, perDay, youngShare)
	}
	if learning && !undecided {
		d.usual.learn(hour, d.value-d.usual.at(hour), perDay, cmp.Or(jump.period, shift.period))
	}
}

// advance notes the time of a value.
func (d *Detector) advance(at time.Time, x float64, hour int64) {
	if d.n == 0 {
		d.first, d.usual.level, d.value, d.unit, d.interrupted = at, x, x, 1, true
	} else {
		d.gap += (at.Sub(d.last).Seconds() - d.gap) / min(float64(d.n), memory(d.PerDay()))
	}
	if x != d.value {
		d.unit = min(d.unit, math.Abs(x-d.value))
	}
	d.value, d.negative = x, d.negative || x < 0
	if d.last = at; d.interrupted {
		d.recent, d.interrupted = x, false
	}
	d.jump.advance(hour, d.gap/3600)
	d.shift.advance(hour, d.gap/3600)
}

// rounding returns the least limit for a mean of n values, because a rounded value or a rare count is often off by a unit or two.
func (d *Detector) rounding(n int) float64 { return (leastUnits - 0.5) * d.unit / float64(n) }

// back returns the sample that came k values before the newest.
func (d *Detector) back(k int) sample { return d.newest[(d.n-k+mostSpan)%mostSpan] }

// mean averages a span of the newest samples.
func (d *Detector) mean() (m sample) {
	span := d.span()
	for k := range span {
		s := d.back(k)
		m.usual, m.excess = m.usual+s.usual, m.excess+s.excess
	}
	return sample{usual: m.usual / float64(span), excess: m.excess / float64(span)}
}

// run returns how many values in a row have been at least half as far off as the newest.
func (d *Detector) run() int {
	k := 1
	for k < mostSpan && d.back(k).excess/d.back(0).excess >= 0.5 {
		k++
	}
	return k
}

// calmSince reports whether enough values have followed the first count of them for a miss to be a new fault.
func (d *Detector) calmSince(count int) bool {
	return count == 0 || float64(d.n-count) >= min(quietValues, d.PerDay())
}
