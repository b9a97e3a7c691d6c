package api

import (
	"cmp"
	"math"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

func (s *Server) resumeBlob(w *response, r *http.Request) error {
	q, sum := newQuery(r), r.PathValue("sha256")
	size, offset := q.number("size", 0, math.MaxInt64), q.number("offset", 0, math.MaxInt64)
	if offset > size {
		q.bad("offset %d is past the size %d", offset, size)
	}
	if size > s.conf.MaxFile {
		return tooLarge(s.conf.MaxFile)
	}
	if err := cmp.Or(q.err(), checkHash(sum)); err != nil {
		return err
	}
	body, err := s.upload(w, r, size-offset)
	if err != nil {
		return err
	}
	var arrived int64
	if err := body.keepAlive(func() (err error) {
		arrived, err = s.conf.Service.ResumeBlob(r.Context(), sum, size, offset, body)
		return err
	}); err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.Stored{Size: arrived})
}

func (s *Server) jobResults(w *response, r *http.Request) error {
	var held entropy.Held
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &held)); err != nil {
		return err
	}
	return w.result(s.conf.Worker.JobResults(r.Context(), held))
}
