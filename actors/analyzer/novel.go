package analyzer

import (
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

const (
	// novelShare is the share of cases below which a step is rare enough for an alarm.
	novelShare = 1.0 / 50
	// variedShare stops alarms for kinds whose cases vary a lot. If more than this share of a kind's cases had some
	// rare step, rare steps are normal for that kind.
	variedShare = 1.0 / 10
	// staySpan is how long after its first occurrence a rare step is accepted as normal, provided that more than
	// oddTimes cases have had it.
	staySpan = 3 * 24 * time.Hour
	// maxRepeats limits how many occurrences of one step are counted per case.
	maxRepeats = 16
)

// novelty counts, for each step, how many of a kind's cases had it at least once, at least twice, and so on. Faulty
// cases are counted too, so it needs no fault-free training period.
type novelty struct {
	begun  int
	varied int       // cases that had a step while it was rare
	steps  [][]reach // steps[s][n-1] counts the cases that had step s at least n times
}

// reach counts the cases that had a step at least a certain number of times.
type reach struct {
	cases  int
	since  time.Time // time of the first such case
	begun  int       // number of cases of the kind that had begun by then
	later  int       // number of such cases that began after that time
	common bool
	crowd  crowd
}

// add counts the nth occurrence of a step in a case, and returns the step's counts.
func (v *novelty) add(c *openCase, s sequence.Symbol, n int, at time.Time) []reach {
	for len(v.steps) <= int(s) {
		v.steps = append(v.steps, nil)
	}
	for len(v.steps[s]) < n {
		v.steps[s] = append(v.steps[s], reach{since: at, begun: v.begun})
	}
	r := &v.steps[s][n-1]
	if r.cases++; c.serial > r.begun {
		r.later++
	}
	r.updateCommon(v.begun)
	return v.steps[s]
}

// isRare reports whether few other cases had a step n times. For n > 1, it also requires that nearly all cases with the
// step have it exactly n-1 times.
func (v *novelty) isRare(counts []reach, n int) bool {
	others := float64(counts[n-1].cases - 1)
	if n == 1 {
		return others < novelShare*float64(v.begun-1)
	}
	before := float64(counts[n-2].cases)
	return before > rareCases && others < novelShare*before && before >= (1-novelShare)*float64(counts[0].cases)
}

// updateCommon sets r.common if the step occurs in enough of the cases to be normal. A share near novelShare would often cross
// that threshold by chance, so a common step becomes rare again only when its count falls two standard deviations below it.
func (r *reach) updateCommon(begun int) {
	limit := novelShare * float64(begun)
	if r.common {
		limit -= 2 * math.Sqrt(limit)
	}
	r.common = r.cases > leastComplete && float64(r.cases) >= limit
}

// checkNovel raises an alarm as soon as a case has a new or rare step, or a rare repeat of one. n is the number of times that the
// step has occurred in the case. Entropy's own lifecycles have a fixed set of steps, whose faults other detectors report.
func (a *Analyzer) checkNovel(k *kind, c *openCase, o *Observation, own *series, s sequence.Symbol, n int) {
	if o.Source == ownSource || c.mixed || s == sequence.Other || n > maxRepeats || len(c.symbols) >= maxSteps {
		return
	}
	v := &k.novelty
	counts := v.add(c, s, n, o.At)
	if n == 1 {
		own.cases++
		c.siblings = max(c.siblings, own.cases)
	}
	r := &counts[n-1]
	usualHere := n == 1 && own.cases > 1 && float64(own.cases-1) >= novelShare*float64(c.siblings)
	spread := r.later > oddTimes && float64(r.later) >= variedShare*float64(v.begun-r.begun) // common in newer cases, so the process has changed
	if spread || usualHere || c.overlapped || !v.isRare(counts, n) {
		return
	}
	if !c.novel {
		c.novel = true
		v.varied++
	}
	age := o.At.Sub(r.since)
	stayed := r.cases > oddTimes && age >= staySpan || r.cases > leastComplete && age >= a.config.Adopt || r.common
	if stayed || k.normal[s] || wellEnded[o.Step] || v.begun <= rareCases || float64(v.varied) > variedShare*float64(v.begun) {
		return
	}
	if isNew := n == 1 && r.cases == 1; c.listed && !isNew { // after a case's first alarm, report only steps never seen before
		return
	}
	if c.odd, c.listed = true, true; r.crowd.shouldReport(o.At, true) {
		a.reportNovel(c, o, n, r.cases-1, v.begun-1)
	}
}

// reportNovel reports a case in which a step occurred n times. The others argument is the number of other cases, and
// some is how many of those had the step as often.
func (a *Analyzer) reportNovel(c *openCase, o *Observation, n, some, others int) {
	what, who := o.Step+" came at ", "none"
	if n > 1 {
		what = fmt.Sprintf("%s came %s in one case by ", o.Step, times(n))
	}
	if some > 0 {
		who = fmt.Sprint("only ", some)
	}
	p := float64(some+1) / float64(others+1)
	a.found = append(a.found, Deviation{Entity: o.Entity, Step: o.Step, Channel: Sequence, Direction: "rare", At: o.At, From: o.At, To: o.At,
		Bits: surprisal(p), P: p, Limit: max(p, novelShare), Bounded: true, N: float64(others), Cases: []string{c.id},
		Why: []string{fmt.Sprintf("%s%s, as in %s of the %d other cases so far", what, a.stamp(o.At), who, others)}})
}
