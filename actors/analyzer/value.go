package analyzer

import (
	"fmt"
	"math"
	"time"

	numeric "github.com/entropy-fabric/entropy/actors/analyzer/series"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// watched is the state of a numeric series.
type watched struct {
	id       seriesID
	detector *numeric.Detector
	latest   time.Time
	reported time.Time // time of its last alarm
	levels
	trace  sketch.Trace
	normal stat.Envelope // distribution of the surprisal of its normal values
	quiet  int           // after a report, how many more values are not learned as normal
}

// mostValue bounds the size of a number, so that no difference of two overflows.
const mostValue = 1e300

// valueLimit is the largest p-value at which a finding of the numeric detector is an alarm at the default sensitivity.
// The detector is tuned for a benchmark: on pure noise sampled every five minutes, it fires every third day. This limit
// reduces that to at most three times in 1,000 days.
const valueLimit = 0.0003

// value tests a numeric value. All findings of the numeric detector are marked Sensitive, for users who ask for higher
// sensitivity. Those within both valueLimit and the false discovery limit are also marked Bounded, which makes them
// ordinary alarms. Out-of-order values are ignored.
func (a *Analyzer) value(o *Observation) {
	if math.IsNaN(o.Value) || math.IsInf(o.Value, 0) {
		return
	}
	id := seriesID{entity: o.Entity, step: o.Step}
	w, ok := a.values.Get(id)
	if !ok {
		w = &watched{id: id, detector: numeric.New(numeric.Config{})}
		a.values.Put(id, w)
	}
	if o.At.Before(w.latest) {
		a.health.Reordered++
		return
	}
	w.latest = o.At
	x := max(-mostValue, min(mostValue, o.Value))
	w.trace.Add(o.At, x)
	r := w.detector.Observe(o.At, x)
	p := w.normal.P(r.Bits)
	a.numbers.Note(o.At, p)
	a.recordTest(Value, p)
	regular := w.each.isRegularPeak(o.At, x)
	if a.level(o, w, x, regular) {
		w.quiet, w.reported = numeric.Shipped().Pause, o.At
		return
	}
	if !r.Alarm || regular {
		if w.quiet > 0 {
			w.quiet--
		} else {
			w.normal.Learn(r.Bits)
		}
		return
	}
	limit := a.numbers.Share()
	w.quiet = numeric.Shipped().Pause
	if o.At.Sub(w.raised) < numeric.Shipped().Rest {
		return // a gauge has reported it
	}
	words := distinct(o.Value, r.Usual)
	d := Deviation{
		Entity: o.Entity, Step: o.Step, Channel: Value, Direction: "above", At: o.At, From: o.At, To: o.At,
		Bits: surprisal(p), P: p, Limit: limit, Bounded: p <= min(limit, valueLimit) && w.openGauge() == nil, Sensitive: true, N: float64(r.N),
		Why: []string{fmt.Sprintf("%s at %s, usually about %s; %s", words[0], a.stamp(o.At), words[1], viewWords[r.View])}, Cases: examples(o.Case),
	}
	if x < r.Usual {
		d.Direction = "below"
	}
	if d.Bounded {
		w.reported = o.At
	}
	a.found = append(a.found, d)
}

// viewWords explains a finding of the numeric detector. The key is the detector's view: the feature of the series that
// was unusual.
var viewWords = map[string]string{
	"level":          "it is rarely this far from its mean",
	"relative level": "it is rarely this far from its mean",
	"shift":          "its mean has shifted",
	"jump":           "it rarely changes this fast",
	"season":         "that is unusual for the time of day",
	"habit":          "it has been unusual for the time of day for a while",
	"unrest":         "it fluctuates much more or less than usual",
}
