package actors

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
)

// quotas knows what tenants have that a submission is compared with: how many of their jobs
// wait, and the bytes that their jobs have left. What is being submitted counts until it is
// recorded, so that calls at one time do not exceed a limit together. It is safe for
// concurrent use.
type quotas struct {
	mu      sync.Mutex
	waiting map[string]int
	coming  map[entropy.JobID]string // the tenants of jobs that are being submitted
	expects map[string]int           // how many those are, by tenant
	stored  map[string]int64         // bytes, of tenants whose are counted
}

// waits reports whether a job has not ended and is at no worker.
func waits(j *entropy.Job) bool {
	return j != nil && j.State != "" && !j.State.Terminal() && j.State != entropy.Assigned && j.State != entropy.Running
}

// changed follows a commit.
func (q *quotas) changed(before, j *entropy.Job, size func(*entropy.Job) int64) {
	had, has := waits(before), waits(j)
	mail := j.Mail().Stored
	if before != nil {
		mail -= before.Mail().Stored
	}
	if had == has && !j.State.Terminal() && mail == 0 {
		return
	}
	tenant := j.TenantName()
	q.mu.Lock()
	defer q.mu.Unlock()
	if has {
		q.arrived(j.ID)
	}
	if had != has {
		n := 1
		if had {
			n = -1
		}
		addTo(q.waiting, tenant, n)
	}
	if _, counted := q.stored[tenant]; !counted {
		return
	}
	q.stored[tenant] += mail // mail counts at once, because a running job can get any amount
	if j.State.Terminal() && (before == nil || !before.State.Terminal()) {
		q.stored[tenant] += size(j)
	}
}

// arrived takes a job from those that are coming: from then on it is among those that wait.
// The caller holds the lock.
func (q *quotas) arrived(id entropy.JobID) {
	tenant, coming := q.coming[id]
	if !coming {
		return
	}
	delete(q.coming, id)
	addTo(q.expects, tenant, -1)
}

// take lets more jobs of some tenants come, or none.
func (q *quotas) take(more map[string][]entropy.JobID, policy *entropy.Policy) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, tenant := range slices.Sorted(maps.Keys(more)) {
		if err := q.room(tenant, len(more[tenant]), policy); err != nil {
			return err
		}
	}
	for tenant, ids := range more {
		for _, id := range ids {
			if _, twice := q.coming[id]; !twice {
				q.coming[id] = tenant
				q.expects[tenant]++
			}
		}
	}
	return nil
}

// room refuses n more jobs that a tenant may not have. The caller holds the lock.
func (q *quotas) room(tenant string, n int, policy *entropy.Policy) error {
	t, has := policy.Tenants[tenant], q.waiting[tenant]+q.expects[tenant]
	if t.MaxQueued > 0 && has+n > t.MaxQueued {
		return entropy.Errorf(entropy.CodeForbidden, "quota exceeded: tenant %s has %d queued jobs and a limit of %d; cannot add %d more",
			tenant, has, t.MaxQueued, n).
			WithHint("wait until some jobs start, cancel some, or ask an operator to raise the limit: entropy tenant set %s --max-queued %d", tenant, has+n)
	}
	return q.storageLeft(tenant, policy)
}

// storageLeft returns an error if a tenant has used up its storage. The caller holds the lock.
func (q *quotas) storageLeft(tenant string, policy *entropy.Policy) error {
	t := policy.Tenants[tenant]
	if stored := entropy.Amount(q.stored[tenant]) * entropy.Unit; t.MaxStorage > 0 && stored >= t.MaxStorage {
		return entropy.Errorf(entropy.CodeForbidden, "quota exceeded: the artifacts and logs of tenant %s use %s bytes, and the limit is %s",
			tenant, stored, t.MaxStorage).
			WithHint("ask an operator to raise the limit: entropy tenant set %s --max-storage %s", tenant, 2*stored)
	}
	return nil
}

// expect is take for members of arrays that are made later, by their number. Call done when
// the arrays are recorded, or are not coming.
func (q *quotas) expect(more map[string]int, policy *entropy.Policy) (done func(), err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, tenant := range slices.Sorted(maps.Keys(more)) {
		if err := q.room(tenant, more[tenant], policy); err != nil {
			return nil, err
		}
	}
	for tenant, n := range more {
		addTo(q.expects, tenant, n)
	}
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		for tenant, n := range more {
			addTo(q.expects, tenant, -n)
		}
	}, nil
}

// arrayChanged follows a commit: the unmade members of an array wait, too.
func (q *quotas) arrayChanged(before, a *entropy.Array) {
	q.mu.Lock()
	defer q.mu.Unlock()
	addTo(q.waiting, tenantOf(&a.Spec), a.Unmade()-before.Unmade())
}

// addTo changes a tenant's count, and forgets a count of 0.
func addTo(counts map[string]int, tenant string, n int) {
	if counts[tenant] += n; counts[tenant] == 0 {
		delete(counts, tenant)
	}
}

func tenantOf(spec *entropy.JobSpec) string { return cmp.Or(spec.Tenant, entropy.DefaultTenant) }

// describe adds what is known here to what tenants have.
func (q *quotas) describe(uses map[string]entropy.TenantUse) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for tenant, n := range q.waiting {
		u := uses[tenant]
		u.Queued = n
		uses[tenant] = u
	}
	for tenant, n := range q.stored {
		u, bytes := uses[tenant], entropy.Amount(n)*entropy.Unit
		u.Storage = &bytes
		uses[tenant] = u
	}
}

// settle says that what was let come is recorded, or is not coming.
func (q *quotas) settle(more map[string][]entropy.JobID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, ids := range more {
		for _, id := range ids {
			q.arrived(id)
		}
	}
}

