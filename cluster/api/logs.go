package api

import (
	"cmp"
	"math"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxLogRead limits the size of one log chunk, in bytes.
const maxLogRead = 4 << 20

// jobLogs responds with a chunk of a job's output as JSON. With follow=1, it streams the output as text until the
// attempt ends.
func (s *Server) jobLogs(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	l := entropy.LogQuery{JobID: id, Stream: q.text("stream"), Cursor: q.text("cursor"),
		Attempt: int(q.number("attempt", 0, math.MaxInt32)), Member: int(q.number("member", 0, jobs.MaxMembers)),
		Offset: q.number("offset", math.MinInt64, math.MaxInt64), Limit: int(q.number("limit", 0, maxLogRead)), Wait: q.wait("wait")}
	follow := q.flag("follow")
	setDefault(&l.Stream, "stdout")
	if l.Stream != "stdout" && l.Stream != "stderr" {
		q.bad("stream is %.40q; it must be stdout or stderr", l.Stream)
	}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	if follow {
		l.Wait = s.conf.KeepAlive
	}
	chunk, err := s.conf.Service.Log(r.Context(), l)
	if err != nil {
		return err
	}
	if !follow {
		if chunk.Data == nil {
			chunk.Data = []byte{}
		}
		return answer(w, http.StatusOK, chunk)
	}
	return s.followLog(w, r, l, chunk)
}

// followLog streams a job's output, starting with chunk. It reads a chunk only after sending the previous one, so
// a slow reader holds one chunk in memory.
func (s *Server) followLog(w *response, r *http.Request, l entropy.LogQuery, chunk entropy.LogChunk) error {
	w.Header()["Content-Type"] = []string{"text/plain; charset=utf-8"}
	w.WriteHeader(http.StatusOK)
	for {
		if len(chunk.Data) > 0 {
			if _, err := w.Write(chunk.Data); err != nil {
				return err
			}
		}
		if err := w.flush(); err != nil || chunk.EOF {
			return err
		}
		l.Offset, l.Cursor = chunk.Next, chunk.Cursor
		if chunk.Attempt > 0 {
			l.Attempt = chunk.Attempt
		}
		var err error
		if chunk, err = s.conf.Service.Log(r.Context(), l); err != nil {
			return err
		}
		if err := r.Context().Err(); err != nil {
			return err
		}
	}
}

// flush extends the write deadline and sends buffered data.
func (w *response) flush() error {
	w.extendDeadline()
	return w.rc.Flush()
}
