package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// shortRuns counts the runs that take less than a tenth of the median, such as a backup that copies nothing. They are
// tested like failures, so a job that often has nothing to do needs a longer streak of them for an alarm.
type shortRuns struct {
	tally

	began   time.Time     // time of the first run counted
	median  time.Duration // of the runs before the current streak
	longest int32         // the longest streak that was normal
}

const (
	// shortFactor is how many times shorter than the median a short run is.
	shortFactor = 10
	// leastMedian excludes requests, and durations that a rounding to seconds would make short.
	leastMedian = 10 * time.Second
	// leastShortRuns is the shortest streak that raises an alarm, unless its first run is unprecedented.
	leastShortRuns = 3
	// manyRuns is the number of earlier runs after which an infrequent job has probably shown whether it is ever short.
	manyRuns = 50
)

// isShort reports whether a run that took the given time is short.
func (s *series) isShort(took time.Duration) bool {
	median := s.runs.short.median
	return median >= leastMedian && took+s.resolution() < median/shortFactor
}

// mayBeShort reports whether a short duration of o would be suspicious. A failure explains it, a short wait is harmless,
// and a worker runs jobs of any length.
func (s *series) mayBeShort(o *Observation) bool {
	if o.Source == ownSource {
		return wellEnded[o.Outcome] && s.above.entity != core.KindWorker
	}
	return o.Outcome == "" || wellEnded[o.Outcome] || s.outcomes != nil && o.Outcome == s.outcomes.goodWord
}

// pass learns a run that is not short, and the streak that it ends.
func (t *shortRuns) pass(at time.Time) {
	if t.began.IsZero() {
		t.began = at
	}
	t.longest = max(t.longest, t.length)
	t.tally.pass(at)
}

// testShortRun counts a run, and raises an alarm if too many in a row are short. A new series is not tested until it has
// shown its weekend.
func (a *Analyzer) testShortRun(o *Observation, s *series) {
	r, t, short := s.runs, &s.runs.short, s.isShort(o.Latency)
	switch t.count(short, o.At); {
	case r.tooShort:
		a.followShortRuns(s, short, o.At)
		return
	case !short:
		t.pass(o.At)
		return
	case t.length > 0 && o.At.Sub(t.since) < time.Duration(t.length)*apart, s.deviating() && s.isShort(s.median):
		return // one batch, or already reported by a window
	}
	t.fail(o.At)
	limit, yes := a.alarming(&t.tally, max(leastShortRuns, 2*t.longest+1), o.At)
	if t.n() >= manyRuns && t.perDay(o.At) <= rareRuns && o.Latency+s.resolution() < r.took.Quantile(0)/shortFactor {
		limit, yes = max(limit, t.p), true
	}
	if !yes || o.At.Sub(t.began) < recurrence || a.duplicatesEpisode(o.Case, s, Run, &r.episode, o.At) {
		return
	}
	what := fmt.Sprintf("it took %s on %s", s.words(o.Latency), a.stamp(o.At))
	if t.row > 1 {
		what = fmt.Sprintf("%d short runs in a row since %s, the last took %s", t.row, a.stamp(t.since), s.words(o.Latency))
	}
	if length := t.length; r.isOpen() { // an alarm about long runs must not take short ones for a recovery
		a.runEnded(s, o.At, EndedGivenUp)
		t.length = length
	}
	r.took.Learn(o.At, o.Latency) // a job that is short now and then raises one alarm about a single run, and no more
	a.raise(&r.episode, Deviation{Entity: s.name(), Step: s.step, Channel: Run, Direction: "faster", At: o.At, From: t.since,
		P: t.p, Limit: limit, N: t.n(), Cases: examples(o.Case), Why: []string{fmt.Sprintf("faster: %s; usually %s", what, s.words(t.median))}})
	r.faulty, r.tooShort, r.streak, r.recovery = int(t.row), true, slowRuns{}, t.newRecovery(o.At)
}

// followShortRuns continues or ends an episode of short runs. One that soon follows another is learned as a regular pattern.
func (a *Analyzer) followShortRuns(s *series, short bool, at time.Time) {
	r, t := s.runs, &s.runs.short
	if short {
		r.faulty, t.length = r.faulty+1, max(t.length, t.row)
		r.recovery.addFault(at)
	} else if r.recovery.addGood(at) || r.isIsolated(at) {
		if r.recurs() {
			t.pass(at)
		}
		a.runEnded(s, at, EndedNormal)
	}
}
