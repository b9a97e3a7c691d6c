package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

// resolveJob responds with the job that a number, a name or an ID means. All other routes take only IDs, so a change
// never reaches a job by a name whose meaning has changed since the caller looked.
func (s *Server) resolveJob(w *response, r *http.Request) error {
	q, ctx := newQuery(r), withSpawner(r).Context()
	ref := jobs.Ref{Text: q.text("ref"), Unique: q.flag("unique"), Optional: q.flag("optional")}
	if err := q.err(); err != nil {
		return err
	}
	view := callerView{s}
	found, err := jobref.Resolver{Source: view, Self: jobs.SpawnerFrom(ctx).JobID, Now: s.conf.Now}.Resolve(ctx, ref)
	if err == nil && found.Job == nil {
		if found.Job, err = view.Job(ctx, found.ID); ref.Optional && entropy.ErrorCode(err) == entropy.CodeNotFound {
			err = nil
		}
	}
	found.Job = s.shown(ctx, found.Job)
	return w.result(found, err)
}

// resolveJobs responds with the IDs that several references mean, or with the error of the first that is invalid or ambiguous.
func (s *Server) resolveJobs(w *response, r *http.Request) error {
	var body service.ResolveRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkBatch("refs", len(body.Refs)); err != nil {
		return err
	}
	ctx := withSpawner(r).Context()
	resolver := jobref.Resolver{Source: jobref.Remember(callerView{s}), Self: jobs.SpawnerFrom(ctx).JobID, Now: s.conf.Now}
	reply := service.ResolveReply{Found: make([]jobs.Resolved, len(body.Refs))}
	for i, text := range body.Refs {
		found, err := resolver.Resolve(ctx, jobs.Ref{Text: text, Unique: body.Unique, Optional: true})
		if err != nil {
			return err
		}
		reply.Found[i] = jobs.Resolved{ID: found.ID, Note: found.Note}
	}
	return w.result(reply, nil)
}

// callerView is a [jobref.Source] that finds only the jobs that the caller could find through the routes.
type callerView struct{ s *Server }

// Job is like GET /v1/jobs/{id}, but does not redact the job.
func (v callerView) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	full, err := v.s.expandID(ctx, string(id), jobKinds)
	if err == nil {
		err = v.s.ownJob(ctx, entropy.JobID(full))
	}
	if err != nil {
		return nil, err
	}
	return v.s.conf.Service.Job(ctx, entropy.JobID(full))
}

// Jobs is like GET /v1/jobs. A collapsed array includes its retries; other listings have every run.
func (v callerView) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	collapse := f.Collapse
	f.Collapse = false
	return v.s.visibleJobs(jobs.WithOriginal(ctx, !collapse), f, "", collapse)
}

// NamedActor is like GET /v1/actors, but does not redact the job.
func (v callerView) NamedActor(ctx context.Context, tenant string, name jobs.ActorName) (*entropy.Job, error) {
	return v.s.visibleActor(ctx, tenant, name)
}

// Session returns the caller's role and name.
func (callerView) Session(ctx context.Context) (core.SessionInfo, error) {
	p := core.PrincipalFrom(ctx)
	return core.SessionInfo{Role: p.Role, Name: p.Name}, nil
}
