package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

// Pruner deletes data that exceeds the limits of the retention policy.
type Pruner interface {
	Prune(ctx context.Context, r service.PruneRequest) (service.PruneReport, error)
	Pruned() service.PruneReport
}

var errNoPruner = entropy.Errorf(entropy.CodeNotFound, "this server does not support pruning").WithHint("send the request to the control plane")

func (s *Server) prune(w *response, r *http.Request) error {
	var req service.PruneRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &req)); err != nil {
		return err
	}
	if s.conf.Pruner == nil {
		return errNoPruner
	}
	return w.result(s.conf.Pruner.Prune(r.Context(), req))
}

func (s *Server) getPruned(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Pruner == nil {
		return errNoPruner
	}
	return answer(w, http.StatusOK, s.conf.Pruner.Pruned())
}
