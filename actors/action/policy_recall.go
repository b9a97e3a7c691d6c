package action

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
)

// A command's circuit breaker and rate limiter are not stored. They are rebuilt from the attempts of its
// actions, which are in the journal.

// Knows reports whether the line keeps the state of a command.
func (l *Line) Knows(name string) bool { return l.commands[name] != nil }

// Recall rebuilds a command's circuit breaker and rate limiter from the attempts of actions. The actions may be
// in any order, must be distinct, and must include those that the breaker has already counted.
func (l *Line) Recall(name string, past []*actions.Action, now time.Time) {
	c, rule := l.command(name), l.rule(name)
	var issued []time.Time
	var over []actions.ActionAttempt
	for _, a := range past {
		for _, t := range a.Attempts {
			issued = append(issued, t.IssuedAt)
			if t.EndedAt != nil {
				over = append(over, t)
			}
		}
		if e := l.all[a.ID]; e != nil { // do not count these attempts twice
			e.countedAttempts = max(e.countedAttempts, ended(a))
		}
	}
	slices.SortFunc(issued, time.Time.Compare)
	slices.SortFunc(over, func(a, b actions.ActionAttempt) int { return a.EndedAt.Compare(*b.EndedAt) })
	c.failed, c.openUntil, c.probe, c.at = 0, time.Time{}, "", time.Time{}
	for _, at := range issued {
		if !at.After(now) { // after the clock is set back, future timestamps would stall the command
			c.fill(&rule, at)
			c.tokens = max(c.tokens-1, 0)
		}
	}
	for i := range over {
		c.recordOutcome(&rule, over[i].Outcome, false, *over[i].EndedAt)
	}
	if c.openUntil.IsZero() {
		return
	}
	for _, a := range past {
		if t := a.Live(); t != nil && l.all[a.ID] != nil && !t.IssuedAt.Before(c.openUntil) {
			c.probe = a.ID
		}
	}
}

// recordOutcome updates the circuit breaker with the outcome of an attempt.
func (c *command) recordOutcome(rule *actions.CommandPolicy, outcome actions.AttemptOutcome, probe bool, at time.Time) {
	switch outcome {
	case actions.AttemptSucceeded:
		c.failed, c.openUntil = 0, time.Time{}
	case actions.AttemptFailed, actions.AttemptLost:
		if c.failed++; rule.BreakAfter > 0 && (c.failed >= rule.BreakAfter || probe) {
			c.openUntil = at.Add(rule.BreakForOrDefault())
		}
	}
}
