package disk

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/actorrows"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// changesAtOnce is how many changes are applied while a tenant's writes wait.
	changesAtOnce = 256
	// followInterval is how often the rows of the tenants with a limit are brought up to date.
	followInterval = 2 * time.Second
	// trackRetryInterval is the delay after a failure to start a tenant's rows, which is a large write.
	trackRetryInterval = time.Minute
	// A tenant without limits is no longer tracked once it has more than maxBacklog changes, and its rows have been
	// unused for untrackGrace.
	maxBacklog   = 10_000
	untrackGrace = time.Minute
)

// Follow keeps the rows of the tenants with a limit up to date until ctx ends, so that their writes find no backlog.
// It also removes the output of actors' dropped attempts.
func (s Manager) Follow(ctx context.Context) {
	defer s.dropped.removeOutput(s.cfg.Store)
	for s.table != nil && retry.Sleep(ctx, followInterval) == nil {
		s.dropped.removeOutput(s.cfg.Store)
		for tenant := range s.cfg.Policy().Tenants {
			if !s.limits(tenant).none() {
				s.refresh(ctx, tenant)
			}
		}
		tracked, _ := s.table.Tracked(ctx) // the next round tries again
		for _, tenant := range tracked {
			s.untrackIdle(ctx, tenant)
		}
	}
}

