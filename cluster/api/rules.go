package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

// rules returns the rule service, or an error if rules are disabled.
func (s *Server) rules() (analysis.RuleService, error) {
	if s.conf.Rules == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "rules are disabled on this server").WithHint("start the control plane without --no-rules")
	}
	return s.conf.Rules, nil
}

func (s *Server) getRules(w *response, r *http.Request) error {
	rules, err := s.rules()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	return w.result(rules.Rules(r.Context()))
}

func (s *Server) resetRule(w *response, r *http.Request) error {
	rules, err := s.rules()
	name := r.PathValue("name")
	if err := cmp.Or(noQuery(r), err, core.ValidateID("rule", name)); err != nil {
		return err
	}
	if err := rules.ResetRule(r.Context(), name); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listSuggestions(w *response, r *http.Request) error {
	rules, err := s.rules()
	q := newQuery(r)
	f := entropy.SuggestionFilter{State: analysis.SuggestionState(q.text("state")),
		Rule: q.text("rule"), Entity: q.text("entity"), Limit: int(q.number("limit", 0, entropy.MaxBatch))}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	all, err := rules.Suggestions(r.Context(), f)
	if err != nil {
		return err
	}
	for i := range all {
		all[i] = shownSuggestion(r.Context(), all[i])
	}
	w.markLimit(len(all), f.Limit, 100)
	return answer(w, http.StatusOK, analysis.SuggestionList{Suggestions: all})
}

func (s *Server) acceptSuggestion(w *response, r *http.Request) error {
	return s.answerSuggestion(w, r, analysis.RuleService.AcceptSuggestion)
}

func (s *Server) dismissSuggestion(w *response, r *http.Request) error {
	return s.answerSuggestion(w, r, analysis.RuleService.DismissSuggestion)
}

func (s *Server) answerSuggestion(w *response, r *http.Request, do func(analysis.RuleService, context.Context, string) (entropy.Suggestion, error)) error {
	rules, err := s.rules()
	id := r.PathValue("id")
	if err := cmp.Or(noQuery(r), err, core.ValidateID("suggestion", id)); err != nil {
		return err
	}
	suggestion, err := do(rules, r.Context(), id)
	return w.result(shownSuggestion(r.Context(), suggestion), err)
}
