package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// This file confines users to their tenant. The route table decides which routes a user may call; these helpers
// limit the resources that those routes expose. Another tenant's resources are indistinguishable from ones that
// do not exist.

// checkScope rejects a request whose path names a resource that the caller may not access.
func (s *Server) checkScope(w *response, r *http.Request, rt route) (err error) {
	if core.PrincipalFrom(r.Context()).Within() == "" {
		return nil
	}
	switch {
	case rt.scope&ownJob != 0 && callingJob(r.Context()) != nil:
		return s.inReach(r.Context(), entropy.JobID(r.PathValue("id")), rt.scope)
	case rt.scope&ownJob != 0:
		w.job, err = s.jobOfTenant(r.Context(), entropy.JobID(r.PathValue("id")))
		return err
	case rt.scope&ownSchedule != 0:
		return s.ownSchedule(r.Context(), r.PathValue("name"))
	case rt.scope&ownAction != 0:
		return s.mayFollow(r.Context(), entropy.ActionID(r.PathValue("id")))
	}
	return nil
}

// ownJob returns an error if the caller is confined to a tenant and the job or array belongs to another.
func (s *Server) ownJob(ctx context.Context, id entropy.JobID) error {
	within := core.PrincipalFrom(ctx).Within()
	if within == "" {
		return nil
	}
	if callingJob(ctx) != nil {
		return s.inReach(ctx, id, itself|descendants)
	}
	_, err := s.jobOfTenant(ctx, id)
	return err
}

// jobOfTenant returns a job or array, unless the caller is confined to another tenant.
func (s *Server) jobOfTenant(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	within := core.PrincipalFrom(ctx).Within()
	j, err := s.conf.Service.Job(ctx, id) // never cached: another tenant may take the ID of a pruned job
	if within != "" && (entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && j.TenantName() != within) {
		return nil, rights.NotFound(within, "job", string(id))
	}
	return j, err
}

func (s *Server) ownJobs(ctx context.Context, ids []entropy.JobID) error {
	for _, id := range ids {
		if err := s.ownJob(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// ownSchedule is like ownJob for a schedule.
func (s *Server) ownSchedule(ctx context.Context, name string) error {
	within := core.PrincipalFrom(ctx).Within()
	if within == "" {
		return nil
	}
	x, err := s.conf.Service.Schedule(ctx, name, 0)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && !ofTenant(&x.ScheduleSpec, within) {
		return rights.NotFound(within, "schedule", name)
	}
	return err
}

// ofTenant reports whether a schedule starts jobs of a tenant.
func ofTenant(x *entropy.ScheduleSpec, tenant string) bool {
	return len(x.Action) == 0 && x.Tenant() == tenant
}

// ownTenant defaults *tenant to the caller's tenant, and rejects a tenant that the caller may not access.
func ownTenant(ctx context.Context, tenant *string) error {
	who := core.PrincipalFrom(ctx)
	*tenant = cmp.Or(*tenant, who.Within())
	return rights.CheckTenant(who, *tenant)
}

// readEvents returns a page of events, filtered and redacted for the caller.
func (s *Server) readEvents(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error) {
	page, err := s.conf.Service.Events(ctx, f)
	who, reader := core.PrincipalFrom(ctx), s.reader(ctx)
	if err != nil || redact.SeesAll(who) {
		return page, err
	}
	from := make(map[string]uint64) // first version of each entity that the caller may see
	shown := make([]entropy.Event, 0, len(page.Events))
	for _, e := range page.Events {
		if who.Within() != "" {
			if _, known := from[e.EntityID]; !known {
				from[e.EntityID] = s.firstVisibleVersion(ctx, e.EntityID)
			}
		}
		if e.Version < from[e.EntityID] {
			continue
		}
		if e, ok := reader.Event(e); ok {
			shown = append(shown, e)
		}
	}
	page.Events = shown
	return page, nil
}

// firstVisibleVersion returns the first version of an entity that the caller may see. For a schedule, that is the
// version at its creation. Older versions belong to a deleted schedule with the same name.
func (s *Server) firstVisibleVersion(ctx context.Context, entity string) uint64 {
	if s.ownEntity(ctx, entity) != nil {
		return math.MaxUint64
	}
	if kind, name := entropy.SplitEntity(entity); kind == schedules.KindSchedule {
		x, err := s.scheduleOf(ctx, name)
		if err != nil {
			return math.MaxUint64
		}
		return x.Born
	}
	return 0
}

// ownEntity returns an error if an entity is outside the tenant that the caller is confined to.
func (s *Server) ownEntity(ctx context.Context, entity string) error {
	if kind, _ := entropy.SplitEntity(entity); callingJob(ctx) != nil && kind != entropy.KindJob && kind != jobs.KindArray {
		return refused(core.PrincipalFrom(ctx), "read the events of this entity")
	}
	switch kind, id := entropy.SplitEntity(entity); kind {
	case entropy.KindJob, jobs.KindArray:
		return s.ownJob(ctx, entropy.JobID(id))
	case schedules.KindSchedule:
		return s.ownSchedule(ctx, id)
	case jobs.KindActorKind:
		tenant, _, _ := strings.Cut(id, "/")
		if who := core.PrincipalFrom(ctx); tenant == who.Within() {
			return nil
		}
	case actions.KindAction:
		return s.mayFollow(ctx, entropy.ActionID(id))
	case auth.KindSecret:
		if ownSecret(core.PrincipalFrom(ctx), entity) {
			return nil
		}
	}
	return refused(core.PrincipalFrom(ctx), "read the events of this entity")
}

// ownHistory filters h down to the jobs of the caller's tenant.
func ownHistory(ctx context.Context, h jobs.History) jobs.History {
	within := core.PrincipalFrom(ctx).Within()
	if within == "" {
		return h
	}
	h.Workers = slices.Clone(h.Workers)
	for i := range h.Workers {
		w := &h.Workers[i]
		w.Stints = slices.DeleteFunc(slices.Clone(w.Stints), func(x jobs.Stint) bool { return x.Tenant != within })
	}
	return h
}

// ownActions returns a page of actions. A caller confined to a tenant sees only the actions that it requested, so
// a page may be short even though more follow.
func (s *Server) ownActions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	who := core.PrincipalFrom(ctx)
	for {
		page, err := s.conf.Service.Actions(ctx, f)
		if err != nil || who.Within() == "" {
			return page, err
		}
		page.Actions = slices.DeleteFunc(slices.Clone(page.Actions), func(a *actions.Action) bool { return !rights.Requested(who, a) })
		if len(page.Actions) > 0 || page.Next == "" {
			return page, nil
		}
		f.Cursor = page.Next
	}
}
