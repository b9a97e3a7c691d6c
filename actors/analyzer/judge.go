package analyzer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// surprise accumulates the surprisal of an open case's transitions and gaps. Each is scored before it is learned.
type surprise struct {
	most     float64            // the bits of the most surprising transition
	then     string             // that transition's target step
	expected *sequence.Expected // the step that was likeliest in place of that target; nil if not recorded
	after    string             // that transition's source step
	tied     bool               // a very surprising step had the same timestamp as the previous step
	usual    time.Duration      // its usual duration: the sum of the median times between its steps
	gaps     int                // number of its gaps that have a baseline
	slow     float64            // sum of -ln P(T >= gap) over those gaps
}

// leastExpected is the surprisal, in bits, from which a transition is worth explaining. For such a transition, the step
// that was expected instead is recorded.
const leastExpected = 3

// transition records a transition if it is the most surprising one so far.
func (s *surprise) transition(m *sequence.Model, before sequence.Context, step string, bits float64) {
	if bits <= s.most {
		return
	}
	s.most, s.after, s.then, s.expected = bits, m.Name(before[0]), step, nil
	if bits < leastExpected {
		return
	}
	if e := m.Expect(before, 1); len(e) > 0 {
		s.expected = new(e[0])
	}
}

// The scores of a kind's first judgeCases cases are ignored, because the model knows too little by then. The next
// judgeNormal scores establish what is normal. Only later cases are tested.
const (
	judgeCases  = 50
	judgeNormal = 100
)

// oddTrait returns the way in which a case is most surprising.
func (k *kind) oddTrait(x *sequence.CaseSurprise) trait {
	symbol := func(step string) sequence.Symbol {
		s, _ := k.model.Symbol(step)
		return s
	}
	switch {
	case x.Time > max(x.Order, x.Count):
		return trait{of: oddTime}
	case x.Count > x.Order:
		return trait{of: oddCount, to: symbol(x.Step)}
	}
	return trait{of: oddOrder, from: symbol(x.From), to: symbol(x.To)}
}

// judge compares an ended case with earlier ones on three scores: its most surprising transition, its most surprising
// step count, and its duration.
//
// Normal cases train the distribution of these scores. An unusual case does not, and its transitions are removed from
// the order model again. It is learned like a normal case once its trait has become normal.
func (a *Analyzer) judge(k *kind, c *openCase, at time.Time) {
	x := sequence.CaseSurprise{Order: c.most, From: c.after, To: c.then}
	k.model.Counted(c.steps, &x)
	x.Time = c.slowness()
	if c.overlapped { // its steps have no meaningful order
		x.Order, x.Time = 0, 0
		// An extra parallel step is harmless, and a missing one may still be running.
		if usual, _ := k.model.Usual(x.Step); usual == 0 || x.Times < usual && float64(k.reopened) > caseShare*float64(k.cases) {
			x.Count = 0
		}
	}
	// A case scores high if it has a rare step, or if it began while the model knew almost nothing. Learning such
	// scores as normal would hide later faults.
	if c.novel || c.serial <= judgeCases {
		k.model.LearnCounts(c.steps)
		return
	}
	if k.norm.N() > 0 && !c.accepted && !c.last.mayEnd && !c.last.above.mayEnd && a.testCase(k, c, &x, at) {
		if len(c.steps) < maxSteps { // a longer case cannot be unlearned, because c.steps is truncated
			k.model.UnlearnCase(c.steps)
		}
		return
	}
	k.model.LearnCounts(c.steps)
	k.learnScores(x)
}

// warmUpLimit is the p-value below which learnScores treats one of a kind's first cases as faulty and does not learn it.
const warmUpLimit = 1e-3

// learnScores adds the scores of a case to the kind's distribution of normal scores. The first judgeNormal cases cannot be
// tested, and learning a few faulty ones among them would hide all later faults. Their scores are therefore collected and
// learned in one batch, the least surprising first. The most surprising tenth are learned only if they fit the others.
func (k *kind) learnScores(x sequence.CaseSurprise) {
	if k.norm.N() > 0 {
		k.norm.Learn(x)
		return
	}
	if k.warmUp = append(k.warmUp, x); len(k.warmUp) < judgeNormal {
		return
	}
	slices.SortStableFunc(k.warmUp, func(x, y sequence.CaseSurprise) int { return cmp.Compare(x.Order+x.Count, y.Order+y.Count) })
	for i, x := range k.warmUp {
		if i < judgeNormal*9/10 || min(k.norm.P(x, sequence.ByOrder), k.norm.P(x, sequence.ByCount)) > warmUpLimit {
			k.norm.Learn(x)
		}
	}
	k.warmUp = nil
}

