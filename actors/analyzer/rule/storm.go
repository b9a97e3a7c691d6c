package rule

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// Everything is the entity of events about all rules.
const Everything = "rules:all"

// period is the time span of a storm: a burst of actions, during which rules may only suggest. The until field is zero
// while the storm lasts.
type period struct{ from, until time.Time }

// stormAttrs holds the attributes of an entropy.rule.storm event.
type stormAttrs struct {
	State  string           `json:"state"` // began or ended
	Began  time.Time        `json:"began"`
	At     time.Time        `json:"at"`
	AtMost int              `json:"at_most"`
	Window entropy.Duration `json:"window"`
	Rule   string           `json:"rule,omitempty"` // the rule that exceeded the limit
	Why    string           `json:"why"`
}

// stormAt reports whether, at t, rules were barred from acting because they had requested too many actions.
func (e *Engine) stormAt(t time.Time) bool {
	return slices.ContainsFunc(e.storms, func(p period) bool { return !t.Before(p.from) && (p.until.IsZero() || t.Before(p.until)) })
}

// beginStorm records the start of a storm, because the action of s would exceed the limit.
func (e *Engine) beginStorm(s *entropy.Suggestion, t time.Time) Order {
	at := stormAttrs{State: "began", Began: t.UTC(), At: t.UTC(), AtMost: e.set.Storm.AtMost, Window: entropy.Duration(e.set.Storm.Per), Rule: s.Rule,
		Why: fmt.Sprintf("%d actions were asked for within %v, and rule %s wants another: all rules only suggest now, until none has wanted to act for %v",
			e.set.Storm.AtMost, e.set.Storm.Per, s.Rule, e.set.Storm.Quiet)}
	o := Order{Event: event(digest("storm-", "began", t.UTC().Format(time.RFC3339Nano)), analysis.RuleStormType, Everything, "", s.DeviationID, t, nil, at)}
	e.Recall(&o.Event)
	return o
}

// endStorm records the end of a storm once no rule has tried to act for Storm.Quiet.
func (e *Engine) endStorm(t time.Time) []Order {
	if len(e.storms) == 0 || !e.storms[len(e.storms)-1].until.IsZero() {
		return nil
	}
	p := e.storms[len(e.storms)-1]
	over := later(p.from, e.wanted).Add(e.set.Storm.Quiet)
	if t.Before(over) {
		return nil
	}
	at := stormAttrs{State: "ended", Began: p.from.UTC(), At: over.UTC(), AtMost: e.set.Storm.AtMost, Window: entropy.Duration(e.set.Storm.Per),
		Why: fmt.Sprintf("no rule has wanted to act for %v: each goes as far again as it says", e.set.Storm.Quiet)}
	o := Order{Event: event(digest("storm-", "ended", p.from.UTC().Format(time.RFC3339Nano)), analysis.RuleStormType, Everything, "", "", over, nil, at)}
	e.Recall(&o.Event)
	return []Order{o}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (e *Engine) recallStorm(ev *entropy.Event) {
	var at stormAttrs
	if json.Unmarshal(ev.Attrs, &at) != nil {
		return
	}
	i := slices.IndexFunc(e.storms, func(p period) bool { return p.from.Equal(at.Began) })
	if i < 0 {
		e.storms = append(e.storms, period{from: at.Began})
		if len(e.storms) > maxPeriods {
			e.storms = slices.Delete(e.storms, 0, 1)
		}
		i = len(e.storms) - 1
	}
	if at.State == "ended" {
		e.storms[i].until = at.At
	}
}