// untrackIdle stops tracking a tenant whose changes accumulate because nothing needs its rows.
func (s *Service) untrackIdle(ctx context.Context, tenant string) {
	if !s.limits(tenant).none() {
		return
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if s.cfg.Now().Sub(a.usedAt) < untrackGrace {
		return
	}
	if n, err := s.table.Backlog(ctx, tenant); err == nil && n > maxBacklog {
		a.rows, a.count = nil, nil
		_ = s.table.Untrack(ctx, tenant) // the next round tries again
	}
}

// Invalidate updates all tenants' usage. Call it when jobs or files have been removed.
func (s Manager) Invalidate() { s.removed(context.Background(), "") }

// removed updates the usage of a tenant, or of all if it is "". It releases the removed jobs' trees at once, while
// their manifests still exist.
func (s *Service) removed(ctx context.Context, tenant string) {
	defer s.accounts.expire(tenant)
	if s.table == nil {
		return
	}
	tracked, _ := s.table.Tracked(ctx) // after an error, the next write applies the changes
	for _, name := range tracked {
		if tenant == "" || name == tenant {
			s.refresh(ctx, name)
		}
	}
}

// refresh applies a tenant's recorded changes. It leaves errors to the next call that needs the rows.
func (s *Service) refresh(ctx context.Context, tenant string) {
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if s.cfg.Now().Before(a.trackAfter) {
		return
	}
	if s.track(ctx, tenant, a, false) != nil {
		a.trackAfter = s.cfg.Now().Add(trackRetryInterval)
	} else if _, err := s.catchUp(ctx, tenant, a, true); err != nil || a.partial {
		a.count = nil
	}
}

// track connects an account to its saved rows. It starts them if there are none, or if rebuild is true.
func (s *Service) track(ctx context.Context, tenant string, a *account, rebuild bool) error {
	if a.rows != nil && a.rows.table != nil && !rebuild {
		return nil
	}
	tracked, err := s.table.Tracked(ctx)
	if err == nil && (rebuild || !slices.Contains(tracked, tenant)) {
		err = s.table.Track(ctx, tenant)
	}
	if err == nil {
		a.rows, a.count, a.trackAfter = newRows(tenant, s.table), nil, time.Time{}
	}
	return err
}

// catchUp brings a.rows up to date, and reports whether it applied all changes. If all is false, it applies only one
// batch. The caller holds the account's lock, which catchUp releases between batches.
func (s *Service) catchUp(ctx context.Context, tenant string, a *account, all bool) (complete bool, err error) {
	for rebuild := false; ctx.Err() == nil; {
		if s.table == nil || s.track(ctx, tenant, a, rebuild) != nil {
			return true, s.weighAll(context.WithoutCancel(ctx), tenant, a) // the next caller needs the result too
		}
		complete, err = s.applyChanges(context.WithoutCancel(ctx), a)
		a.usedAt = s.cfg.Now()
		if rebuild = errors.Is(err, errInconsistent); rebuild {
			continue
		}
		if err != nil || complete || !all {
			return complete, err
		}
		a.Unlock()
		a.Lock() //nolint:gocritic // waiting writes go first
	}
	return false, ctx.Err()
}

func (s *Service) applyChanges(ctx context.Context, a *account) (complete bool, err error) {
	changes, err := s.table.Changes(ctx, a.rows.tenant, a.rows.applied, changesAtOnce)
	a.rows.fail(err)
	weighed := map[string]bool{}
	for _, c := range changes {
		if !weighed[c.Entity] {
			s.weigh(ctx, a, c.Entity)
		}
		weighed[c.Entity], a.rows.applied = true, c.ID
	}
	if err = a.rows.check(); err == nil && len(changes)+len(a.rows.unsaved) > 0 {
		a.rows.save(ctx)
	}
	return len(changes) < changesAtOnce, err
}

// weighAll builds a tenant's rows in memory. It serves a journal that has no storage table, or no space to start one.
func (s *Service) weighAll(ctx context.Context, tenant string, a *account) error {
	a.rows, a.count = newRows(tenant, nil), nil
	s.weighJobs(ctx, a, nil)
	for action, err := range pages.Actions(ctx, s.cfg.Actions, entropy.ActionFilter{Tenant: tenant}) {
		if a.rows.fail(err); err == nil {
			s.weigh(ctx, a, core.Entity(actions.KindAction, string(action.ID)))
		}
	}
	return a.rows.check()
}

// weighJobs weighs the tenant's jobs in the given states, or all of them.
func (s *Service) weighJobs(ctx context.Context, a *account, states []entropy.State) {
	for j, err := range pages.Jobs(ctx, s.cfg.Jobs.Journal.Jobs, entropy.JobFilter{Tenant: a.rows.tenant, States: states, OmitEnv: true}) {
		if a.rows.fail(err); err == nil {
			s.weigh(ctx, a, jobKey(j.ID))
		}
	}
}

func jobKey(id entropy.JobID) string { return core.Entity(entropy.KindJob, string(id)) }

// weigh updates the rows for the current state of a job or an action. It may have been pruned, and another tenant may
// have reused its ID.
func (s *Service) weigh(ctx context.Context, a *account, entity string) {
	u := update{rows: a.rows, s: s, lists: map[string][]string{}}
	entity, compacted := strings.CutPrefix(entity, actorrows.Compacted)
	var f footprint
	var err error
	if kind, id := entropy.SplitEntity(entity); kind == actions.KindAction {
		var d core.Document
		if d, err = s.cfg.Jobs.Journal.Document(ctx, entity); err == nil && d.(*actions.Action).Tenant == u.tenant {
			f = actionFootprint(d.(*actions.Action))
		}
	} else {
		delete(a.unmeasured, entropy.JobID(id))
		var j *entropy.Job
		if j, err = s.cfg.Jobs.Journal.Job(ctx, entropy.JobID(id)); err == nil && j.TenantName() == u.tenant {
			f = u.jobFootprint(j)
			f.History = u.historyOf(ctx, j, compacted)
			a.dropStaged(j)
		} else if err == nil || entropy.ErrorCode(err) == entropy.CodeNotFound {
			u.put(checkpointsKey+id, nil, 0)
			delete(a.staged, entropy.JobID(id))
		}
	}
	if entropy.ErrorCode(err) != entropy.CodeNotFound {
		u.fail(err)
	}
	if old := u.replace(entity, f); a.count != nil {
		a.count.Unpruned += f.History.Old - old.History.Old
	}
}

// dropStaged forgets the staged artifacts of a job's assignments that no longer upload.
func (a *account) dropStaged(j *entropy.Job) {
	last := j.LastAttempt()
	maps.DeleteFunc(a.staged[j.ID], func(f stagedFile, _ int64) bool {
		return !j.AwaitsFiles(f.attempt) && (last == nil || j.State.Terminal() || !slices.Contains(last.Assignments(), f.attempt))
	})
	if len(a.staged[j.ID]) == 0 {
		delete(a.staged, j.ID)
	}
}
