package analyzer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/internal/analysis/fisher"
)

// This file detects that too many of an infrequent series' longest runs are recent. Such runs may alternate with usual ones,
// and none need be surprising alone. The test uses only ranks, so it also suits durations that vary widely.

const (
	// loggedRuns is the length of a runLog.
	loggedRuns = 128
	// A slowdown has at most recentRuns runs, of which at least leastSlowRuns are slow.
	recentRuns, leastSlowRuns = 32, 3
	// earlierSpan is the least time that the runs before a slowdown must cover. It includes the end of a month.
	earlierSpan = 35 * oneDay
	// slowdownTrials corrects a p-value for the search over starts and thresholds. They overlap, so it is far below their number.
	slowdownTrials = 10
)

// runLog holds the latest runs of a series, oldest first. Those of an alarm or a mute are dropped when it ends.
// If the alarm is adopted, the earlier runs are dropped instead.
type runLog []loggedRun

type loggedRun struct {
	took    time.Duration
	at      uint32 // Unix time
	settled bool   // a slowdown can only begin after it
}

func (r loggedRun) time() time.Time { return time.Unix(int64(r.at), 0) }

// add appends a run, and reports whether it is new. Equal runs, such as the lines of one order, count once.
func (l *runLog) add(o *Observation) bool {
	run := loggedRun{took: o.Latency, at: uint32(max(0, min(math.MaxUint32, o.At.Unix())))}
	if slices.Contains(*l, run) {
		return false
	}
	if len(*l) == loggedRuns {
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, run)
	return true
}

// isSparse reports whether there was less than one run a day. Equal runs are then unlikely to be independent.
func (l runLog) isSparse() bool {
	return len(l) > 0 && l[len(l)-1].time().Sub(l[0].time()) > time.Duration(len(l))*oneDay
}

// dropSince removes the runs from the given time on.
func (l *runLog) dropSince(from time.Time) {
	*l = slices.DeleteFunc(*l, func(r loggedRun) bool { return int64(r.at) >= from.Unix() })
	l.settle()
}

// adoptedSince returns a new log of the runs from the given time on.
func (l runLog) adoptedSince(from time.Time) runLog {
	kept := slices.DeleteFunc(slices.Clone(l), func(r loggedRun) bool { return int64(r.at) < from.Unix() })
	kept.settle()
	return kept
}

// settle keeps the runs that are logged so far out of later slowdowns.
func (l runLog) settle() {
	if len(l) > 0 {
		l[len(l)-1].settled = true
	}
}

// longestFirst returns the sorted durations.
func (l runLog) longestFirst() []time.Duration {
	all := make([]time.Duration, len(l))
	for i, r := range l {
		all[i] = r.took
	}
	slices.Sort(all)
	slices.Reverse(all)
	return all
}

// baseline returns the distribution of the durations.
func (l runLog) baseline() (g baseline.Gaps) {
	for _, r := range l {
		g.Learn(r.time(), r.took)
	}
	return g
}

// independence returns the effective sample size of one run, (1-r)/(1+r), where r is the rank correlation of consecutive runs.
// It is small for durations that drift, whose long runs always come together.
func (l runLog) independence() float64 {
	var previous, products, squares float64
	for _, run := range l {
		rank := 0.0 // centered on 0
		for _, other := range l {
			rank += float64(cmp.Compare(run.took, other.took))
		}
		previous, products, squares = rank, products+previous*rank, squares+rank*rank
	}
	r := max(0, products/max(1, squares))
	return (1 - r) / (1 + r)
}

// slowdown compares the runs on both sides of a possible change.
type slowdown struct {
	earlier, recent  runLog
	limit            time.Duration // longer runs are slow
	least            time.Duration // the shortest of the slow recent runs
	slow, slowBefore int           // numbers of slow runs, recent and earlier
	p                float64
}

// leastLimit returns the limit above which a run takes over a quarter longer than the median.
// It subtracts the resolution, which testRun allows for.
func leastLimit(median, resolution time.Duration) time.Duration {
	return (median + median/4).Truncate(resolution) - resolution
}

