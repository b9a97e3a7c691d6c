package accounts

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Fill returns a copy of the assignments in which each command has its Account, or else its AccountError. An
// assignment without a job ID stands for a job that is about to be submitted.
func (r *Registry) Fill(ctx context.Context, list []jobs.Assignment) []jobs.Assignment {
	list = slices.Clone(list)
	created := map[entropy.JobID]time.Time{"": r.Now()}
	for i := range list {
		a := &list[i]
		if a.Revoked || a.Spec.Handler != "" {
			continue
		}
		owner, err := r.ownerOf(ctx, a, created)
		if err == nil {
			a.Account, err = r.allot(ctx, owner)
		}
		if err != nil {
			a.AccountError = err.Error()
		}
	}
	return list
}

// ownerOf returns a job's account without its UID. The jobs of a tenant that no user owns share one account, which
// therefore outlasts tokens and schedules. The map caches the creation times of jobs and arrays.
func (r *Registry) ownerOf(ctx context.Context, a *jobs.Assignment, created map[entropy.JobID]time.Time) (jobs.Account, error) {
	owner := jobs.Account{Cluster: r.Journal.ClusterID(), Tenant: rights.Tenant(&a.Spec)}
	name, person := rights.User(a.Submitter)
	if !person {
		return owner, nil
	}
	var added []time.Time
	if owner.User = name; r.UsersAdded != nil {
		added = r.UsersAdded(name)
	}
	if len(added) > 1 { // the name was reused, and the job may belong to a removed user
		id := a.JobID
		if a.Spec.Array != nil { // members can be created long after their array
			id = a.Spec.Array.Of
		}
		if created[id].IsZero() {
			j, err := r.FindJob(ctx, id)
			if err != nil {
				return owner, err
			}
			created[id] = j.OwnedSince()
		}
		for len(added) > 1 && added[1].UnixMilli() <= created[id].UnixMilli() {
			added = added[1:]
		}
	}
	if len(added) > 0 {
		owner.Added = added[0].UnixMilli()
	}
	return owner, nil
}
