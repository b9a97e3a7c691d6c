package analyzer

import (
	"slices"
	"time"
)

// goal learns the step at which the cases of an entity or kind normally finish: the last step that 90% of them reach.
// It detects cases that start to end early, for example at a new error step. Deadlines cannot detect that, because no
// step has ever followed the new one, so none is expected or reported missing.
type goal struct {
	step  *series // series of the usual final step, or nil; its members field counts the cases that missed it
	cases float32
	had   map[string]float32 // number of cases that had each step
}

// goalMemory is the number of cases at which the counts of a goal are halved.
const goalMemory = 256

// learn counts the steps of a case, and returns the last of them that occurs in at least 90% of the cases.
func (g *goal) learn(steps []string) (last string) {
	if g.cases >= goalMemory {
		g.cases /= 2
		for step, n := range g.had {
			if g.had[step] = n / 2; n < 2 {
				delete(g.had, step)
			}
		}
	}
	g.cases++
	for i, step := range steps {
		if slices.Contains(steps[:i], step) || len(g.had) >= maxMembers && g.had[step] == 0 {
			continue
		}
		if g.had[step]++; 10*g.had[step] >= 9*g.cases {
			last = step
		}
	}
	return last
}

// checkGoals checks whether a kind's closed or idle cases reached their usual final step (see goal). It takes the cases
// in the order in which they began. It does not wait until an idle case counts as ended, because after an unfamiliar
// step that takes all of Config.Idle. A case that stays active for too long is skipped.
func (a *Analyzer) checkGoals(k *kind, at time.Time) {
	for len(k.underway) > 0 {
		c := k.underway[0]
		patience := max(Least, c.patience)
		rests := c.closed || at.Sub(c.at) > patience
		if !rests && at.Sub(c.from)/maxWaitFactor < patience && len(k.underway) < a.config.Cases {
			return
		}
		k.underway[0], k.underway = nil, k.underway[1:]
		if !rests || !k.endedInOrder(c) {
			continue
		}
		if c.first.cases > 1 {
			a.checkGoal(c.first, c, at)
		}
		if c.first.goal == nil || c.first.goal.cases <= fewEvents { // too few cases to judge the entity alone, so check its kind too
			a.checkGoal(c.first.above, c, at)
		}
	}
}

// endedInOrder reports whether a closed or idle case has ended and can be compared with its goal. That excludes
// canceled cases, and stalled or parallel ones, which have their own checks.
func (k *kind) endedInOrder(c *openCase) bool {
	return (c.closed || c.wait.stage == idle && c.patience > 0 && !c.last.mayEnd && !c.last.above.mayEnd) &&
		!c.mixed && !c.overlapped && k.members[c.entity] == nil && len(c.steps) < maxSteps && !undecided(c.last.step)
}

// checkGoal checks whether c reached the usual final step of the cases that begin with the same step as c. The first
// argument is the series of that opening step.
func (a *Analyzer) checkGoal(first *series, c *openCase, at time.Time) {
	if first.goal == nil {
		first.goal = &goal{had: make(map[string]float32)}
	}
	g := first.goal
	if s := g.step; s != nil && s.place != nil {
		if a.series.Get(*s.place); s.members == nil {
			s.members = new(streak)
		}
		if slices.Contains(c.steps, s.step) {
			a.passed(s.members, s, Absent, at)
		} else if a.missedGoal(s, c, at) {
			return
		}
		if s.members.isOpen() {
			return
		}
	}
	g.step, _ = a.series.Peek(seriesID{first.entity, g.learn(c.steps), first.kind})
}

// missedGoal counts a case that ended without the step of s, and reports whether that is unusual.
func (a *Analyzer) missedGoal(s *series, c *openCase, at time.Time) bool {
	t := s.members
	muted := a.muted(c.entity, s.step, c.at) || a.muted(c.entity, s.step, at)
	switch {
	case t.isOpen() && namesFailure(c.last.step): // a failure is never adopted as normal
		t.failed(c.from)
	case !t.isOpen() && (muted || t.length > 0 && c.from.Sub(t.since) < time.Duration(t.length)*apart):
		t.count(true, c.from)
	default:
		a.followMute(s, at) // Observe tracks mutes only when the step occurs, and this step is missing
		a.lacksMember(s, c, false, at)
	}
	return t.n() >= fewEvents && t.bad() <= t.n()/10
}
