package analyzer

import (
	"cmp"
	"time"
)

// gauge compares values with their range over the preceding weeks.
type gauge struct {
	episode
	records

	worst   float64 // how extreme the last alarm's value was; see extent.widening
	above   bool    // the last alarm was for a value above the range
	outlier reading // the newest number outside the range

	raised time.Time // time of the last alarm
	side   int       // 1 if the newest number is above the range, -1 if below, otherwise 0
	left   time.Time // when the values last left the range, or crossed to its other side
}

// noteSide records whether x, the value that was just tested, lies above, below or within the range e.
func (g *gauge) noteSide(at time.Time, x float64, e extent) {
	if g.outside == 0 {
		g.side = 0
	} else if side := cmp.Compare(x, e.high); side != g.side {
		g.side, g.left = side, at
	}
}

// levels checks a numeric series against its usual range in three ways, with one gauge for each. While one gauge has an
// open alarm, the others neither test nor learn.
type levels struct {
	each  gauge // single numbers
	mean  gauge // means of meanOf values, to detect a level shift smaller than the usual spikes
	daily gauge // each hour's mean minus the usual mean for that hour of the day

	block, hour average
	hourFrom    time.Time
	hours       [24]average
}

const (
	// meanOf is the number of values averaged for the mean gauge.
	meanOf = 12
	// usualDays is the span, in days, of each hour's moving average.
	usualDays = 14
	// fewHours is the number of hours that the daily gauge needs before it can raise an alarm: two full days.
	fewHours = 48
)

// average is a running mean.
type average struct{ mean, n float64 }

func (v *average) add(x float64) { v.n++; v.mean += (x - v.mean) / v.n }

func (l *levels) gauges() [3]*gauge { return [3]*gauge{&l.each, &l.mean, &l.daily} }

// openGauge returns the gauge with an open episode, or nil.
func (l *levels) openGauge() *gauge {
	for _, g := range l.gauges() {
		if g.isOpen() {
			return g
		}
	}
	return nil
}

// level tests x against the series' usual range. If x completes a block of meanOf values or starts a new hour, it also
// tests the mean of the finished block or hour. It reports whether it raised an alarm.
func (a *Analyzer) level(o *Observation, w *watched, x float64) bool {
	raised := a.measure(o, w, &w.each, x, 0)
	if w.block.add(x); w.block.n >= meanOf {
		raised = a.measure(o, w, &w.mean, w.block.mean, 0) || raised
		w.block = average{}
	}
	if w.hour.n > 0 && (o.At.Hour() != w.hourFrom.Hour() || o.At.Sub(w.hourFrom) >= time.Hour) {
		usual := &w.hours[w.hourFrom.Hour()]
		if usual.n > 0 && w.hour.n > 1 {
			raised = a.measure(o, w, &w.daily, w.hour.mean-usual.mean, usual.mean) || raised
		}
		if w.openGauge() == nil && w.daily.outside == 0 {
			usual.n = min(usual.n, usualDays)
			usual.add(w.hour.mean)
		}
		w.hour = average{}
	}
	if w.hour.n == 0 {
		w.hourFrom = o.At
	}
	w.hour.add(x)
	return raised
}

// measure tests x, an offset from base, against the gauge's range, and reports whether it raised an alarm.
func (a *Analyzer) measure(o *Observation, w *watched, g *gauge, x, base float64) bool {
	if other := w.openGauge(); other != nil && other != g {
		g.filling, g.outside, g.excess, g.side = extent{}, 0, 0, 0
		g.held = g.held.join(single(o.At, x))
		return false
	}
	e := g.known()
	p, limit, widening := g.judge(o.At, x), a.chanceAfter(e.n, e.perDay(o.At)), e.widening(x)
	g.noteSide(o.At, x, e)
	if !g.isOpen() && (p > limit || g == &w.daily && e.n < fewHours) {
		g.learn(o.At, x)
		return false
	}
	above := x > e.high
	if widening > 1 {
		g.outlier = reading{o.At, x, base}
	}
	if g.isOpen() {
		a.followLevel(w, g, o.At, x)
		if !g.isOpen() || p > limit || above == g.above && widening < escalation*g.worst {
			return false
		}
	}
	d := Deviation{Entity: o.Entity, Step: o.Step, Channel: Value, Direction: "below",
		At: o.At, From: g.since, P: p, Limit: limit, N: e.n, Cases: examples(o.Case)}
	if g.worst, g.above = widening, above; above {
		d.Direction = "above"
	}
	d.Why, g.raised = []string{a.levelWords(w, g)}, o.At
	a.raise(&g.episode, d)
	g.filling, g.waiting, g.held = extent{}, extent{}, g.held.join(single(o.At, x))
	return true
}

// followLevel continues or ends an episode of out-of-range values. When the episode ends, its values are learned if
// they may be seasonal, meaning that it recurred or began in the first week.
func (a *Analyzer) followLevel(w *watched, g *gauge, at time.Time, x float64) {
	e := g.known()
	if e.widening(x) > 1 {
		g.faulty, g.clean, g.held = g.faulty+1, 0, g.held.join(single(at, x))
		if a.outlasted(&g.episode, at) {
			a.levelEnded(w, at, EndedAdopted)
			w.levels = levels{}
		}
		return
	}
	if !g.recovered(e.perDay(at)) {
		return
	}
	if g.recurs() || g.from.Sub(e.since) < recordSpan {
		for _, g := range w.gauges() {
			g.now = g.now.widen(g.held)
		}
	}
	a.levelEnded(w, at, EndedNormal)
	w.block, w.hour = average{}, average{} // discard the partial means, which may include out-of-range values
}

// levelEnded ends the open episode of a series of numbers, if it has one.
func (a *Analyzer) levelEnded(w *watched, at time.Time, how string) {
	for _, g := range w.gauges() {
		a.finish(&g.episode, w.id.entity, w.id.step, Value, at, how)
		g.held = extent{}
	}
}
