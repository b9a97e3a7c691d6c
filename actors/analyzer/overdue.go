package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
)

// Overdue judges runs that have started but not ended, by the durations of those that have. Each observation has a
// run's entity, step and case, and its start in At; they must be sorted by start. Overdue returns a [Missing] alarm
// for each run that has taken too long by the given time. It learns nothing, and the caller must end the alarms.
func (a *Analyzer) Overdue(started []Observation, at time.Time) (found []Deviation) {
	var order []seriesID
	bySeries := map[seriesID][]*Observation{}
	for i := range started {
		id := seriesID{entity: started[i].Entity, step: started[i].Step}
		if bySeries[id] = append(bySeries[id], &started[i]); len(bySeries[id]) == 1 {
			order = append(order, id)
		}
	}
	slowest := a.slowestOfKinds()
	for _, id := range order {
		by, _ := a.series.Peek(id)
		if class, _ := entropy.SplitEntity(id.entity); !by.knowsDurations() {
			by = slowest[seriesID{class, id.step, true}]
		}
		if by == nil || a.muted(id.entity, id.step, at) {
			continue
		}
		found = append(found, a.overdueRuns(bySeries[id], by, at)...)
	}
	return found
}

// knowsDurations reports whether s, which may be nil, has enough runs to judge another one.
func (s *series) knowsDurations() bool {
	return s != nil && s.runs != nil && s.runs.took.Continued() >= fewRuns
}

// slowestOfKinds returns the series with the longest usual runs, for each kind and step. It judges entities that have too few.
func (a *Analyzer) slowestOfKinds() map[seriesID]*series {
	slowest := map[seriesID]*series{}
	for _, s := range a.series.NewestFirst() {
		if !s.knowsDurations() {
			continue
		}
		class, _ := entropy.SplitEntity(s.entity)
		if id := (seriesID{class, s.step, true}); slowest[id] == nil || s.runs.took.Quantile(0.99) > slowest[id].runs.took.Quantile(0.99) {
			slowest[id] = s
		}
	}
	return slowest
}

// overdueRuns returns an alarm for each run that is too long by the durations of a series. All get the p-value of the
// limit, because a run that was forgotten years ago must not outrank today's alarms.
func (a *Analyzer) overdueRuns(runs []*Observation, by *series, at time.Time) (late []Deviation) {
	e := by.runs.took.Expectation()
	for _, o := range runs {
		age := at.Sub(o.At) - by.resolution()
		if age <= max(baseline.Least, e.Missing) {
			break
		}
		if max(e.Surprise(age), by.runs.took.Doubt(age)) > caseShare {
			break
		}
		why := fmt.Sprintf("%s has been open for %s, from %s to %s%s", o.Case, detect.Words(at.Sub(o.At)), a.stamp(o.At), a.stamp(at), by.usualWords())
		if by.entity != o.Entity {
			why += " for " + by.entity + ", the slowest of its kind"
		}
		late = append(late, Deviation{Entity: o.Entity, Step: o.Step, Channel: Missing, At: at, From: o.At, To: at,
			Bits: surprisal(caseShare), P: caseShare, Limit: caseShare, Bounded: true, N: e.N, Why: []string{why}, Cases: []string{o.Case}})
	}
	return late
}
