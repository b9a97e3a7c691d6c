package api

import (
	"cmp"
	"io"
	"math"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Transfers lists the results of other jobs that a job takes as inputs.
type Transfers interface {
	jobs.ResultWorkerService
}

func (s *Server) needTransfers() error {
	if s.conf.Transfers == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server does not support results as inputs")
	}
	return nil
}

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
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &held), s.needTransfers()); err != nil {
		return err
	}
	return w.result(s.conf.Transfers.JobResults(r.Context(), held))
}

// skipTo advances content, which must be at its start, to offset.
func skipTo(content io.Reader, offset int64) (err error) {
	if seeker, ok := content.(io.Seeker); ok {
		_, err = seeker.Seek(offset, io.SeekStart)
	} else {
		_, err = io.CopyN(io.Discard, content, offset)
	}
	return err
}
