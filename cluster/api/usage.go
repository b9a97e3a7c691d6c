package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

var errNoUsage = entropy.Errorf(entropy.CodeNotFound, "this server does not record resource use").WithHint("send the request to the control plane")

func (s *Server) getUsage(w *response, r *http.Request) error {
	q := newQuery(r)
	moment := func(key string) time.Time {
		text := q.text(key)
		at, err := time.Parse(time.RFC3339, text)
		if err != nil && text != "" {
			q.bad("%s is %.40q; it must be a time such as 2026-01-31T00:00:00Z", key, text)
		}
		return at
	}
	query := service.UsageQuery{By: q.text("by"), Tenant: q.text("tenant"), Since: moment("since"), Until: moment("until")}
	if err := cmp.Or(q.err(), ownTenant(r.Context(), &query.Tenant)); err != nil {
		return err
	}
	if s.conf.Usage == nil {
		return errNoUsage
	}
	return w.result(s.conf.Usage(r.Context(), query))
}

func (s *Server) getSamples(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	if s.conf.Samples == nil {
		return errNoUsage
	}
	j, err := s.conf.Service.Job(r.Context(), id)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.conf.Samples(j.ID))
}
