package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (s *Server) probeDirectory(w *response, r *http.Request) error {
	var body jobs.DirectoryProbe
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if s.conf.Batch == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server does not support sbatch")
	}
	return w.result(s.conf.Batch.ProbeDirectory(r.Context(), body))
}
