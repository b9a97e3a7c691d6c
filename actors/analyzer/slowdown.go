package analyzer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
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

// runLog holds the latest runs that were not part of an alarm, oldest first.
type runLog []loggedRun

type loggedRun struct {
	at   int64 // Unix time
	took time.Duration
}

func (r loggedRun) time() time.Time { return time.Unix(r.at, 0) }

// add appends a run, and reports whether it is new. Equal runs, such as the lines of one order, count once.
func (l *runLog) add(o *Observation) bool {
	run := loggedRun{o.At.Unix(), o.Latency}
	if slices.Contains(*l, run) {
		return false
	}
	if len(*l) == loggedRuns {
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, run)
	return true
}

// dropSince removes the runs from the given time on.
func (l *runLog) dropSince(from time.Time) {
	*l = slices.DeleteFunc(*l, func(r loggedRun) bool { return r.at >= from.Unix() })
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
	earlier, recent runLog
	least           time.Duration // the shortest duration that counts as slow
	slow            int           // number of slow recent runs
	p               float64
}

// compareRuns finds the threshold above which the recent runs are most overrepresented. The first and the last of them must
// reach it, and at most a tenth of the earlier ones. Durations that differ by resolution or less count as equal.
func compareRuns(earlier, recent runLog, resolution time.Duration) slowdown {
	best := slowdown{earlier: earlier, recent: recent, p: 1}
	old, span := earlier.longestFirst(), recent[0].time().Sub(earlier[0].time())
	n, median := len(old), old[len(old)/2]
	if span < max(earlierSpan, 3*old[n/10]) { // at the start of a series, only the short runs have ended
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
		if p := fisherExact(i+1, len(recent), slowBefore, n); p < best.p {
			best.least, best.slow, best.p = took, i+1, p
		}
	}
	return best
}

// fisherExact returns the one-sided p-value of x hits in k trials against y hits in n trials, by Fisher's exact test.
func fisherExact(x, k, y, n int) (p float64) {
	logFactorial := func(n int) float64 {
		v, _ := math.Lgamma(float64(n + 1))
		return v
	}
	logChoose := func(n, k int) float64 { return logFactorial(n) - logFactorial(k) - logFactorial(n-k) }
	for all := logChoose(k+n, x+y); x <= k && y >= 0; x, y = x+1, y-1 {
		p += math.Exp(logChoose(k, x) + logChoose(n, y) - all)
	}
	return p
}

// likeliestSlowdown tries each recent run that is longer than floor as the start of a slowdown.
func (l runLog) likeliestSlowdown(floor, resolution time.Duration) slowdown {
	best := slowdown{p: 1}
	for start := max(baseline.Young, len(l)-recentRuns); start <= len(l)-leastSlowRuns; start++ {
		if min(l[start].took, l[len(l)-1].took) <= floor {
			continue
		}
		if x := compareRuns(l[:start], l[start:], resolution); x.p < best.p {
			best = x
		}
	}
	return best
}

// testSlowdown logs a run of an infrequent series, and reports whether that raised an alarm.
func (a *Analyzer) testSlowdown(o *Observation, s *series) bool {
	r := s.runs
	perDay := r.took.PerDay(o.At)
	if perDay > rareRuns {
		r.log = nil
		return false
	}
	if !r.log.add(o) {
		return false
	}
	x, limit := r.log.likeliestSlowdown(r.took.Quantile(0.7), s.resolution()), a.chanceAt(perDay)
	if slowdownTrials*x.p > limit {
		return false
	}
	p := slowdownTrials * math.Pow(x.p, x.earlier.independence())
	if p > limit || a.duplicatesEpisode(o.Case, s, Run, &r.episode, o.At) {
		return false
	}
	r.took, r.sinceAlarm, r.left = x.earlier.baseline(), new(x.recent.baseline()), 0 // unlearn the slow runs
	from := x.recent[0].time().In(o.At.Location())
	a.raiseRun(o, s, Deviation{From: from, P: p, Limit: limit},
		fmt.Sprintf("%d of the %d runs since %s took %s or more", x.slow, len(x.recent), a.stamp(from), detect.Words(x.least)))
	r.faulty, r.mixed, r.streak = x.slow, len(x.recent)-x.slow, slowRuns{}
	return true
}
