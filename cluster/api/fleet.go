package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

func (s *Server) listWorkers(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	workers, err := s.conf.Service.Workers(r.Context())
	if err != nil {
		return err
	}
	if workers == nil {
		workers = []entropy.WorkerInfo{}
	}
	for i := range workers {
		var states []service.GPUState
		for _, d := range workers[i].GPUs() {
			states = append(states, workers[i].GPUState(&d))
		}
		workers[i].GPUStates = states
	}
	return answer(w, http.StatusOK, service.WorkerList{Workers: workers})
}

func (s *Server) setWorker(w *response, r *http.Request) error {
	name, mode := r.PathValue("name"), entropy.WorkerMode(r.PathValue("mode"))
	if err := core.ValidateID("worker name", name); err != nil {
		return err
	}
	modes := []entropy.WorkerMode{jobs.WorkerDrain, jobs.WorkerResume, jobs.WorkerQuarantine, jobs.WorkerEvacuate, evacuation.End, jobs.WorkerForget}
	if !slices.Contains(modes, mode) {
		return entropy.Errorf(entropy.CodeNotFound, "unknown worker mode %.40q", string(mode)).
			WithHint("use drain, evacuate, end-evacuation, resume, quarantine or forget")
	}
	var req service.WorkerRequest
	if err := cmp.Or(noQuery(r), readOptionalJSON(w, r, smallBody, &req)); err != nil {
		return err
	}
	op := entropy.Operation(req)
	if err := checkOperation(op); err != nil {
		return err
	}
	return w.result(s.conf.Service.SetWorker(r.Context(), entropy.WorkerID(name), mode, op))
}

func (s *Server) status(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	return w.result(s.conf.Service.Status(r.Context()))
}

func (s *Server) metrics(w *response, r *http.Request) error {
	if s.conf.Metrics == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this control plane has no metrics")
	}
	s.conf.Metrics.ServeHTTP(w, r)
	return nil
}

// healthz is the liveness check. It does not call the service, so that a control plane is not restarted merely
// for being busy.
func (s *Server) healthz(w *response, _ *http.Request) error {
	return answer(w, http.StatusOK, map[string]string{"status": "ok"})
}

// readyz is the readiness check. A failure includes the reason.
func (s *Server) readyz(w *response, r *http.Request) error {
	if s.stopping.Err() != nil {
		return errStopping
	}
	if err := s.conf.Ready(); err != nil {
		e := entropy.AsError(err)
		return entropy.Errorf(entropy.CodeUnavailable, "not ready: %s", e.Message).WithHint("%s", e.Hint)
	}
	return answer(w, http.StatusOK, map[string]string{"status": "ready"})
}
