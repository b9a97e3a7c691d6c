package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// analytics returns the ledger's query service, or an error if none is configured.
func (s *Server) analytics() (analysis.AnalyticsService, error) {
	if s.conf.Analytics == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "this server has no ledger").WithHint("send the request to the control plane")
	}
	return s.conf.Analytics, nil
}

func (s *Server) getActionStats(w *response, r *http.Request) error {
	l, err := s.analytics()
	q := newQuery(r)
	f := analysis.ActionStatsFilter{Command: q.text("command"), Tenant: q.text("tenant"),
		From: q.timestamp("from"), To: q.timestamp("to"), Limit: int(q.number("limit", 1, analysis.MaxAnalytics))}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	all, err := l.ActionStats(r.Context(), f)
	if err != nil {
		return err
	}
	w.markLimit(len(all), f.Limit, 1000)
	return answer(w, http.StatusOK, analysis.ActionStatsList{Actions: all})
}

// stepFilter parses a step filter from the query string.
func stepFilter(r *http.Request) (analysis.StepFilter, error) {
	q := newQuery(r)
	f := analysis.StepFilter{Entity: q.text("entity"), Step: q.text("step"), From: q.timestamp("from"), To: q.timestamp("to"),
		Least: int(q.number("least", 1, 1_000_000)), Limit: int(q.number("limit", 1, analysis.MaxAnalytics))}
	return f, q.err()
}

func (s *Server) getSteps(w *response, r *http.Request) error {
	l, err := s.analytics()
	f, wrong := stepFilter(r)
	if err := cmp.Or(err, wrong); err != nil {
		return err
	}
	all, err := l.Steps(r.Context(), f)
	if err != nil {
		return err
	}
	w.markLimit(len(all), f.Limit, 1000)
	return answer(w, http.StatusOK, analysis.StepCountsList{Steps: all})
}

func (s *Server) getTransitions(w *response, r *http.Request) error {
	l, err := s.analytics()
	f, wrong := stepFilter(r)
	if err := cmp.Or(err, wrong); err != nil {
		return err
	}
	all, err := l.Transitions(r.Context(), f)
	if err != nil {
		return err
	}
	w.markLimit(len(all), f.Limit, 1000)
	return answer(w, http.StatusOK, analysis.TransitionCountList{Transitions: all})
}
