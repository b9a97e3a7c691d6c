package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// branches holds the times between a step and the next one, separately for each step that has followed it. While only
// one step has ever followed, just its name is stored, because series.next already has its times.
type branches struct {
	only string
	each []branch
}

type branch struct {
	step string
	gaps baseline.Gaps
}

// These constants limit how many successors of a step get a separate distribution of gaps. Further successors use the
// distribution over all successors. The limit is lower for an entity than for a kind, because there are many entities.
const (
	maxBranches     = 4
	maxKindBranches = 32
)

// followed records that step occurred gap after an event of s.
func (s *series) followed(step string, at time.Time, gap time.Duration) {
	switch {
	case s.then == nil:
		s.then = &branches{only: step}
	case len(s.then.each) > 0 || s.then.only != step:
		if len(s.then.each) == 0 {
			s.then.each = []branch{{s.then.only, s.next.Clone()}}
		}
		if g := s.branch(step, true); g != nil {
			g.Learn(at, gap)
		}
	}
	s.next.Learn(at, gap)
}

// branch returns the gaps to step, or nil if they are not tracked separately. If add is set and there is room, it
// starts tracking them.
func (s *series) branch(step string, add bool) *baseline.Gaps {
	for i := range s.then.each {
		if b := &s.then.each[i]; b.step == step {
			return &b.gaps
		}
	}
	most := maxBranches
	if s.kind {
		most = maxKindBranches
	}
	if !add || len(s.then.each) >= most {
		return nil
	}
	s.then.each = append(s.then.each, branch{step: step})
	return &s.then.each[len(s.then.each)-1].gaps
}

// gapsTo returns the gaps to step, or nil if they are not tracked separately.
func (s *series) gapsTo(step string) *baseline.Gaps {
	switch {
	case s.then == nil:
		return nil
	case len(s.then.each) > 0:
		return s.branch(step, false)
	case s.then.only == step:
		return &s.next
	}
	return nil
}

// leastShare is the probability below which a possible next step does not get its own part in the expected gap. It
// matches the threshold for lateness: an event is late once only this fraction of normal events take longer.
const leastShare = 0.001

// branchYoung is the number of gaps to a successor that an entity must have seen to rely on them alone. Until then,
// they are mixed with the gaps of its whole kind. Estimating a 99th percentile takes a hundred samples.
const branchYoung = 100

// mixID is the cache key for the results of Analyzer.branched. The level field is the series that supplies the times
// between steps. The context field holds a case's latest steps, which determine what is likely to follow.
type mixID struct {
	level   *series
	context sequence.Context
}

// mixed is a cached result of Analyzer.branched: the expected time until a case's next step. It is recomputed after a
// limited number of uses: 2% of its sample size, and at most 1,000.
type mixed struct {
	expect baseline.Expectation
	uses   int
}

// maxMixed limits the number of cached expectations.
const maxMixed = 1 << 14

// branched returns the expected gap after a case's last step. If that step has several successors, it mixes the
// gaps of the likely ones; otherwise it returns e.
func (a *Analyzer) branched(c *openCase, level, all *series, e baseline.Expectation) baseline.Expectation {
	if level.then == nil || len(level.then.each) == 0 {
		return e
	}
	id := mixID{level, c.context}
	if m, ok := a.mixed[id]; ok && m.uses > 0 {
		m.uses--
		return m.expect
	}
	if parts := a.branch(c, level, all); len(parts) > 0 {
		e = baseline.Mix(parts, e.N, &a.scratch)
	}
	if len(a.mixed) >= maxMixed {
		clear(a.mixed)
	}
	a.mixed[id] = &mixed{e, int(min(1000, e.N/50))}
	return e
}

// branch returns the possible next steps of a case, each with its probability and the distribution of the gap before
// it. It returns nil if there is only one successor or no order model. The result is valid until the next call.
//
// The gaps come from the series in level. While that series has few gaps for a successor, they are mixed evenly with
// those of the kind-wide series (all), so the longer of the two tails sets the deadline. A successor that is not
// tracked separately uses level's gaps over all successors.
func (a *Analyzer) branch(c *openCase, level, all *series) []baseline.Part {
	k := a.kinds[c.class]
	if k == nil || level.then == nil || len(level.then.each) == 0 {
		return nil
	}
	a.parts = a.parts[:0]
	rest := 1.0
	for _, e := range k.model.Likely(c.context, leastShare) {
		if e.Symbol == sequence.End {
			rest -= e.P // the expectation covers only cases that continue
			continue
		}
		own, kinds := level.gapsTo(e.Step), all.gapsTo(e.Step)
		switch {
		case own != nil && (own.Continued() >= branchYoung || kinds == nil || own == kinds):
			a.parts = append(a.parts, baseline.Part{P: e.P, Gaps: own})
		case own != nil:
			a.parts = append(a.parts, baseline.Part{P: e.P / 2, Gaps: own}, baseline.Part{P: e.P / 2, Gaps: kinds})
		case kinds != nil:
			a.parts = append(a.parts, baseline.Part{P: e.P, Gaps: kinds})
		default:
			continue
		}
		rest -= e.P
	}
	if rest >= leastShare {
		a.parts = append(a.parts, baseline.Part{P: rest, Gaps: &level.next})
	}
	total := 0.0
	for _, p := range a.parts {
		total += p.P
	}
	for i := range a.parts {
		a.parts[i].P /= total
	}
	return a.parts
}
