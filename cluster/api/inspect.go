package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
)

func (s *Server) inspectActor(w *response, r *http.Request, id entropy.JobID) error {
	if err := noQuery(r); err != nil {
		return err
	}
	return w.result(s.conf.Service.InspectActor(r.Context(), id))
}

func (s *Server) skipMessage(w *response, r *http.Request, id entropy.JobID) error {
	number, err := mailNumber(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.SkipMessage(r.Context(), id, number))
}
