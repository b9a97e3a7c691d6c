package api

import (
	"net/http"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (s *Server) getHistory(w *response, r *http.Request) error {
	q := newQuery(r)
	since := 12 * time.Hour
	if text := q.text("since"); text != "" {
		d, err := core.ParseDuration(text)
		if err != nil || d <= 0 || d > jobs.MaxHistory {
			q.bad(`since is %.40q; it must be a duration of at most 24h, such as "12h"`, text)
		}
		since = d
	}
	if err := q.err(); err != nil {
		return err
	}
	if s.conf.History == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server does not record history").WithHint("send the request to the control plane")
	}
	return answer(w, http.StatusOK, ownHistory(r.Context(), s.conf.History(s.conf.Now().Add(-since))))
}

func (s *Server) getWaiting(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Waiting == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server cannot explain why jobs are waiting").WithHint("send the request to the control plane")
	}
	list, err := s.conf.Waiting(r.Context())
	if err != nil {
		return err
	}
	if list == nil {
		list = []jobs.Waiting{}
	}
	return answer(w, http.StatusOK, jobs.WaitingList{Waiting: list})
}
