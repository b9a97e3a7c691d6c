package analyzer

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// sets models a kind's cases as unordered sets of steps.
type sets struct {
	pairs    map[[2]sequence.Symbol]uint32 // how often one step directly followed another, ignoring repeats
	parallel map[sequence.Symbol]bool      // steps that come in either order
	complete map[uint64]float32            // number of ended cases, by the hash of their steps (openCase.set)
	members  map[string][]string           // for each entity whose cases have parallel steps, every step seen in those cases
	told     map[[2]string]*episode        // by entity and channel, the newest alarm about a parallel step
	reopened int                           // cases with parallel steps that continued after they appeared to end
	spans    baseline.Gaps                 // for each parallel step, the longer of its duration and the time since the case began
}

const (
	// maxSets limits the number of entries in each map of the sets struct.
	maxSets = 1 << 14
	// Two steps count as parallel once each has directly followed the other in at least leastSwaps cases. In addition,
	// one order may be at most swapRatio times as common as the other.
	leastSwaps = 3
	swapRatio  = 10
	// A set of steps counts as a complete case once at least leastComplete cases, and at least 1% of all cases, have
	// ended with exactly that set.
	leastComplete = 5
)

// overlaps reports whether a step began before the previous step of its case ended. It allows one second for
// rounded timestamps.
func overlaps(o *Observation, c *openCase) bool {
	return o.Timed && len(c.steps) > 0 && o.Latency-time.Second > o.At.Sub(c.at)
}

// unordered records that step directly followed the case's previous step, and reports whether the two may occur in
// either order. Only the first occurrence of a step in a case is recorded, because a loop also produces both orders.
func (s *sets) unordered(c *openCase, step sequence.Symbol, first bool) bool {
	if len(c.symbols) == 0 {
		return false
	}
	last := c.context[0]
	if s.parallel[last] && s.parallel[step] {
		return true
	}
	if !first || !c.fresh {
		return false
	}
	if s.pairs == nil || len(s.pairs) >= maxSets {
		s.pairs = make(map[[2]sequence.Symbol]uint32)
	}
	s.pairs[[2]sequence.Symbol{last, step}]++
	this, other := s.pairs[[2]sequence.Symbol{last, step}], s.pairs[[2]sequence.Symbol{step, last}]
	if least := min(this, other); least < leastSwaps || least*swapRatio < max(this, other) {
		return false
	}
	if s.parallel == nil {
		s.parallel = make(map[sequence.Symbol]bool)
	}
	s.parallel[last], s.parallel[step] = true, true
	return true
}

// mark hashes a step with the SplitMix64 finalizer. A set's hash is the sum of these, so order does not matter.
func mark(step sequence.Symbol) uint64 {
	x := (uint64(step) + 1) * 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// end adds n to the count of cases that ended with a set of steps: 1 to record a case, -1 to undo that.
func (s *sets) end(set uint64, n float32) {
	if s.complete == nil || len(s.complete) >= maxSets {
		s.complete = make(map[uint64]float32)
	}
	if s.complete[set] += n; s.complete[set] <= 0 {
		delete(s.complete, set)
	}
}

// isComplete reports whether cases commonly end with the steps that a case has had.
func (k *kind) isComplete(c *openCase) bool {
	return float64(k.complete[c.set]) >= max(leastComplete, float64(k.cases)/100)
}

// interleaves reports whether a case has a usual set of steps, and its most surprising transition involves a parallel step.
func (k *kind) interleaves(c *openCase, x *sequence.CaseSurprise) bool {
	from, _ := k.model.Symbol(x.From)
	to, _ := k.model.Symbol(x.To)
	return k.isComplete(c) && (k.parallel[from] || k.parallel[to] || c.expected != nil && k.parallel[c.expected.Symbol])
}

// awaitsNothing reports whether a case needs no further step. That is so if cases commonly end with the steps that it
// has had. It is also so if the case reached such a point earlier and then continued, unless its next step is likely to
// be one that it has not had yet.
func (k *kind) awaitsNothing(c *openCase) bool {
	if k.isComplete(c) {
		return true
	}
	if !c.resumed {
		return false
	}
	lacking := 0.0
	for _, e := range k.model.Likely(c.context, leastShare) {
		if e.Symbol != sequence.End && !slices.Contains(c.symbols, e.Symbol) {
			lacking += e.P
		}
	}
	return lacking < 0.5
}

// setEnd returns when a case with overlapping steps counts as ended: once it has run longer than such cases usually
// do. at is the time of its newest step.
func (a *Analyzer) setEnd(c *openCase, at time.Time) time.Time {
	span := a.config.Idle
	if k := a.kinds[c.class]; k != nil && k.spans.Continued() >= fewRuns {
		span = time.Duration(baseline.Patience * float64(k.spans.Quantile(0.999)))
	}
	return at.Add(max(Least, span/2, span-at.Sub(c.from)))
}

// duplicatesEpisode reports whether an alarm for s would repeat an open alarm about a parallel step of the same entity.
// Parallel steps tend to fail, slow down or disappear for the same reason, so only the first one raises an alarm. The
// others are suppressed until that step recovers or a day has passed.
func (a *Analyzer) duplicatesEpisode(id string, s *series, channel string, e *episode, at time.Time) bool {
	c, ok := a.cases.Peek(id)
	if !ok || !c.fanned || c.mixed {
		return false
	}
	k, key := a.kinds[c.class], [2]string{s.entity, channel}
	if first := k.told[key]; first != nil && first.isOpen() && at.Sub(first.opened) < 24*time.Hour {
		return true
	}
	if k.told == nil || len(k.told) >= maxSets {
		k.told = make(map[[2]string]*episode)
	}
	k.told[key] = e
	return false
}
