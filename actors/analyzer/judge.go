package analyzer

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// surprise is how surprising the transitions of an open case were, each by what
// was known before it.
type surprise struct {
	most     float64            // the bits of the most surprising transition
	then     string             // the step that it went to
	expected *sequence.Expected // instead of that step; nil: it is not remembered
	after    string             // the step that it came from
	tied     bool               // an unseen step had the same time as the one before it
	sum      float64            // of the transitions' bits
	n        int
	named    string        // the step that an alarm about the whole case named
	usual    time.Duration // the sum of the medians of its gaps
	gaps     int           // between its steps, of those that are known
	slow     float64       // the sum of -ln P of each of these being so long
}

// leastExpected is from how many bits on it is remembered what was expected
// instead.
const leastExpected = 3

// transition takes in one more transition of a case.
func (s *surprise) transition(m *sequence.Model, before sequence.Context, step string, bits float64) {
	s.sum += bits
	s.n++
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

// How many cases of a kind must have ended before others teach how surprising
// cases are, and how many must have taught before one is judged.
const (
	judgeCases  = 50
	judgeNormal = 100
)

// oddCases of the last 32: so many reported ones are not odd cases any more but
// another process, which is to be learned.
const oddCases = 10

// oddID is a way of being odd; maxOdd bounds how many of a kind are remembered.
type oddID struct {
	by             sequence.Channel
	from, to, step string
}

const maxOdd = 256

// oddOf returns the way in which a case is most surprising.
func oddOf(x *sequence.CaseSurprise) oddID {
	switch {
	case x.Time > max(x.Order, x.Count):
		return oddID{by: sequence.ByTime}
	case x.Count > x.Order:
		return oddID{by: sequence.ByCount, step: x.Step}
	}
	return oddID{from: x.From, to: x.To}
}

// oddWay is since when cases have been odd in a way, and how many.
type oddWay struct {
	since  time.Time
	times  int
	step   string // that its last alarm named
	normal bool   // somebody said so
}

// oddTimes is how often cases are called odd in one way before it is known.
const oddTimes = 20

// judge compares a case that has ended with those before it: by its most
// surprising transition, by the step that occurred a surprising number of times,
// by all transitions together, and by how long it took. How surprising normal ones are is learned from
// those that are not odd. An odd one teaches nothing, also not its transitions,
// unless many of the last cases were odd, or this way of being so is as old as
// what is adopted, or was said often.
func (a *Analyzer) judge(k *kind, c *openCase, at time.Time) {
	x := sequence.CaseSurprise{Order: c.most, From: c.after, To: c.then}
	x.Events, x.Mean = len(c.steps), c.sum/float64(max(1, c.n))
	k.model.Counted(c.steps, &x)
	x.Time = c.slowness()
	if c.overlapped { // its steps are a set
		x.Order, x.Mean, x.Time = 0, 0, 0
		// One more step beside the others harms nothing, and one that is lacking may still be running.
		if usual, _ := k.model.Usual(x.Step); usual == 0 || x.Times < usual && float64(k.reopened) > caseShare*float64(k.cases) {
			x.Count = 0
		}
	}
	odd := false
	if k.norm.N() >= judgeNormal && !k.odds[oddOf(&x)].normal && !c.last.mayEnd && !c.last.above.mayEnd {
		odd = a.judged(k, c, &x, at)
	}
	k.odd <<= 1
	if odd {
		k.odd |= 1
	}
	if odd && bits.OnesCount32(k.odd) < oddCases && !a.adoptOdd(k, &x, c.named, at) {
		if len(c.steps) < maxSteps { // else its end is not known
			k.model.UnlearnCase(c.steps)
		}
		return
	}
	k.model.LearnCounts(c.steps)
	if k.cases > judgeCases {
		k.norm.Learn(x)
	}
}

// adoptOdd reports whether cases have been odd in the same way for so long, or so
// often, that this is the new normal.
func (a *Analyzer) adoptOdd(k *kind, x *sequence.CaseSurprise, step string, at time.Time) bool {
	id := oddOf(x)
	way, ok := k.odds[id]
	if k.odds == nil {
		k.odds = make(map[oddID]oddWay)
	}
	if !ok {
		way.since = at
		if len(k.odds) >= maxOdd {
			oldest := at
			for _, w := range k.odds {
				if w.since.Before(oldest) {
					oldest = w.since
				}
			}
			maps.DeleteFunc(k.odds, func(_ oddID, w oddWay) bool { return !w.since.After(oldest) })
		}
	}
	way.times, way.step = way.times+1, cmp.Or(step, x.To)
	k.odds[id] = way
	return way.times > oddTimes || at.Sub(way.since) >= a.config.Adopt
}

// judged tests a case, and reports it when it is odd. This is the alarm: a report of one of
// its transitions, when that came, is within no bound on false alarms.
func (a *Analyzer) judged(k *kind, c *openCase, x *sequence.CaseSurprise, at time.Time) bool {
	by, least := sequence.ByOrder, 1.0
	for ch := sequence.ByOrder; ch <= sequence.ByTime; ch++ {
		if p := channelChances[ch] * k.norm.P(*x, ch); p < least {
			by, least = ch, p
		}
	}
	p := least
	a.whole.Note(at, p)
	a.try(Sequence, p)
	if p > a.config.singles().Q { // the limit is never above it
		return false
	}
	limit := a.whole.Share()
	if p > limit {
		return false
	}
	if c.tied && (by == sequence.ByOrder || by == sequence.ByWhole) {
		return true // a coarse clock leaves the order of such steps open
	}
	d := Deviation{
		Entity: c.last.name(), Step: x.To, Channel: Sequence, At: at, From: c.from, To: c.at,
		Bits: surprisal(p), P: p, Limit: limit, Bounded: true, N: k.norm.N(), Cases: []string{c.id}, Repeats: c.retracted,
	}
	transition := fmt.Sprintf("%s came after %s", x.To, x.From)
	if x.To == k.model.Name(sequence.End) {
		if transition = "it ended after " + x.From; !c.closed {
			transition = "nothing has come after " + x.From + ", so it hangs or stopped early"
		}
	}
	if c.expected != nil && c.expected.Step != "" {
		transition += fmt.Sprintf("; %s was expected, as in %.0f %% of the cases", c.expected.Step, 100*c.expected.P)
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
	default:
		d.Direction = "whole"
		d.Why = []string{begun + ", " + transition, fmt.Sprintf("its %d steps are rarer together than any one of them", x.Events)}
	}
	a.found = append(a.found, d)
	c.odd, c.named = true, d.Step
	if lacks {
		c.lacking = &Ended{Entity: d.Entity, Step: d.Step, Channel: Sequence, Case: c.id, From: d.From, Repeats: d.Repeats}
	}
	return true
}

// channelChances is how many chances the judge of a case takes, by what it is judged by: one
// in 16 of its false alarms may be about time, the rest is shared by the others.
var channelChances = [...]float64{sequence.ByOrder: 3.2, sequence.ByCount: 3.2, sequence.ByWhole: 3.2, sequence.ByTime: 16}

// waited takes in how long the next step of a case took to come: together the gaps may be
// surprising where none of them is.
func (s *surprise) waited(gaps *baseline.Gaps, gap time.Duration) {
	if gaps == nil || gaps.Continued() < baseline.Young {
		return
	}
	s.gaps, s.usual = s.gaps+1, s.usual+gaps.Quantile(0.5)
	s.slow -= math.Log(gaps.AtLeast(gap))
}

// slowness returns how surprising it is that the gaps of a case are together so long, in
// bits, by Fisher's method.
func (s *surprise) slowness() float64 {
	if s.gaps == 0 {
		return 0
	}
	return surprisal(stat.ChiSquareTail(2*s.slow, 2*float64(s.gaps)))
}
