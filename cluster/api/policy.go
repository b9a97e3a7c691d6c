package api

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

func (s *Server) getPolicy(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	return w.result(s.conf.Service.Policy(r.Context()))
}

func (s *Server) setPolicy(w *response, r *http.Request) error {
	var change entropy.PolicyChange
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &change)); err != nil {
		return err
	}
	return w.result(s.conf.Service.SetPolicy(r.Context(), change.Policy, change.Operation))
}

// listTenants lists the tenants. A user who is confined to a tenant sees only that one.
func (s *Server) listTenants(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	list := []service.TenantInfo{}
	if s.conf.Tenants != nil {
		all, err := s.conf.Tenants(r.Context())
		if err != nil {
			return err
		}
		list = all
	}
	if within := core.PrincipalFrom(r.Context()).Within(); within != "" {
		list = slices.DeleteFunc(list, func(t service.TenantInfo) bool { return t.Name != within })
	}
	return answer(w, http.StatusOK, service.TenantList{Tenants: list})
}

func (s *Server) explainJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	return w.result(s.conf.Service.Explain(r.Context(), id))
}
