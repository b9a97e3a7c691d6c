package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (s *Server) exchangeLoans(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.LoanRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, largeBody, &body)); err != nil {
		return err
	}
	return w.result(s.conf.Service.ExchangeLoans(r.Context(), id, body))
}

func (s *Server) commitTurns(w *response, r *http.Request, id entropy.JobID) error {
	var body jobs.TurnCommit
	if err := cmp.Or(noQuery(r), readJSON(w, r, largeBody, &body)); err != nil {
		return err
	}
	return w.result(s.conf.Service.CommitTurns(r.Context(), id, body))
}

// sendNamed leaves it to the service to check the caller's tenant and rights.
func (s *Server) sendNamed(w *response, r *http.Request) error {
	var body jobs.NamedMessage
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	return w.result(s.conf.Service.SendNamed(r.Context(), body))
}
