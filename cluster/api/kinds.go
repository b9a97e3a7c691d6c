package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// kindRoutes manage the kinds of named actors.
func (s *Server) kindRoutes() []route {
	return []route{
		{"GET", "/v1/kinds", person, 0, quick, s.listKinds},
		{"PUT", "/v1/kinds/{name}", user, byHandler, waiting, s.defineKind},
		{"DELETE", "/v1/kinds/{name}", user, byHandler, quick, s.deleteKind},
		{"GET", "/v1/actors", person, unnamed, quick, s.getNamedActor},
	}
}

func (s *Server) listKinds(w *response, r *http.Request) error {
	q, who := newQuery(r), core.PrincipalFrom(r.Context())
	tenant := q.text("tenant")
	if err := q.err(); err != nil {
		return err
	}
	list, err := s.conf.Service.Kinds(r.Context(), tenant)
	for i := range list {
		if k := &list[i]; !redact.SeesAll(who) && !rights.Is(who, k.Owner, k.OwnedSince) {
			k.Spec.Env = hide(k.Spec.Env)
			hideProject(&k.Spec)
		}
	}
	return w.result(map[string]any{"kinds": list}, err)
}

func (s *Server) defineKind(w *response, r *http.Request) error {
	var spec entropy.JobSpec
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &spec)); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.DefineKind(r.Context(), r.PathValue("name"), spec))
}

func (s *Server) deleteKind(w *response, r *http.Request) error {
	q := newQuery(r)
	tenant := q.text("tenant")
	if err := q.err(); err != nil {
		return err
	}
	return noContent(w, s.conf.Service.DeleteKind(r.Context(), tenant, r.PathValue("name")))
}

func (s *Server) getNamedActor(w *response, r *http.Request) error {
	q, ctx := newQuery(r), r.Context()
	tenant, name := q.text("tenant"), jobs.ActorName{Kind: q.text("kind"), Name: q.text("name")}
	if err := q.err(); err != nil {
		return err
	}
	j, err := s.visibleActor(ctx, tenant, name)
	if err != nil {
		return err
	}
	return w.result(s.shown(ctx, j), nil)
}

// visibleActor returns the newest job of a named actor. A job's token finds only the actors of a runner's kind.
func (s *Server) visibleActor(ctx context.Context, tenant string, name jobs.ActorName) (*entropy.Job, error) {
	j, err := s.conf.Service.NamedActor(ctx, tenant, name)
	if caller := callingJob(ctx); caller != nil && (caller.RunnerOf() != name.Kind || err == nil && s.actingFor(ctx, caller, j) == caller) {
		return nil, entropy.Errorf(entropy.CodeNotFound, "actor %.330q is not served by job %s, whose token makes this request", name, caller.ID)
	}
	return j, err
}
