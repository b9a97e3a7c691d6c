package timeline

import (
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// otherWorkers names the track of the workers that an alarm is not about.
const otherWorkers = "other workers"

// durationMarks returns how long each step took. Like the analyzer, it falls back to the time since the previous event
// of the case, or of the series if there is no case.
func durationMarks(a *anomaly, all []observation) (marks []mark) {
	previous := map[[2]string]time.Time{}
	for i := range all {
		o, key := &all[i], [2]string{all[i].Case}
		if o.Case == "" {
			key = [2]string{o.Entity, o.Step}
		}
		last, follows := previous[key]
		previous[key] = o.At
		if !a.inSeries(o) || incident.Undecided(o.Outcome) || !o.Timed && (!follows || o.Alone) {
			continue
		}
		m := mark{at: o.At, value: milliseconds(o.Latency)}
		if !o.Timed {
			m.value = milliseconds(o.At.Sub(last))
		}
		if a.worker != "" {
			if !incident.WellEnded[o.Outcome] {
				continue
			}
			m.track, m.unusual = a.workerOf(o)
		}
		marks = append(marks, m)
	}
	return marks
}

// workerOf returns the name of an attempt's worker if the alarm is about that worker, and otherWorkers if not.
func (a *anomaly) workerOf(o *observation) (name string, accused bool) {
	if o.worker != a.worker {
		return otherWorkers, false
	}
	_, name = entropy.SplitEntity(a.worker)
	return name, true
}

func valueMarks(a *anomaly, all []observation) (marks []mark) {
	for i := range all {
		if o := &all[i]; o.Valued && a.inSeries(o) {
			marks = append(marks, mark{at: o.At, value: o.Value})
		}
	}
	return marks
}

func eventMarks(a *anomaly, all []observation) (marks []mark) {
	for i := range all {
		if o := &all[i]; a.inSeries(o) {
			marks = append(marks, mark{at: o.At})
		}
	}
	return marks
}

func finishNumbers(a *anomaly, marks []mark) {
	if a.Deviation.Channel == analysis.ChannelFast { // its window begins only at the alarm
		runs := slices.DeleteFunc(slices.Clone(marks), func(m mark) bool { return !m.unusual || m.at.After(a.Raised) })
		if n := min(len(runs), int(a.Deviation.N)); n > 0 {
			a.Since = earlier(a.Since, runs[len(runs)-n].at)
			a.From = earlier(a.From, a.Since)
		}
	}
	usual := slices.DeleteFunc(slices.Clone(marks), func(m mark) bool { return m.unusual || m.at.Before(a.From) })
	if a.worker == "" {
		usual = a.before(usual)
		usual = usual[:len(usual)-len(usual)/5] // a change often begins some time before the window that shows it
	}
	if a.Normal = rangeOf(usual, nil); a.family == values && a.Normal != nil {
		a.startAtCrossing(marks)
	}
	a.addTracks(marks)
	a.usualFirst()
	a.During = rangeOf(marks, func(m *mark) bool { return a.during(m.at) && m.unusual == (a.worker != "") })
}

// startAtCrossing handles values that left the usual range on one side, and raised this alarm after crossing to the other.
// The anomaly then begins with the crossing, as its sentence does.
func (a *anomaly) startAtCrossing(marks []mark) {
	opposite := func(v float64) bool { return v < a.Normal.Low }
	if a.Deviation.Direction == "below" {
		opposite = func(v float64) bool { return v > a.Normal.High }
	}
	evidence := slices.DeleteFunc(slices.Clone(marks), func(m mark) bool { return m.at.Before(a.Since) || m.at.After(a.Raised) })
	if r := rangeOf(evidence, nil); r == nil || !opposite(r.Median) {
		return
	}
	for i := len(evidence) - 1; i >= 0 && !opposite(evidence[i].value); i-- {
		a.Since = evidence[i].at
	}
}

// finishTimes gives each event its time of day, counted so that times around midnight stay together.
func finishTimes(a *anomaly, marks []mark) {
	const day = 24 * time.Hour
	usual := a.Since
	if past := a.before(marks); len(past) > 0 {
		usual = past[len(past)-1].at
	}
	for i := range marks {
		marks[i].value = float64(usual.UnixMilli()) + math.Remainder(milliseconds(marks[i].at.Sub(usual)), milliseconds(day))
	}
	finishNumbers(a, marks)
}
