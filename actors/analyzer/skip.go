package analyzer

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// The channels for a step that is missing from many consecutive cases.
const (
	Skipped = "skipped" // cases reach a later step without the missing one
	Absent  = "absent"  // cases end without the missing step
)

// needs tracks which steps usually occur earlier in a case than the series' own step, to detect that one was skipped.
type needs struct {
	episode

	recovery recovery
	steps    []need
	lacking  sequence.Symbol // the skipped step of the open episode
	name     string          // its name
}

// need counts how many cases had, and how many skipped, one earlier step.
type need struct {
	tally

	step sequence.Symbol
}

// maxNeeds limits the number of earlier steps that are tracked per series.
const maxNeeds = 8

// checkNeeds detects skipped steps. It compares a case's earlier steps with those that usually precede its newest step.
func (a *Analyzer) checkNeeds(k *kind, c *openCase, o *Observation, s *series, step sequence.Symbol) {
	overlaps := overlaps(o, c)
	if s.needs == nil {
		s.needs = new(needs)
	}
	x := s.needs
	if n := len(c.symbols); n > 0 && !overlaps && len(x.steps) < maxNeeds && !x.isOpen() {
		if last := c.symbols[n-1]; !slices.ContainsFunc(x.steps, func(n need) bool { return n.step == last }) {
			x.steps = append(x.steps, need{step: last})
		}
	}
	for i := range x.steps {
		n := &x.steps[i]
		had := slices.Contains(c.symbols, n.step)
		n.count(!had, o.At)
		switch {
		case x.isOpen():
			if n.step == x.lacking {
				a.followSkip(s, n, had, o.At)
			}
		case had:
			n.pass(o.At)
		case c.fanned && (overlaps || k.isParallel(n.step) && k.isParallel(step)): // the earlier step runs in parallel and may yet finish
		case n.length == 0 || o.At.Sub(n.since) >= time.Duration(n.length)*apart:
			n.fail(o.At)
			if limit, yes := a.alarming(&n.tally, 3, o.At); yes && n.bad() <= n.n()/10 && !k.normal[n.step] {
				x.lacking, x.name, x.recovery = n.step, k.model.Name(n.step), n.newRecovery(o.At)
				a.raise(&x.episode, Deviation{Entity: s.name(), Step: s.step, Channel: Skipped,
					At: o.At, From: n.since, P: n.p, Limit: limit, N: n.n(), Cases: examples(c.id),
					Why: []string{a.skipWords(s)}})
			}
		}
	}
}

// followSkip ends an episode when the skipped step returns, or has been absent long enough to be adopted.
func (a *Analyzer) followSkip(s *series, n *need, had bool, at time.Time) {
	x := s.needs
	if !had {
		x.recovery.addFault(at)
		if x.faulty++; a.outlasted(&x.episode, at) {
			a.finish(&x.episode, s.name(), s.step, Skipped, at, EndedAdopted)
			n.tally = tally{}
		}
		return
	}
	if x.recovery.addGood(at) {
		if !x.recurs() {
			n.length = 0
		}
		a.finish(&x.episode, s.name(), s.step, Skipped, at, EndedNormal)
		n.pass(at)
	}
}

// maxMembers limits how many different steps are tracked as the usual steps of an entity's cases.
const maxMembers = 64

// checkMembers detects absent steps in an ended case that has parallel steps, by comparing it with the set of steps
// that the entity's cases usually have. Steps that vanish together raise one alarm.
func (a *Analyzer) checkMembers(k *kind, c *openCase, at time.Time) {
	if k.members == nil || len(k.members) >= maxSets {
		k.members = make(map[string][]string)
	}
	steps := k.members[c.entity]
	for _, step := range c.steps {
		if len(steps) < maxMembers && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	k.members[c.entity] = steps
	told := false
	for _, step := range steps {
		s, ok := a.series.Peek(seriesID{entity: c.entity, step: step})
		if !ok {
			continue
		}
		if s.members == nil {
			s.members = new(streak)
		}
		if slices.Contains(c.steps, step) {
			a.passed(s.members, s, Absent, at)
		} else {
			told = a.lacksMember(s, c, told, at)
		}
	}
}

// lacksMember counts a case that ended without the step of s. The told argument says whether another absent step has
// already raised an alarm for this case. The result is the new value of told.
func (a *Analyzer) lacksMember(s *series, c *openCase, told bool, at time.Time) bool {
	t := s.members
	if !t.failed(c.from) {
		if t.faulty++; a.outlasted(&t.episode, at) {
			a.finish(&t.episode, s.name(), s.step, Absent, at, EndedAdopted)
			t.tally = tally{}
		}
		return told
	}
	limit, yes := a.alarming(&t.tally, 3, at)
	switch {
	case !yes || t.bad() > t.n()/10:
		return told
	case told:
		t.tally = tally{}
	case !a.duplicatesEpisode(c.id, s, Absent, &t.episode, at):
		a.raiseStreak(t, Deviation{Entity: s.name(), Step: s.step, Channel: Absent, At: at, Limit: limit, Cases: examples(c.id),
			Why: []string{a.absentWords(s)}})
	}
	return true
}
