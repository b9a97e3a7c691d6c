package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/entropy-fabric/entropy"
)

func (s *Server) holdJob(w *response, r *http.Request) error {
	return s.changeJob(w, r, s.conf.Service.Hold)
}

func (s *Server) releaseJob(w *response, r *http.Request) error {
	return s.changeJob(w, r, s.conf.Service.Release)
}

func (s *Server) requeueJob(w *response, r *http.Request) error {
	return s.changeJob(w, r, s.conf.Service.Requeue)
}

// priorityBody is an [service.PriorityRequest] whose priority may be missing.
type priorityBody struct {
	Priority *int   `json:"priority"`
	ID       string `json:"operation_id"`
	Reason   string `json:"reason"`
}

func (s *Server) prioritizeJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	var body priorityBody
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	if body.Priority == nil {
		return entropy.Errorf(entropy.CodeInvalid, "priority is missing").WithHint(`send {"priority": 10}`)
	}
	op := entropy.Operation{ID: body.ID, Reason: body.Reason}
	if err := cmp.Or(checkOperation(op), s.mayPrioritize(r.Context(), *body.Priority)); err != nil {
		return err
	}
	j, err := s.conf.Service.Prioritize(r.Context(), id, *body.Priority, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shown(r.Context(), j))
}

// bulk applies one operation to many jobs, a page at a time, and reports an outcome for each job.
func (s *Server) bulk(w *response, r *http.Request) error {
	var body entropy.BulkRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := cmp.Or(body.Validate(), checkOperation(body.Operation)); err != nil {
		return err
	}
	for _, state := range body.Filter.States {
		if !slices.Contains(entropy.States, state) {
			return entropy.Errorf(entropy.CodeInvalid, "unknown state %.40q", string(state))
		}
	}
	if err := cmp.Or(s.expandJobIDs(r.Context(), body.IDs), s.expandJobIDs(r.Context(), body.Except), s.expandJobIDs(r.Context(), body.Only),
		s.ownJobs(r.Context(), body.IDs), s.ownBulk(r.Context(), &body)); err != nil {
		return err
	}
	if body.Verb == entropy.VerbPrioritize {
		if err := s.mayPrioritize(r.Context(), body.Priority); err != nil {
			return err
		}
	}
	if len(body.IDs) == 0 {
		if err := ownTenant(r.Context(), &body.Filter.Tenant); err != nil {
			return err
		}
	}
	reply, err := s.conf.Service.Bulk(r.Context(), body)
	for i := range reply.Items {
		reply.Items[i].Job = s.shown(r.Context(), reply.Items[i].Job)
	}
	return w.result(reply, err)
}
