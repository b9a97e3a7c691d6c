package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (s *Server) editJob(w *response, r *http.Request) error {
	service, ok := s.conf.Service.(jobs.Editor)
	if !ok {
		return entropy.Errorf(entropy.CodeNotFound, "this server cannot edit jobs")
	}
	id, err := jobID(r)
	var body entropy.EditRequest
	if err := cmp.Or(err, noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkOperation(body.Operation); err != nil {
		return err
	}
	result, err := service.Edit(r.Context(), id, body)
	if err != nil {
		return err
	}
	result.Job = s.shown(r.Context(), result.Job)
	return answer(w, http.StatusOK, result)
}
