package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Overview summarizes the whole cluster. It takes the caller from the context, and hides other tenants' problems from a
// caller who is confined to a tenant. It is safe for concurrent use.
type Overview interface {
	// Attention returns the problems that need human attention, based on the status that the caller may see.
	Attention(ctx context.Context, status *entropy.Status) service.Attention
	// Dismiss hides a problem from Attention until it happens again.
	Dismiss(ctx context.Context, d service.Dismissal) error
	// Jobs lists jobs in the given order. If collapse is set, it lists each array instead of its members.
	Jobs(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (entropy.JobPage, error)
}

var errNoOverview = entropy.Errorf(entropy.CodeNotFound, "this server has no overview of the cluster").WithHint("send the request to the control plane")

func (s *Server) getAttention(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Overview == nil {
		return errNoOverview
	}
	status, err := s.conf.Service.Status(r.Context())
	if err != nil {
		return err
	}
	a := s.conf.Overview.Attention(r.Context(), &status)
	for i := range a.Concerns {
		a.Concerns[i].Job = s.shown(r.Context(), a.Concerns[i].Job)
	}
	return answer(w, http.StatusOK, a)
}

func (s *Server) dismissConcern(w *response, r *http.Request) error {
	var d service.Dismissal
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &d)); err != nil {
		return err
	}
	if s.conf.Overview == nil {
		return errNoOverview
	}
	if err := s.conf.Overview.Dismiss(r.Context(), d); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// jobPage reads a page of jobs, from the overview if they are sorted or collapsed.
func (s *Server) jobPage(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (entropy.JobPage, error) {
	switch {
	case order == "" && !collapse:
		return s.conf.Service.Jobs(ctx, f)
	case s.conf.Overview == nil:
		return entropy.JobPage{}, errNoOverview
	}
	return s.conf.Overview.Jobs(ctx, f, order, collapse)
}

// eachJob calls f for every job that filter selects, newest first. Jobs are redacted for the caller.
func (s *Server) eachJob(ctx context.Context, filter entropy.JobFilter, f func(*entropy.Job) (more bool, err error)) error {
	filter.Limit = entropy.MaxBatch
	for j, err := range pages.Jobs(ctx, s.conf.Service.Jobs, filter) {
		if err != nil {
			return err
		}
		if more, err := f(s.shown(ctx, j)); err != nil || !more {
			return err
		}
	}
	return nil
}
