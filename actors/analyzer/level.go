package analyzer

import (
	"fmt"
	"time"
)

// gauge compares numbers with their range over the weeks before.
type gauge struct {
	episode
	records

	worst float64 // the widening of the range that raised the last alarm
	above bool    // its side
}

// meanOf is how many numbers make a mean. The means show a shifted level that stays within the
// range of a series' spikes.
const meanOf = 12

// level judges a number, and the mean that it completes. It reports whether it raised an alarm.
// While one gauge has an open episode, the other neither judges nor learns.
func (a *Analyzer) level(o *Observation, w *watched, x float64) bool {
	raised := !w.mean.isOpen() && a.measure(o, w, &w.each, x)
	if w.sum, w.summed = w.sum+x, w.summed+1; w.each.isOpen() {
		w.sum, w.summed, w.mean.filling = 0, 0, extent{}
	}
	if w.summed < meanOf {
		return raised
	}
	x = w.sum / meanOf
	w.sum, w.summed = 0, 0
	return a.measure(o, w, &w.mean, x)
}

// measure gives a gauge its next number, and reports whether that raised an alarm.
func (a *Analyzer) measure(o *Observation, w *watched, g *gauge, x float64) bool {
	e := g.known()
	p, limit, widening := g.judge(o.At, x), a.chanceAfter(e.n, e.perDay(o.At)), e.widening(x)
	if !g.isOpen() && p > limit {
		g.learn(o.At, x)
		return false
	}
	above := x > e.high
	if g.isOpen() {
		a.followLevel(w, g, o.At, x)
		if !g.isOpen() || p > limit || above == g.above && widening < escalation*g.worst {
			return false
		}
	}
	d := Deviation{Entity: o.Entity, Step: o.Step, Channel: Value, Direction: "below", At: o.At, From: g.since, P: p, Limit: limit, N: e.n, Cases: examples(o.Case)}
	if g.worst, g.above = widening, above; above {
		d.Direction = "above"
	}
	now, before := fmt.Sprintf("%.4g", x), fmt.Sprintf("the %.0f numbers before", e.n)
	if g == &w.mean {
		now, before = now+" on average", "the averages before"
	}
	d.Why = []string{fmt.Sprintf("%s its usual range since %s, now %s; %s lay between %.4g and %.4g", d.Direction, a.stamp(g.since), now, before, e.low, e.high)}
	a.raise(&g.episode, d)
	g.filling, g.waiting, g.held = extent{}, extent{}, g.held.join(single(o.At, x))
	return true
}

// followLevel continues or ends an episode of numbers outside the range. When it ends, it
// teaches if it may be a season: it recurs, or began in the first week.
func (a *Analyzer) followLevel(w *watched, g *gauge, at time.Time, x float64) {
	e := g.known()
	if e.widening(x) > 1 {
		g.faulty, g.clean, g.held = g.faulty+1, 0, g.held.join(single(at, x))
		if a.outlasted(&g.episode, at) {
			a.levelEnded(w, at, EndedAdopted)
			w.each, w.mean = gauge{}, gauge{}
		}
		return
	}
	if !g.recovered(e.perDay(at)) {
		return
	}
	if g.recurs() || g.from.Sub(e.since) < recordSpan {
		w.each.now, w.mean.now = w.each.now.widen(g.held), w.mean.now.widen(g.held)
	}
	a.levelEnded(w, at, EndedNormal)
}

// levelEnded ends the open episode of a series of numbers, if it has one.
func (a *Analyzer) levelEnded(w *watched, at time.Time, how string) {
	for _, g := range [2]*gauge{&w.each, &w.mean} {
		a.finish(&g.episode, w.id.entity, w.id.step, Value, at, how)
		g.held = extent{}
	}
}