// compareRuns finds the threshold above which the recent runs are most overrepresented. The first and the last of them must
// reach it, and at most a tenth of the earlier ones. Durations that differ by resolution or less count as equal.
// began is the start of the series.
func compareRuns(earlier, recent runLog, began time.Time, resolution time.Duration) slowdown {
	best := slowdown{earlier: earlier, recent: recent, p: 1}
	old, span := earlier.longestFirst(), recent[0].time().Sub(earlier[0].time())
	n, median := len(old), old[len(old)/2]
	if span < earlierSpan || recent[0].time().Sub(began) < 3*old[n/10] { // at the start of a series, only the short runs have ended
		return best
	}
	slowBefore := 0
	for i, took := range recent.longestFirst() {
		for slowBefore < n && old[slowBefore].Round(resolution) >= took.Round(resolution)-resolution {
			slowBefore++
		}
		if slowBefore > n/10 || took <= median+median/4 {
			break
		}
		if i+1 < leastSlowRuns || took > min(recent[0].took, recent[len(recent)-1].took) {
			continue
		}
		if p := fisher.Exact(i+1, len(recent), slowBefore, n); p < best.p {
			best.limit = max(1, old[slowBefore], leastLimit(median, resolution))
			best.least, best.slow, best.slowBefore, best.p = took, i+1, slowBefore, p
		}
	}
	return best
}

// likeliestSlowdown tries each recent run among the longest third as the start of a slowdown.
func (l runLog) likeliestSlowdown(began time.Time, resolution time.Duration) slowdown {
	best, floor := slowdown{p: 1}, l.longestFirst()[len(l)/3]
	for start := len(l) - 1; start >= max(baseline.Young, len(l)-recentRuns) && !l[start].settled; start-- {
		if len(l)-start < leastSlowRuns || min(l[start].took, l[len(l)-1].took) <= floor {
			continue
		}
		if x := compareRuns(l[:start], l[start:], began, resolution); x.p < best.p {
			best = x
		}
	}
	return best
}

// logRun logs a run with a stated duration if the series is infrequent, and reports whether it repeats a logged one.
func (r *runs) logRun(o *Observation) (repeated bool) {
	if r.took.PerDay(o.At) > rareRuns {
		r.log = nil
		return false
	}
	return !r.log.add(o)
}

// isInfrequent reports whether the series is tested for slowdowns.
func (s *series) isInfrequent() bool { return s.runs != nil && s.runs.log != nil }

// testSlowdown tests the logged runs, of which o is the last, and reports whether it raised an alarm.
func (a *Analyzer) testSlowdown(o *Observation, s *series) bool {
	r := s.runs
	if len(r.log) <= baseline.Young {
		return false
	}
	x, limit := r.log.likeliestSlowdown(r.began, s.resolution()), a.chanceAt(r.took.PerDay(o.At))
	if slowdownTrials*x.p > limit {
		return false
	}
	p := slowdownTrials * math.Pow(x.p, x.earlier.independence())
	if p > limit || a.duplicatesEpisode(o.Case, s, Run, &r.episode, o.At) {
		return false
	}
	r.took, r.sinceAlarm = x.earlier.baseline(), new(x.recent.baseline()) // unlearn the slow runs
	from := x.recent[0].time().In(o.At.Location())
	a.raiseRun(o, s, Deviation{From: from, P: p, Limit: limit}, fmt.Sprintf("%d of the %d runs since %s took %s or more; usually %s, and %d in %d that long",
		x.slow, len(x.recent), a.stamp(from), detect.Words(x.least), s.words(r.took.Quantile(0.5)), x.slowBefore, len(x.earlier)))
	r.limit, r.faulty, r.streak = x.limit, x.slow, slowRuns{}
	// Usual runs must be expected during a slowdown, so count one even if the recent runs had none.
	r.recovery = recovery{normal: normalRate(float64(x.slowBefore), float64(len(x.earlier))), lastFault: o.At,
		all: census{len(x.recent), x.slow}, during: census{len(x.recent) + 1, x.slow}}
	return true
}