// testCase tests a whole case and returns whether it is unusual, raising an alarm if so. reportTransition may already
// have reported single transitions of the case. Those reports are not alarms, because no false alarm limit covers them.
func (a *Analyzer) testCase(k *kind, c *openCase, x *sequence.CaseSurprise, at time.Time) bool {
	by, least := sequence.ByOrder, 1.0
	for ch := sequence.ByOrder; ch <= sequence.ByTime; ch++ {
		if p := channelChances[ch] * k.norm.P(*x, ch); p < least {
			by, least = ch, p
		}
	}
	p := least
	a.whole.Note(at, p)
	a.recordTest(Sequence, p)
	if p > a.config.singles().Q { // shortcut: the limit below never exceeds Q, the false discovery rate
		return false
	}
	limit := a.whole.Share()
	if p > limit || by != sequence.ByTime && c.wait.source == ownSource && wellEnded[c.last.step] { // a success needs no attention
		return false
	}
	if by == sequence.ByOrder && k.interleaves(c, x) {
		return false
	}
	u := k.usage(k.oddTrait(x))
	rare, alarm := k.count(u, c, k.others(), at)
	if rare { // a changed process can make each case unusual in another way
		rare, _ = k.count(k.usage(trait{of: oddAnyhow}), c, k.others()*variedOrder/normalShare, at)
	}
	tied := c.tied && by == sequence.ByOrder // steps with equal timestamps may only seem out of order
	if !rare || !alarm || tied {
		return rare
	}
	d := Deviation{
		Entity: c.last.name(), Step: x.To, Channel: Sequence, At: at, From: c.from, To: c.at,
		Bits: surprisal(p), P: p, Limit: limit, Bounded: true, N: k.norm.N(), Cases: []string{c.id}, Repeats: c.retracted,
	}
	transition := k.transitionWords(c, x.From, x.To)
	if c.expected != nil && c.expected.Step != "" && c.expected.Step != x.To {
		transition += fmt.Sprintf("; %s was expected, with a probability of %.0f %%", c.expected.Step, 100*c.expected.P)
	}
	begun := "in the case of " + a.stamp(c.from)
	lacks := by != sequence.ByTime && x.To == k.model.Name(sequence.End)
	switch by {
	case sequence.ByOrder:
		d.Direction, d.Why = "order", []string{begun + ", " + transition}
	case sequence.ByCount:
		usual, share := k.model.Usual(x.Step)
		d.Step, d.Direction, lacks = x.Step, "count", x.Times < usual
		d.Why = []string{fmt.Sprintf("%s, %s came %s; it comes %s in %.0f %% of the cases", begun, x.Step, times(x.Times), times(usual), 100*share)}
	case sequence.ByTime:
		d.Step, d.Direction = c.last.step, "slower"
		d.Why = []string{fmt.Sprintf("slow as a whole: it took %s from %s; its waits usually add up to %s",
			detect.Words(c.at.Sub(c.from)), a.stamp(c.from), detect.Words(c.usual))}
	}
	a.found = append(a.found, d)
	c.odd, u.named = true, d.Step
	if lacks {
		c.lacking = &Ended{Entity: d.Entity, Step: d.Step, Channel: Sequence, Case: c.id, From: d.From, Repeats: d.Repeats}
	}
	return true
}

// channelChances holds the Bonferroni factor for each score of a case. They use about two thirds of the false alarm
// budget, and duration gets the smallest part.
var channelChances = [...]float64{sequence.ByOrder: 3.2, sequence.ByCount: 3.2, sequence.ByTime: 16}

// waited adds the gap between two steps of a case to the case's totals. Several gaps may be surprisingly long together
// even if none is alone.
func (s *surprise) waited(gaps *baseline.Gaps, gap time.Duration) {
	if gaps == nil || gaps.Continued() < baseline.Young {
		return
	}
	s.gaps, s.usual = s.gaps+1, s.usual+gaps.Quantile(0.5)
	s.slow -= math.Log(gaps.AtLeast(gap))
}

// slowness returns the combined surprisal of a case's gaps, in bits, by Fisher's method.
func (s *surprise) slowness() float64 {
	if s.gaps == 0 {
		return 0
	}
	return surprisal(stat.ChiSquareTail(2*s.slow, 2*float64(s.gaps)))
}
