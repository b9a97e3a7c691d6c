package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

var errNoAnalyzer = entropy.Errorf(entropy.CodeNotFound, "anomaly detection is disabled on this control plane").WithHint("start it without --no-analyzer")

// analyzer returns the anomaly detection service, or an error if it is disabled.
func (s *Server) analyzer() (entropy.EntropyService, error) {
	if s.conf.Entropy == nil {
		return nil, errNoAnalyzer
	}
	return s.conf.Entropy, nil
}

func (s *Server) getEntropy(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	digest := q.flag("digest")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	return w.result(a.Entropy(r.Context(), digest))
}

func (s *Server) listDeviations(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	f := entropy.DeviationFilter{Entity: q.text("entity"), Step: q.text("step"), Channel: q.text("channel"), Since: q.timestamp("since"),
		Open: q.flag("open"), Bounded: q.flag("bounded"), Sensitive: q.flag("sensitive"),
		Recent: q.flag("recent"), Limit: int(q.number("limit", 1, entropy.MaxIngest))}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	list, err := a.Deviations(r.Context(), f)
	if err != nil {
		return err
	}
	w.markLimit(len(list), f.Limit, 50)
	return answer(w, http.StatusOK, analysis.DeviationList{Deviations: list})
}

func (s *Server) adoptSeries(w *response, r *http.Request) error {
	a, err := s.analyzer()
	if err != nil {
		return err
	}
	op, err := operation(w, r)
	if err != nil {
		return err
	}
	if err := a.Adopt(r.Context(), r.PathValue("entity"), r.PathValue("step"), op.Reason); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) listMutes(w *response, r *http.Request) error {
	m, err := s.analyzer()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	all, err := m.Mutes(r.Context())
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, analysis.EntropyMuteList{Mutes: all})
}

func (s *Server) mute(w *response, r *http.Request) error {
	var want analysis.EntropyMute
	m, err := s.analyzer()
	if err := cmp.Or(noQuery(r), err, readJSON(w, r, smallBody, &want)); err != nil {
		return err
	}
	got, err := m.Mute(r.Context(), want)
	if err != nil {
		return err
	}
	return answer(w, http.StatusCreated, got)
}

func (s *Server) unmute(w *response, r *http.Request) error {
	m, err := s.analyzer()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	if err := m.Unmute(r.Context(), r.PathValue("id")); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// timelines is an optional extension of Config.Entropy.
type timelines interface {
	Timeline(ctx context.Context, entity, step, deviation string) (*analysis.Timeline, error)
}

func (s *Server) getEntropySeries(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	optional, timeline, deviation := q.flag("optional"), q.flag("timeline"), q.text("deviation")
	if err := cmp.Or(q.err(), err); err != nil {
		return err
	}
	series, err := a.EntropySeries(r.Context(), r.PathValue("entity"), r.PathValue("step"))
	if optional && entropy.ErrorCode(err) == entropy.CodeNotFound {
		series, err = analysis.EntropySeries{}, nil
	}
	if t, ok := a.(timelines); ok && timeline && err == nil {
		series.Timeline, err = t.Timeline(r.Context(), r.PathValue("entity"), r.PathValue("step"), deviation)
	}
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, series)
}

func (s *Server) getEntropyEffect(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	e := analysis.EffectQuery{At: q.timestamp("at"), Kinds: q.all("kind"), Before: q.span("before"), After: q.span("after")}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	return w.result(a.EntropyEffect(r.Context(), e))
}

func (s *Server) getEntropyGraph(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	nodes, edges := q.number("nodes", 2, analysis.MaxGraphNodes), q.number("edges", 1, analysis.MaxGraphEdges)
	optional := q.flag("optional")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	g, err := a.EntropyGraph(r.Context(), r.PathValue("kind"), int(nodes), int(edges))
	if optional && entropy.ErrorCode(err) == entropy.CodeNotFound {
		g, err = analysis.EntropyGraph{}, nil
	}
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, g)
}

func (s *Server) getEntropyCases(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	variants := q.number("variants", 1, analysis.MaxVariants)
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	return w.result(a.EntropyCases(r.Context(), r.PathValue("entity"), int(variants)))
}

func (s *Server) listEntropyDue(w *response, r *http.Request) error {
	a, err := s.analyzer()
	q := newQuery(r)
	entity := q.text("entity")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	due, err := a.EntropyDue(r.Context(), entity)
	if err != nil {
		return err
	}
	w.markLimit(len(due), 0, analysis.MaxDue)
	return answer(w, http.StatusOK, analysis.EntropyDueList{Due: due})
}

// span returns a duration parameter, or 0 if it is absent.
func (q *query) span(key string) time.Duration {
	s := q.text(key)
	if s == "" {
		return 0
	}
	d, err := core.ParseDuration(s)
	if err != nil {
		q.bad("%s is %.40q; it must be a duration such as 1h30m", key, s)
	}
	return d
}

func (s *Server) getPrediction(w *response, r *http.Request) error {
	a, err := s.analyzer()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	return w.result(a.Predict(r.Context(), r.PathValue("case")))
}
