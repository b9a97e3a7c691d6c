package rule

import (
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

// Rehearsal is the result of a dry run of a rule set.
type Rehearsal struct {
	Suggestions []entropy.Suggestion `json:"suggestions"` // in the order they were made
	Report      analysis.RuleReport  `json:"report"`      // as it stands after the last row
}

// rehearsed is the assumed duration of an action in a dry run.
const rehearsed = time.Minute

// Rehearse does a dry run of s over rows, which must be in time order. It assumes that each action succeeds a minute
// after it is requested.
func Rehearse(s *Set, rows []Row) Rehearsal {
	e := New(s)
	out := Rehearsal{Suggestions: []entropy.Suggestion{}}
	var coming []Row
	follow := func(orders []Order, at time.Time) {
		for _, o := range orders {
			if o.Event.Type == analysis.SuggestedType {
				made, _ := e.Suggestion(o.Event.ID, at)
				out.Suggestions = append(out.Suggestions, made)
			}
			if o.Ask != nil {
				coming = append(coming, actionRow(o.Ask, actions.ActionStartedType, actions.ActionStarted, at),
					actionRow(o.Ask, actions.ActionSucceededType, entropy.ActionSucceeded, at.Add(rehearsed)))
			}
		}
	}
	var last time.Time
	for _, r := range rows {
		for len(coming) > 0 && !coming[0].At.After(r.At) {
			next := coming[0]
			coming = coming[1:]
			follow(e.Apply(next, true), next.At)
		}
		follow(e.Apply(r, true), r.At)
		last = r.At
	}
	end := last.Add(longestHold)
	for _, r := range coming {
		follow(e.Apply(r, true), r.At)
	}
	follow(e.Advance(end, true), end)
	out.Report = e.Report(last)
	return out
}

// longestHold is the maximum of Rule.Hold.
const longestHold = 24 * time.Hour

func actionRow(s *entropy.Suggestion, typ string, state actions.ActionState, at time.Time) Row {
	attrs, _ := json.Marshal(map[string]any{"action_id": s.ActionID, "command": s.Command, "target": s.Target, "state": state}) // plain values always encode
	return Row{at, entropy.Event{ID: string(s.ActionID) + typ, TS: at, Type: typ, EntityID: core.Entity(actions.KindAction, string(s.ActionID)),
		Source: entropy.Source{System: fabric}, Attrs: attrs}}
}
