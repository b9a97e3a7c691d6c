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

// quotas counts the waiting jobs of tenants. A job counts from its admission, so that concurrent
// submissions cannot exceed a limit together. It is safe for concurrent use.
type quotas struct {
	mu      sync.Mutex
	waiting map[string]int
	coming  map[entropy.JobID]string // the tenants of jobs that are being submitted
	expects map[string]int           // how many those are, by tenant
}

// waits reports whether a job has not ended and is at no worker.
func waits(j *entropy.Job) bool {
	return j != nil && j.State != "" && !j.State.Terminal() && j.State != entropy.Assigned && j.State != entropy.Running
}

// changed follows a commit.
func (q *quotas) changed(before, j *entropy.Job) {
	had, has := waits(before), waits(j)
	if had == has {
		return
	}
	tenant := j.TenantName()
	q.mu.Lock()
	defer q.mu.Unlock()
	if has {
		q.arrived(j.ID)
		addTo(q.waiting, tenant, 1)
	} else {
		addTo(q.waiting, tenant, -1)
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
	charged, err := s.withinLimits(ctx, n, job)
	if err != nil {
		return nil, err
	}
	queued, err := s.withinQueueLimits(ctx, n, job)
	if err != nil {
		charged()
		return nil, err
	}
	return func() { queued(); charged() }, nil
}

// wouldAdmit returns the error that admit would return for a new job, or an array of n members.
// It charges nothing, and the inputs need not be uploaded.
func (s *System) wouldAdmit(ctx context.Context, n int, spec *entropy.JobSpec) error {
	policy := s.policy.Load()
	if err := cmp.Or(policy.CheckPriority(tenantOf(spec), spec.Priority), s.disk.CheckJob(ctx, spec)); err != nil {
		return err
	}
	s.quotas.mu.Lock()
	defer s.quotas.mu.Unlock()
	return s.quotas.room(tenantOf(spec), n, policy)
}

// withinQueueLimits reserves places in their tenants' queues for new jobs, until done is called.
func (s *System) withinQueueLimits(ctx context.Context, n int, job func(int) (entropy.JobID, *entropy.JobSpec)) (done func(), err error) {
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
// disk space left for them. Unless it fails, call done as for admit.
func (s *System) withinLimits(ctx context.Context, n int, job func(int) (entropy.JobID, *entropy.JobSpec)) (done func(), err error) {
	var charges []func()
	done = func() {
		for _, settle := range charges {
			settle()
		}
	}
	var passed *entropy.JobSpec
	for i := range n {
		id, spec := job(i)
		if passed != nil && passed.Array != nil && spec.Array != nil && passed.Array.Of == spec.Array.Of && passed.Project == spec.Project {
			continue // members share their files, which may be many
		}
		refused := s.policy.Load().CheckPriority(tenantOf(spec), spec.Priority)
		if refused == nil {
			var settle func()
			settle, refused = s.disk.ChargeJob(ctx, id, spec)
			charges = append(charges, settle)
		}
		if refused == nil {
			passed = spec
			continue
		}
		if known, err := s.cfg.Journal.States(ctx, []entropy.JobID{id}); err != nil || len(known) == 0 { // a repeat needs no room
			done()
			return nil, cmp.Or(err, refused)
		}
	}
	return done, nil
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
		if t := policy.Tenants[tenant]; t.MaxQueued > 0 && known[id] == "" {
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
