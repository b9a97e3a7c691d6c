package analyzer

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
)

// runRelapse is an episode of long runs in an infrequent series that began soon after the previous one. It ends like a slowdown,
// so that a job that is slow every few nights keeps one alarm open.
type runRelapse struct {
	row      int // number of long runs since the last usual one
	reported int // row at the time of the last alarm
}

// longestPeak is the number of runs in a row that can be a regular peak during a relapse, such as those of a weekend.
const longestPeak = 2

// noteRelapse makes a new episode a relapse if it began within slowdownRecovery runs of the previous one's end.
func (r *runs) noteRelapse(resolution time.Duration) {
	since := slices.IndexFunc(r.log, func(x loggedRun) bool { return x.time().After(r.ended) })
	if !r.ended.IsZero() && since >= 0 && len(r.log)-since-r.faulty < slowdownRecovery {
		r.slowed, r.limit = true, max(r.limit, leastLimit(r.took.Quantile(0.5), resolution))
		r.relapse = &runRelapse{row: r.faulty, reported: max(1, r.faulty)}
	}
}

// hasUnreportedRow reports whether the latest runs of a relapse may be the start of a lasting slowdown.
func (r *runs) hasUnreportedRow() bool {
	return r.relapse != nil && 0 < r.relapse.row && r.relapse.row < r.faulty
}

// followRelapse is followRuns for a relapse. That can last for months, so the series keeps learning its regular peaks.
func (a *Analyzer) followRelapse(o *Observation, s *series, long bool) {
	r, took := s.runs, float64(o.Latency)
	switch {
	case !long:
		r.relapse.row = 0
		if a.followRuns(o, s, long); r.isOpen() { // followRuns learns the run that ends the relapse
			r.past.learn(o.At, took)
		}
	case r.clean >= seasons && r.relapse.row < longestPeak && r.past.isRegularPeak(o.At, took): // recent long runs would look like a daily peak
		r.past.learnPeak(o.At, took)
		r.relapse.row, r.faulty = r.relapse.row+1, r.faulty+1 // it neither ends the relapse nor prolongs it
	default:
		r.relapse.row++
		a.testRow(o, s)
		a.followRuns(o, s, long)
	}
}

// testRow escalates a relapse whose long runs are no longer occasional. Only the runs from then on count toward an adoption.
func (a *Analyzer) testRow(o *Observation, s *series) {
	r, row := s.runs, s.runs.relapse.row
	d := Deviation{P: math.Pow(1-longQuantile, float64(row)), Limit: a.chanceAt(r.took.PerDay(o.At))}
	if unbroken := row > r.faulty; unbroken || row < escalation*r.relapse.reported || d.P > d.Limit {
		return
	}
	what := fmt.Sprintf("some runs have been long since %s, and now %d in a row; the last took %s", a.stamp(r.from), row, detect.Words(o.Latency))
	if a.raiseRun(o, s, d, what+s.usualWords()) {
		r.relapse.reported, r.faulty, r.sinceAlarm = row, row-1, nil // followRuns counts this run
	}
}
