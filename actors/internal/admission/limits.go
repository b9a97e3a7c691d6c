package admission

import (
	"cmp"
	"context"
	"reflect"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Reserve gives new jobs the policy's defaults, and refuses those that exceed its maximums, or their tenants' limits on
// priority, storage and queued jobs. Otherwise it holds room for them, and makes their tickets valid. Call done once they
// are recorded or refused. A dry run only checks.
func (r *Request) Reserve(ctx context.Context, g *jobs.Group, tickets Tickets) (done func(), err error) {
	if done, err = r.reserve(ctx, g, tickets, nil); err != nil { // retry without the jobs that already exist, which need no quota
		known, unread := r.gate.existing(ctx, g)
		if unread != nil || len(known) == 0 {
			return nil, cmp.Or(unread, err)
		}
		done, err = r.reserve(ctx, g, tickets, known)
	}
	for _, t := range tickets {
		t.reserved = err == nil && !r.dryRun
	}
	return done, err
}

// existing returns the jobs and arrays of a group that are recorded already.
func (g *Gate) existing(ctx context.Context, group *jobs.Group) (map[entropy.JobID]bool, error) {
	ids, known := make([]entropy.JobID, len(group.Jobs)), make(map[entropy.JobID]bool)
	for i := range ids {
		ids[i] = group.Jobs[i].ID
	}
	states, err := g.Jobs.Journal.States(ctx, ids)
	for id := range states {
		known[id] = true
	}
	for i := 0; i < len(group.Arrays) && err == nil; i++ {
		var old *jobs.Array
		if old, err = g.Jobs.Array(ctx, group.Arrays[i].ID); old != nil {
			known[old.ID] = true
		}
	}
	return known, err
}

func (r *Request) reserve(ctx context.Context, g *jobs.Group, tickets Tickets, known map[entropy.JobID]bool) (func(), error) {
	policy, unchecked := r.gate.Policy(), map[string][]*entropy.JobSpec{}
	lines, tenantLines := lineSizes(g)
	var claims []claim
	var held []func()
	var last *entropy.JobSpec
	var err error
	add := func(id entropy.JobID, spec *entropy.JobSpec, jobs int) {
		if known[id] || err != nil {
			return
		}
		if err = r.applyLimits(policy, spec); err != nil || r.runner {
			return
		}
		if t := tickets[id]; t != nil {
			jobs += t.extra
		}
		if policy.Tenants[rights.Tenant(spec)].MaxQueued > 0 && spec.Named == nil { // a named actor is never queued
			claims = append(claims, claim{id, rights.Tenant(spec), jobs})
		}
		if last != nil && spec.Array != nil && arrayOf(last) == arrayOf(spec) && reflect.DeepEqual(last.Project, spec.Project) {
			return // charge an array only once: its members share their files, which may be many
		}
		last, err = spec, policy.CheckPriority(rights.Tenant(spec), spec.Priority)
		if r.dryRun {
			unchecked[rights.Tenant(spec)] = append(unchecked[rights.Tenant(spec)], spec)
		} else if err == nil {
			var settle func()
			settle, err = r.gate.Disk.ChargeJob(ctx, id, spec, lines[arrayOf(spec)])
			held = append(held, settle)
		}
	}
	for i := range g.Jobs {
		add(g.Jobs[i].ID, &g.Jobs[i].Spec, 1)
	}
	for _, a := range g.Arrays {
		_ = r.applyLimits(policy, &a.Spec) // only the members must be within the maximums
		if spec := a.Spec; a.Unmade() > 0 {
			spec.Array = &entropy.ArrayMember{Of: a.ID}
			add(a.ID, &spec, a.Unmade())
		}
	}
	for tenant, specs := range unchecked {
		err = cmp.Or(err, r.gate.Disk.CheckJob(ctx, tenantLines[tenant], specs...))
	}
	if err == nil && len(claims) > 0 {
		if err = r.gate.Queued.take(claims, policy, r.dryRun); err == nil && !r.dryRun {
			held = append(held, func() { r.gate.Queued.release(claims) })
		}
	}
	done := func() {
		for _, release := range held {
			release()
		}
	}
	if err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// lineSizes returns the storage charges for the input lines of array members.
func lineSizes(g *jobs.Group) (byArray map[entropy.JobID]int64, byTenant map[string]int64) {
	if len(g.Arrays) == 0 {
		return nil, nil
	}
	byArray, byTenant = make(map[entropy.JobID]int64), make(map[string]int64)
	for i := range g.Jobs {
		spec := &g.Jobs[i].Spec
		byArray[arrayOf(spec)] += disk.LineSize(spec)
		byTenant[rights.Tenant(spec)] += disk.LineSize(spec)
	}
	return byArray, byTenant
}

func arrayOf(spec *entropy.JobSpec) entropy.JobID {
	if spec.Array == nil {
		return ""
	}
	return spec.Array.Of
}
