package actors

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
)

// What the jobs of a tenant have left is counted once such a limit is set, and from then on as
// they end. Content that several jobs have counts for each of them.

// uncounted returns the tenants whose storage has a limit and is not counted yet, and has it
// counted from now on.
func (q *quotas) uncounted(policy *entropy.Policy) (tenants map[string]bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for name, t := range policy.Tenants {
		if _, counted := q.stored[name]; t.MaxStorage > 0 && !counted {
			if tenants == nil {
				tenants = make(map[string]bool)
			}
			tenants[name], q.stored[name] = true, 0
		}
	}
	return tenants
}

// freed follows the deletion of a job's files.
func (q *quotas) freed(tenant string, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n, counted := q.stored[tenant]; counted {
		q.stored[tenant] = max(0, n-bytes)
	}
}

// countStorage adds what jobs of some tenants had left before.
func (s *System) countStorage(tenants map[string]bool) {
	until := s.clock.Now()
	sizes := make(map[string]int64)
	err := s.cfg.Journal.EachPast(context.Background(), entropy.WeekOf(s.started).AddDate(-100, 0, 0), false, func(j *entropy.Job) error {
		if s.closing.Load() {
			return bell.Stopping()
		}
		if tenants[j.TenantName()] {
			sizes[j.TenantName()] += j.Mail().Stored
		}
		if tenants[j.TenantName()] && j.State.Terminal() && j.FinishedAt.Before(until) {
			sizes[j.TenantName()] += s.SizeOf(j)
		}
		return nil
	})
	if err != nil && !s.closing.Load() {
		s.cfg.Logger.Warn("cannot measure the storage used by tenants", "error", err)
	}
	s.quotas.mu.Lock()
	defer s.quotas.mu.Unlock()
	for tenant, n := range sizes {
		s.quotas.stored[tenant] += n
	}
}

// Removed says that ended jobs are gone, so many of each state. What tenants have left is
// counted anew.
func (s *System) Removed(jobs map[entropy.State]int64) {
	s.disk.Invalidate()
	if len(jobs) == 0 {
		return
	}
	s.tally.mu.Lock()
	for state, n := range jobs {
		s.tally.states[state] -= n
	}
	s.tally.mu.Unlock()
	s.quotas.mu.Lock()
	clear(s.quotas.stored)
	s.quotas.mu.Unlock()
}
