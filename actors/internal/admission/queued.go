package admission

import (
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Queued counts the waiting jobs of tenants. A job counts from its admission, so that concurrent
// submissions cannot exceed a limit together. It is safe for concurrent use.
type Queued struct {
	mu      sync.Mutex
	waiting map[string]int // by tenant
	claims  map[claim]bool // quota reserved for jobs that are admitted but not in the journal yet
	claimed map[string]int // number of jobs in those claims, by tenant
}

// claim reserves queue quota for a job, or for the members that an array creates later.
type claim struct {
	id     entropy.JobID
	tenant string
	jobs   int
}

// Load sets the initial counts. It takes ownership of the map.
func (q *Queued) Load(waiting map[string]int) {
	q.waiting, q.claims, q.claimed = waiting, make(map[claim]bool), make(map[string]int)
}

// Waits reports whether a job is unfinished and not on a worker. It returns false for nil and for a sleeping named actor.
func Waits(j *entropy.Job) bool {
	return j != nil && j.State != "" && !j.State.Terminal() && j.State != entropy.Assigned && j.State != entropy.Running &&
		(j.Spec.Named == nil || j.State != entropy.Scheduled)
}

// JobChanged updates the counts after a job's change is committed.
func (q *Queued) JobChanged(before, j *entropy.Job) {
	switch had, has := Waits(before), Waits(j); {
	case has && !had:
		q.record(claim{j.ID, j.TenantName(), 1})
	case had && !has:
		q.record(claim{j.ID, j.TenantName(), -1})
	}
}

// ArrayChanged updates the counts after an array's change is committed. Uncreated members count as waiting.
func (q *Queued) ArrayChanged(before, a *jobs.Array) {
	q.record(claim{a.ID, rights.Tenant(&a.Spec), a.Unmade() - before.Unmade()})
}

// Counts returns the waiting jobs by tenant.
func (q *Queued) Counts() map[string]int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.waiting)
}

func (q *Queued) record(c claim) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.drop(c)
	addTo(q.waiting, c.tenant, c.jobs)
}

// take grants all claims or none.
func (q *Queued) take(claims []claim, policy *entropy.Policy, dryRun bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	more := make(map[string]int)
	for _, c := range claims {
		more[c.tenant] += c.jobs
	}
	for _, tenant := range slices.Sorted(maps.Keys(more)) {
		if has, n, limit := q.waiting[tenant]+q.claimed[tenant], more[tenant], policy.Tenants[tenant].MaxQueued; has+n > limit {
			return entropy.Errorf(entropy.CodeForbidden, "quota exceeded: tenant %s has %d queued jobs and a limit of %d; cannot add %d more",
				tenant, has, limit, n).
				WithHint("wait until some jobs start, cancel some, or ask an operator to raise the limit: entropy tenant set %s --max-queued %d", tenant, has+n)
		}
	}
	for _, c := range claims {
		if !dryRun && !q.claims[c] {
			q.claims[c] = true
			addTo(q.claimed, c.tenant, c.jobs)
		}
	}
	return nil
}

func (q *Queued) release(claims []claim) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, c := range claims {
		q.drop(c)
	}
}

// drop ends a claim, if it is held. The caller holds the lock.
func (q *Queued) drop(c claim) {
	if q.claims[c] {
		delete(q.claims, c)
		addTo(q.claimed, c.tenant, -c.jobs)
	}
}

// addTo adds n to a tenant's count, and deletes the entry if it reaches 0.
func addTo(counts map[string]int, tenant string, n int) {
	if counts[tenant] += n; counts[tenant] == 0 {
		delete(counts, tenant)
	}
}
