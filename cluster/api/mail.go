package api

import (
	"cmp"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// withJobID passes a handler the job ID from the request path.
func withJobID(handle func(*response, *http.Request, entropy.JobID) error) func(*response, *http.Request) error {
	return func(w *response, r *http.Request) error {
		id, err := jobID(r)
		if err != nil {
			return err
		}
		return handle(w, r, id)
	}
}

func mailNumber(r *http.Request) (uint64, error) {
	number, err := strconv.ParseUint(r.PathValue("number"), 10, 63)
	if err != nil || number == 0 {
		return 0, entropy.Errorf(entropy.CodeInvalid, "invalid message number %.40q; the first message is 1", r.PathValue("number"))
	}
	return number, nil
}

func noContent(w *response, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (s *Server) sendMail(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.Outgoing
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	return w.result(s.conf.Service.Send(r.Context(), id, body))
}

func (s *Server) receiveMail(w *response, r *http.Request, id entropy.JobID) error {
	q := newQuery(r)
	m := jobs.MailQuery{JobID: id, Limit: int(q.number("limit", 0, entropy.MaxBatch)), Wait: q.wait("wait"),
		WhileChildren: q.flag("while_children"), Confirm: q.flag("confirm")}
	if r.URL.Query().Has("after") {
		m.After = new(uint64(q.number("after", 0, math.MaxInt64)))
	}
	if r.URL.Query().Has("ends") {
		m.Ends = new(uint64(q.number("ends", 0, math.MaxInt64)))
	}
	if text := r.Header.Get("Entropy-Receive-Timeout"); text != "" {
		text, m.Final = strings.CutSuffix(text, ";final")
		timeout, err := time.ParseDuration(text)
		if err != nil {
			return entropy.Errorf(entropy.CodeInvalid, "the header Entropy-Receive-Timeout must be a duration such as 10s")
		}
		m.Timeout = &timeout
	}
	if err := q.err(); err != nil {
		return err
	}
	return w.result(s.conf.Service.Receive(r.Context(), m))
}

func (s *Server) finishMail(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.MailDone
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.DoneWithMail(r.Context(), id, body))
}

func (s *Server) replyToMail(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.MailReply
	number, err := mailNumber(r)
	if err := cmp.Or(err, noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.Reply(r.Context(), id, number, body))
}

func (s *Server) awaitReply(w *response, r *http.Request, id entropy.JobID) error {
	number, err := mailNumber(r)
	q := newQuery(r)
	wait := q.wait("wait")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	return w.result(s.conf.Service.AwaitReply(r.Context(), id, number, wait))
}

func (s *Server) signalJob(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.SignalRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.Signal(r.Context(), id, body))
}

func (s *Server) loadState(w *response, r *http.Request, id entropy.JobID) error {
	if err := noQuery(r); err != nil {
		return err
	}
	return w.result(s.conf.Service.LoadState(r.Context(), id))
}

func (s *Server) saveState(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.ActorState
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.SaveState(r.Context(), id, body))
}

func (s *Server) listEnds(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.EndQuery
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	return w.result(s.conf.Service.Ends(r.Context(), id, body))
}
