package analyzer

import (
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/forecast"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// watched is the state of a numeric series.
type watched struct {
	episode

	id       seriesID
	detector forecast.Detector
	latest   time.Time
	reported time.Time // time of its last alarm
	trace    sketch.Trace
}

// mostValue bounds the size of a number, so that no square of a difference overflows.
const mostValue = 1e100

// value tests a numeric value. Out-of-order values are ignored.
func (a *Analyzer) value(o *Observation) {
	if math.IsNaN(o.Value) || math.IsInf(o.Value, 0) {
		return
	}
	id := seriesID{entity: o.Entity, step: o.Step}
	w, ok := a.values.Get(id)
	if !ok {
		w = &watched{id: id, detector: forecast.Detector{Hold: a.config.Adopt}}
		a.values.Put(id, w)
	}
	if o.At.Before(w.latest) {
		a.health.Reordered++
		return
	}
	w.latest = o.At
	x := max(-mostValue, min(mostValue, o.Value))
	w.trace.Add(o.At, x)
	w.detector.Muted = w.isOpen() && a.muted(o.Entity, o.Step, o.At)
	switch event, miss := w.detector.Observe(o.At, x); event {
	case forecast.Alarm:
		a.raise(&w.episode, a.missed(o, w, &miss))
		w.reported = o.At
	case forecast.Hint:
		d := a.missed(o, w, &miss)
		d.Sensitive, d.Size = true, 0
		a.found = append(a.found, d)
	case forecast.Normal:
		a.valuesEnded(w, o.At, EndedNormal)
	case forecast.Adopted:
		a.valuesEnded(w, o.At, EndedAdopted)
	case forecast.None:
	}
}

// missed describes a value that missed its forecast. Real errors follow no known distribution, so P only ranks the
// finding: it is the limit of other single events, scaled by a tail that falls with the fourth power of the error.
func (a *Analyzer) missed(o *Observation, w *watched, m *forecast.Miss) Deviation {
	limit, from := a.chanceAt(w.detector.PerDay()), m.Since
	if from.Before(w.ended) { // the start identifies an alarm, and this fault had one during a mute
		from = w.ended
	}
	d := Deviation{Entity: o.Entity, Step: o.Step, Channel: Value, Direction: "below", Size: m.Size, At: o.At, From: from, To: o.At,
		P: limit / math.Pow(m.Size, 4), Limit: limit, N: float64(w.detector.N() - 1), Cases: examples(o.Case), Why: []string{a.missWords(m)}}
	if d.Bits = surprisal(d.P); m.Above() {
		d.Direction = "above"
	}
	return d
}

// missWords gives a value and what was expected.
func (a *Analyzer) missWords(m *forecast.Miss) string {
	words, side := distinct(m.Value, m.Expected), "low"
	if m.Above() {
		side = "high"
	}
	expected := "about " + words[1] + " is usual then"
	if m.Jump {
		expected = "it was about " + words[1] + " just before"
	}
	return fmt.Sprintf("too %s since %s, %s on %s; %s", side, a.stamp(m.Since), words[0], m.At.Format("Mon ")+a.stamp(m.At), expected)
}

// valuesEnded ends the open episode of a series of numbers, if it has one.
func (a *Analyzer) valuesEnded(w *watched, at time.Time, how string) {
	a.finish(&w.episode, w.id.entity, w.id.step, Value, at, how)
}