// admit refuses new jobs that their tenants may not have. Done is to be called when they are
// recorded, or are not coming.
func (s *System) admit(ctx context.Context, n int, job func(int) (entropy.JobID, *entropy.JobSpec)) (done func(), err error) {
	if err := s.withinLimits(ctx, n, job); err != nil {
		return nil, err
	}
	more := s.limited(n, job, nil)
	if len(more) == 0 {
		return func() {}, nil
	}
	if err = s.quotas.take(more, s.policy.Load()); err != nil {
		ids := make([]entropy.JobID, n)
		for i := range ids {
			ids[i], _ = job(i)
		}
		known, serr := s.cfg.Journal.States(ctx, ids) // a repeat needs no room
		if serr != nil || len(known) == 0 {
			return nil, cmp.Or(serr, err)
		}
		more = s.limited(n, job, known)
		if err = s.quotas.take(more, s.policy.Load()); err != nil {
			return nil, err
		}
	}
	return func() { s.quotas.settle(more) }, nil
}

// withinLimits refuses new jobs whose priority is above their tenant's limit, or whose tenant has no
// disk space left for them.
func (s *System) withinLimits(ctx context.Context, n int, job func(int) (entropy.JobID, *entropy.JobSpec)) error {
	var passed *entropy.JobSpec
	for i := range n {
		id, spec := job(i)
		if passed != nil && passed.Array != nil && spec.Array != nil && passed.Array.Of == spec.Array.Of && passed.Project == spec.Project {
			continue // members share their files, which may be many
		}
		refused := s.specWithinLimits(ctx, spec, true)
		if refused == nil {
			passed = spec
			continue
		}
		if known, err := s.cfg.Journal.States(ctx, []entropy.JobID{id}); err != nil || len(known) == 0 { // a repeat needs no room
			return cmp.Or(err, refused)
		}
	}
	return nil
}

// specWithinLimits checks a job, or the job of a schedule, which needs no space but for its inputs.
func (s *System) specWithinLimits(ctx context.Context, spec *entropy.JobSpec, runs bool) error {
	if err := s.policy.Load().CheckPriority(tenantOf(spec), spec.Priority); err != nil {
		return err
	}
	return s.disk.ChargeInputs(ctx, spec, runs)
}

// limited returns those jobs, by tenant, whose tenants have a limit that a submission is compared with.
func (s *System) limited(n int, job func(int) (entropy.JobID, *entropy.JobSpec), known map[entropy.JobID]entropy.State) map[string][]entropy.JobID {
	policy := s.policy.Load()
	var more map[string][]entropy.JobID
	for i := range n {
		id, spec := job(i)
		tenant := tenantOf(spec)
		if t := policy.Tenants[tenant]; (t.MaxQueued > 0 || t.MaxStorage > 0) && known[id] == "" {
			if more == nil {
				more = make(map[string][]entropy.JobID)
			}
			more[tenant] = append(more[tenant], id)
		}
	}
	return more
}

// loadGPUTime tells the plan for how long jobs have held GPUs in this week. Live leases it
// knows.
func (s *System) loadGPUTime(ctx context.Context, spent map[string]time.Duration) error {
	week := entropy.WeekOf(s.clock.Now())
	return s.cfg.Journal.EachPast(ctx, week, true, func(j *entropy.Job) error {
		for i := range j.Attempts {
			if j.Lease != nil && j.Lease.AssignmentID == j.Attempts[i].AssignmentID {
				continue
			}
			for _, a := range j.Attempts[i].PerHost() {
				gpus, from := a.Resources[entropy.ResourceGPU], a.AssignedAt
				if gpus == 0 || a.EndedAt == nil || !a.EndedAt.After(week) {
					continue
				}
				if from.Before(week) {
					from = week
				}
				spent[j.TenantName()] += time.Duration(float64(a.EndedAt.Sub(from)) * float64(gpus) / float64(entropy.Unit))
			}
		}
		return nil
	})
}

// Tenants returns the tenants that have a limit, or anything at the moment, by name.
func (s *System) Tenants(ctx context.Context) ([]entropy.TenantInfo, error) {
	v, err := s.scheduler.Ask(ctx, scheduler.Uses{}).Await(ctx)
	if err != nil {
		return nil, err
	}
	uses, policy := v.(map[string]entropy.TenantUse), s.policy.Load()
	s.quotas.describe(uses)
	if err := s.disk.Describe(ctx, uses); err != nil {
		return nil, err
	}
	maps.DeleteFunc(uses, func(_ string, u entropy.TenantUse) bool { return u == entropy.TenantUse{} })
	names := slices.AppendSeq(slices.Collect(maps.Keys(uses)), maps.Keys(policy.Tenants))
	slices.Sort(names)
	list := make([]entropy.TenantInfo, 0, len(names))
	for _, name := range slices.Compact(names) {
		list = append(list, entropy.TenantInfo{Name: name, TenantPolicy: policy.Tenants[name], Use: uses[name]})
	}
	return list, nil
}

// mailFits refuses a message to a job whose tenant has used up its storage.
func (s *System) mailFits(ctx context.Context, to entropy.JobID) error {
	policy := s.policy.Load()
	s.quotas.mu.Lock()
	limited := len(s.quotas.stored) > 0
	s.quotas.mu.Unlock()
	if !limited {
		return nil
	}
	j, err := s.jobs.FindJob(ctx, to)
	if err != nil {
		return err
	}
	s.quotas.mu.Lock()
	defer s.quotas.mu.Unlock()
	return s.quotas.storageLeft(j.TenantName(), policy)
}
