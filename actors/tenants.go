package actors

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// loadGPUTime adds each tenant's GPU time for this week to spent. It skips live leases, which the planner counts
// itself.
func (s *System) loadGPUTime(ctx context.Context, spent map[string]time.Duration) error {
	week := service.WeekOf(s.clock.Now())
	return s.cfg.Journal.EachPast(ctx, week, true, func(j *entropy.Job) error {
		for i := range j.Attempts {
			if j.Lease != nil && j.Lease.AssignmentID == j.Attempts[i].AssignmentID {
				continue
			}
			for _, a := range j.Attempts[i].PerHost() {
				gpus, from := a.Resources[jobs.ResourceGPU], a.AssignedAt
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

// Tenants returns the tenants that have a policy or any current usage, sorted by name.
func (s *System) Tenants(ctx context.Context) ([]service.TenantInfo, error) {
	v, err := s.scheduler.Ask(ctx, scheduler.Uses{}).Await(ctx)
	if err != nil {
		return nil, err
	}
	uses, policy := v.(map[string]service.TenantUse), s.policy.Load()
	for tenant, n := range s.gate.Queued.Counts() {
		u := uses[tenant]
		u.Queued = n
		uses[tenant] = u
	}
	if err := s.disk.Describe(ctx, uses); err != nil {
		return nil, err
	}
	maps.DeleteFunc(uses, func(_ string, u service.TenantUse) bool { return u == service.TenantUse{} })
	names := slices.AppendSeq(slices.Collect(maps.Keys(uses)), maps.Keys(policy.Tenants))
	slices.Sort(names)
	list := make([]service.TenantInfo, 0, len(names))
	for _, name := range slices.Compact(names) {
		list = append(list, service.TenantInfo{Name: name, TenantPolicy: policy.Tenants[name], Use: uses[name]})
	}
	return list, nil
}
