package rule

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

const maxShown = 100 // entities and held-back deviations listed per rule

// Report returns the status of the rules at t. The caller fills in the file name and load time.
func (e *Engine) Report(t time.Time) analysis.RuleReport {
	rep := analysis.RuleReport{Digest: e.set.Digest, Deviations: e.deviations, Rules: []analysis.RuleStatus{}, Harm: []analysis.HarmReport{}, Worth: e.worth()}
	rep.Storm = analysis.StormReport{AtMost: e.set.Storm.AtMost, Window: entropy.Duration(e.set.Storm.Per),
		Within: e.fired(e.set.Storm.Per, t, (*firing).storms)}
	if n := len(e.storms); n > 0 && e.storms[n-1].until.IsZero() {
		since := e.storms[n-1].from
		rep.Storm.On, rep.Storm.Since = true, &since
	}
	for _, r := range e.set.Rules {
		c := e.counts[r.Name]
		rep.Rules = append(rep.Rules, analysis.RuleStatus{Name: r.Name, When: r.When, Mode: r.Mode, Command: r.Do.Command, Matched: c.matched, Fired: c.fired,
			Suppressed: maps.Clone(c.suppressed), Errors: c.errors, LastError: c.lastError, Warning: r.Do.recipientProblem(),
			Entities: e.entities(r, t), HeldBack: slices.Clone(c.heldBack)})
	}
	for _, k := range e.harmKeys() {
		h := e.harm[k]
		b, w, s := h.tally()
		rep.Harm = append(rep.Harm, analysis.HarmReport{Rule: k.Rule, Command: k.Command, Kind: k.Kind, Better: b, Worse: w, Same: s,
			Evidence: evidence(w, w+b), Demoted: h.isDemoted(t)})
	}
	return rep
}

// entities returns a rule's state for each entity that is pending or cooling down.
func (e *Engine) entities(r *Rule, t time.Time) []analysis.RuleEntityState {
	all := []analysis.RuleEntityState{}
	for k, m := range e.machines.NewestFirst() {
		if k.rule != r.Name {
			continue
		}
		st := analysis.RuleEntityState{Entity: k.entity, State: "pending", Since: m.since, Until: m.due, Matches: m.matches}
		if !m.until.IsZero() {
			st.State, st.Until = "cooling", m.until
		}
		if st.State == "pending" || t.Before(m.until) {
			all = append(all, st)
		}
		if len(all) >= maxShown {
			break
		}
	}
	return all
}

// Storming reports whether, at t, rules may only suggest actions because they recently requested too many; see [Storm].
func (e *Engine) Storming(t time.Time) bool { return e.stormAt(t) }

// Deviations returns the number of deviations evaluated.
func (e *Engine) Deviations() int64 { return e.deviations }

// shown returns a copy of a suggestion with its current state, outcome and verdict.
func (e *Engine) shown(s *entropy.Suggestion, t time.Time) entropy.Suggestion {
	c := *s
	if a, ok := e.acts.Peek(s.ActionID); ok && a.asked {
		c.Outcome = a.state
	}
	if c.State == analysis.SuggestionOpen && t.Sub(c.At) > analysis.SuggestionTTL {
		c.State = analysis.SuggestionExpired
	}
	if a, ok := e.acts.Peek(s.ActionID); ok && a.judged {
		for _, v := range e.harmOf(a.harmKey()).verdicts {
			if v.action == a.id {
				c.Verdict = v.word
			}
		}
	}
	return c
}

// Suggestion returns one suggestion, and whether it is known.
func (e *Engine) Suggestion(id string, t time.Time) (entropy.Suggestion, bool) {
	s, ok := e.suggestions.Peek(id)
	if !ok {
		return entropy.Suggestion{}, false
	}
	return e.shown(s, t), true
}

// Suggestions lists suggestions, the newest first.
func (e *Engine) Suggestions(f entropy.SuggestionFilter, t time.Time) []entropy.Suggestion {
	limit := f.Limit
	if limit <= 0 {
		limit = 100
	}
	all := []entropy.Suggestion{}
	for _, s := range e.suggestions.NewestFirst() {
		c := e.shown(s, t)
		if (f.State == "" || f.State == c.State) && (f.Rule == "" || f.Rule == c.Rule) && (f.Entity == "" || f.Entity == c.Entity) {
			all = append(all, c)
		}
		if len(all) >= limit {
			break
		}
	}
	return all
}

// readPhi stores the system entropy from an entropy.phi event.
func (e *Engine) readPhi(ev *entropy.Event) {
	var at struct {
		Phi *float64 `json:"phi"`
	}
	if kind, _ := entropy.SplitEntity(ev.EntityID); ev.Source.System == fabric && kind != "kind" && json.Unmarshal(ev.Attrs, &at) == nil && at.Phi != nil {
		e.phi = *at.Phi
	}
}
