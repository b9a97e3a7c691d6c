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
	return answer(w, http.StatusOK, withOutcomes(ownHistory(r.Context(), s.conf.History(s.conf.Now().Add(-since)))))
}

// An attempt is not declared lost at the same moment as its worker. Its lease may expire earlier, or the worker may
// return without it.
const (
	lostBefore = 90 * time.Second
	lostAfter  = 5 * time.Second
)

// withOutcomes counts what became of the jobs of each absent worker.
func withOutcomes(h jobs.History) jobs.History {
	restarts := map[int64]time.Time{} // by the ID of the interrupted stint
	for i := range h.Workers {
		for _, s := range h.Workers[i].Stints {
			restarts[s.After] = s.From
		}
	}
	for i := range h.Workers {
		w, counted := &h.Workers[i], map[int64]bool{} // a loss belongs to one absence
		for k := range w.Away {
			a := &w.Away[k]
			for _, s := range w.Stints {
				lost := s.End == entropy.EndLost && s.To.After(a.From.Add(-lostBefore)) && (a.To == nil || s.To.Before(a.To.Add(lostAfter)))
				switch restart, restarted := restarts[s.ID]; {
				case counted[s.ID], s.From.After(a.From), !lost && s.To != nil && s.To.Before(a.From): // it was not there
				case lost && restarted:
					a.Restarted, a.Delay, counted[s.ID] = a.Restarted+1, max(a.Delay, entropy.Duration(restart.Sub(*s.To))), true
				case lost, a.To == nil:
					a.Lost, counted[s.ID] = a.Lost+1, true
				default:
					a.Kept++
				}
			}
		}
	}
	return h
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
