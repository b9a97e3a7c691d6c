package action

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Why asks the dispatcher what an action waits for; the answer is []jobs.Hurdle.
type Why struct{ ID entropy.ActionID }

// Why returns the reasons why a waiting action has not been issued, the most important first. It returns nil if
// the action is due or is not waiting.
func (l *Line) Why(id entropy.ActionID, now time.Time) (why []jobs.Hurdle) {
	if l == nil || l.all[id] == nil || !l.all[id].waits {
		return nil
	}
	e := l.all[id]
	add := func(code, fix, format string, args ...any) {
		why = append(why, jobs.Hurdle{Code: code, Text: fmt.Sprintf(format, args...), Fix: fix})
	}
	if q := l.entities[e.target]; e.placed && !l.mayGo(e) {
		first := q.active
		if first == nil {
			first = q.line[0]
		}
		add(actions.HurdleEntity, "entropy explain "+string(first.id),
			"actions on the same entity run one at a time, and %s on %s is ahead of it", first.id, e.target)
	}
	c := l.commands[e.command]
	if c == nil {
		return why
	}
	rule := l.rule(e.command)
	switch at := c.heldUntil(&rule, now); {
	case at.Equal(now):
	case !c.openUntil.IsZero() && c.probe != "":
		add(actions.HurdleCircuit, "entropy explain "+string(c.probe),
			"circuit breaker open: %d attempts of %s failed in a row; the outcome of %s decides whether more are issued", c.failed, e.command, c.probe)
	case !c.openUntil.IsZero():
		add(actions.HurdleCircuit, "entropy actions ls --command "+e.command+" --state failed",
			"circuit breaker open: %d attempts of %s failed in a row; a trial attempt is issued in %s", c.failed, e.command, at.Sub(now).Round(time.Second))
	default:
		add(actions.HurdleRate, "entropy policy command "+e.command+" --rate 0",
			"it is waiting for the rate limit of %g orders of %s per second", rule.Rate, e.command)
	}
	return why
}
