package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// Adopt makes what a step of an entity has become the new normal, because somebody says
// so: how long it takes, how it ends, when it comes, the numbers that it states, and how often it comes
// in a case of the kind. False when it is not remembered.
func (a *Analyzer) Adopt(entity, step string, at time.Time) bool {
	class, _ := entropy.SplitEntity(entity)
	if k := a.kinds[class]; k != nil {
		a.adoptWays(k, step, at)
	}
	id := seriesOf(entity, step)
	s, ok := a.series.Peek(id)
	if !ok {
		return false
	}
	if s.deviating() {
		a.adopt(s, at)
	}
	if r := s.runs; r != nil {
		a.runEnded(s, at, EndedAdopted)
		*r = runs{}
	}
	if x := s.outcomes; x != nil && !x.opened.IsZero() {
		a.adoptOutcomes(s, at)
	}
	a.adoptStreaks(s, at)
	if w, ok := a.values.Peek(id); ok {
		a.levelEnded(w, at, EndedAdopted)
	}
	a.values.Remove(id) // another is learned from the next on
	a.adoptAbsences(s, at)
	return true
}

// adoptStreaks ends the episodes of a series' streaks, and learns those streaks again.
func (a *Analyzer) adoptStreaks(s *series, at time.Time) {
	failing := s.outcomes != nil && s.outcomes.failures.isOpen()
	a.finishStreaks(s, time.Time{}, at, EndedAdopted)
	if failing {
		if s.outcomes.tested {
			a.tested--
		}
		*s.outcomes = outcomes{}
	}
	s.stalls, s.needs, s.members = nil, nil, nil
}

// adoptAbsences ends the waits of a series, or of all series of a kind, where an absence was
// an alarm. Their gaps are learned again, beginning with one case that ended there.
func (a *Analyzer) adoptAbsences(named *series, at time.Time) {
	relearned := map[*series]bool{}
	for _, s := range a.series.NewestFirst() {
		if s != named && s.above != named || !s.missed {
			continue
		}
		relearned[s] = true
		if _, own := s.next.Expect(); !own { // its cases wait by the gaps of its kind
			relearned[s.above] = true
		}
		a.waits.disarm(&s.wait)
		a.absentEnded(&s.wait, at, EndedAdopted)
		s.wait, s.self, s.rhythm, s.days = wait{}, baseline.Gaps{}, nil, nil
		s.latest, s.absent, s.repeats, s.missed = time.Time{}, time.Time{}, 0, false
	}
	for s := range relearned {
		s.next, s.then, s.mayEnd = baseline.Gaps{}, nil, true
		s.ceased()
	}
	clear(a.mixed)
	for _, c := range a.cases.NewestFirst() {
		if w := &c.wait; relearned[w.level] && !w.of.settled {
			a.absentEnded(w, at, EndedAdopted)
			w.stage = idle // the case ends when the wait is due
		}
	}
}

// adoptWays makes it normal that a step comes in cases however often it does, and in the
// odd ways that were reported of it.
func (a *Analyzer) adoptWays(k *kind, step string, at time.Time) {
	for id, way := range k.odds {
		if way.step == step {
			way.normal = true
			k.odds[id] = way
		}
	}
	s, ok := k.model.Symbol(step)
	if !ok {
		return
	}
	for id := range k.ways {
		if id.step == s {
			a.usual(k, id, at)
		}
	}
	if k.normal == nil {
		k.normal = make(map[sequence.Symbol]bool)
	}
	k.normal[s] = true
}
