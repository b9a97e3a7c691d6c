package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
)

func (s *Server) editJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	var body entropy.EditRequest
	if err := cmp.Or(err, noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkOperation(body.Operation); err != nil {
		return err
	}
	result, err := s.conf.Service.Edit(r.Context(), id, body)
	if err != nil {
		return err
	}
	result.Job = s.shown(r.Context(), result.Job)
	return answer(w, http.StatusOK, result)
}
