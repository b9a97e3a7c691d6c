package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/rights"
)

type callingJobKey struct{}

// callingJob returns the job whose token authenticated the request, or nil if the caller is not a job.
func callingJob(ctx context.Context) *entropy.Job {
	j, _ := ctx.Value(callingJobKey{}).(*entropy.Job)
	return j
}

// withCaller adds the caller's identity to ctx. It rejects a job token if the attempt does not hold the job's
// lease, or if the job's owner has lost access.
func (s *Server) withCaller(ctx context.Context, p core.Principal) (context.Context, error) {
	if p.Role != core.RoleJob {
		return core.WithPrincipal(ctx, p), nil
	}
	// The control plane has a caller's own job in memory.
	j, err := s.conf.Service.Job(core.WithPrincipal(ctx, p), entropy.JobID(p.Name))
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // the job was pruned
		j, err = &entropy.Job{ID: entropy.JobID(p.Name)}, nil
	}
	if err != nil {
		return ctx, err
	}
	submitted := j
	if j.Spec.Array != nil {
		if owner, _ := s.conf.Auth.User(j.Principal); !owner.Since.IsZero() { // the array may belong to an earlier user of the same name
			if submitted, err = rights.Submitted(ctx, s.conf.Service, j); err != nil {
				return ctx, err
			}
		}
	}
	if ctx, err = s.conf.Auth.AdmitJob(ctx, submitted); err != nil {
		return ctx, err
	}
	p.Tenant = j.TenantName()
	return context.WithValue(core.WithPrincipal(ctx, p), callingJobKey{}, j), j.CheckAttempt(entropy.AssignmentID(p.Token))
}

// inReach checks a request that a job makes with its own token. It returns a not-found error unless the job with the
// given ID is related to the caller in a way that the "may" argument allows.
func (s *Server) inReach(ctx context.Context, id entropy.JobID, may scope) error {
	caller := callingJob(ctx)
	if id == caller.ID && may&itself != 0 {
		return nil
	}
	j, err := s.conf.Service.Job(ctx, id)
	if err == nil {
		if self := s.actingFor(ctx, caller, j); may&itself != 0 && j.ID == self.ID || may&descendants != 0 && j.DescendsFrom(self) {
			return nil
		}
	}
	if err == nil && may&relatives != 0 && s.isPeer(ctx, caller, j) {
		return nil
	}
	if err == nil && may&relatives != 0 && j.Root() == caller.Root() {
		var root *entropy.Job // the root is never pruned while the caller runs
		if root, err = s.conf.Service.Job(ctx, caller.Root()); err == nil && (j.ID == root.ID || j.DescendsFrom(root)) {
			return nil
		}
	}
	if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
		return err
	}
	what := "is not a descendant of"
	if may&relatives != 0 {
		what = "is not an actor with the owner and tenant of"
	} else if may&byJobToken == itself {
		what = "is not"
	}
	return entropy.Errorf(entropy.CodeNotFound, "job %.64s %s job %s, whose token makes this request", id, what, caller.ID)
}

// actingFor returns the job whose rights the caller has over j. A runner has those of the actor of its kind that is j's root.
func (s *Server) actingFor(ctx context.Context, caller, j *entropy.Job) *entropy.Job {
	kind := caller.RunnerOf()
	if kind == "" || !actorid.Reserved(j.Root()) {
		return caller
	}
	root, err := s.conf.Service.Job(ctx, j.Root())
	if err != nil || root.Spec.Named == nil || root.Spec.Named.Kind != kind || root.TenantName() != caller.TenantName() || root.Principal != caller.Principal {
		return caller
	}
	return root
}

// isPeer reports whether j is an actor with the caller's owner and tenant.
func (s *Server) isPeer(ctx context.Context, caller, j *entropy.Job) bool {
	if !j.Spec.Actor || j.TenantName() != caller.TenantName() || j.Principal != caller.Principal {
		return false
	}
	owner, _ := s.conf.Auth.User(caller.Principal)
	own, _ := rights.Owns(ctx, s.conf.Service, owner, j) // j may belong to an earlier user of the same name
	return own || owner.Role != core.RolePerson
}

// ownTree expands short IDs in f.Parent and f.Ancestor. If the caller is a job, it also restricts f to that job's descendants.
func (s *Server) ownTree(ctx context.Context, f *entropy.JobFilter) error {
	ids := []entropy.JobID{f.Parent, f.Ancestor}
	if err := s.expandJobIDs(ctx, ids); err != nil {
		return err
	}
	f.Parent, f.Ancestor = ids[0], ids[1]
	caller := callingJob(ctx)
	switch {
	case caller == nil:
		return s.notArrays(ctx, ids)
	case f.Ancestor == "" && f.Parent != "" && caller.RunnerOf() != "":
		f.Ancestor = f.Parent
	case f.Ancestor == "":
		f.Ancestor = caller.ID
	}
	return cmp.Or(s.inReach(ctx, f.Ancestor, itself|descendants), s.notArrays(ctx, ids))
}

// notArrays rejects an array as a parent or an ancestor. Children belong to the array's members, so the filter
// would silently match nothing.
func (s *Server) notArrays(ctx context.Context, ids []entropy.JobID) error {
	caller, tenant := callingJob(ctx), core.PrincipalFrom(ctx).Within()
	for _, id := range ids {
		if id == "" {
			continue
		}
		j, err := s.conf.Service.Job(ctx, id)
		if err == nil && j.Array != nil && (tenant == "" || tenant == j.TenantName()) && (caller == nil || j.DescendsFrom(caller)) {
			return entropy.Errorf(entropy.CodeInvalid, "%s is an array, and each of its members has its own tree; specify one member", id)
		}
	}
	return nil
}

// onlyDescendants removes the jobs that a job token must not see, regardless of the filter that selected them.
func (s *Server) onlyDescendants(ctx context.Context, jobs []*entropy.Job) []*entropy.Job {
	caller := callingJob(ctx)
	if caller == nil {
		return jobs
	}
	return slices.DeleteFunc(slices.Clone(jobs), func(j *entropy.Job) bool { return !j.DescendsFrom(s.actingFor(ctx, caller, j)) })
}

// ownBulk confines a bulk request made with a job token to the descendants of that job. It rejects retries, because
// they would create jobs outside the job's tree.
func (s *Server) ownBulk(ctx context.Context, r *entropy.BulkRequest) error {
	caller := callingJob(ctx)
	switch {
	case caller != nil && r.Verb == entropy.VerbRetry:
		return refused(core.PrincipalFrom(ctx), "retry jobs")
	case caller != nil && slices.Contains(r.IDs, caller.ID):
		return s.inReach(ctx, caller.ID, descendants)
	case caller != nil && slices.ContainsFunc(r.IDs, actorid.Reserved):
		return s.inReach(ctx, r.IDs[slices.IndexFunc(r.IDs, actorid.Reserved)], descendants)
	case len(r.IDs) > 0:
		return nil
	}
	return s.ownTree(ctx, &r.Filter)
}

// withSpawner reads the [jobs.HeaderParent] header, which names the job and attempt that are submitting child jobs,
// and adds them to the request's context. The service verifies them.
func withSpawner(r *http.Request) *http.Request {
	job, assignment, ok := strings.Cut(r.Header.Get(jobs.HeaderParent), "/")
	if !ok || core.ValidateID("job", job) != nil {
		return r
	}
	return r.WithContext(jobs.WithSpawner(r.Context(), jobs.Spawner{JobID: entropy.JobID(job), AssignmentID: entropy.AssignmentID(assignment)}))
}
