package actors

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// retryDependents retries the named jobs and all jobs that failed because of them, directly or transitively.
// The new jobs have the same dependencies among themselves as the old ones. They are created atomically.
func (s *System) retryDependents(ctx context.Context, r *entropy.BulkRequest) (entropy.BulkReply, error) {
	c, err := s.newCloning(ctx, r.Operation, false)
	if err == nil {
		err = c.retry(ctx, r, r.IDs)
	}
	if err != nil {
		return entropy.BulkReply{}, err
	}
	return entropy.BulkReply{Matched: int64(len(c.units)), Items: c.items()}, nil
}

// items lists the retries.
func (c *cloning) items() []jobs.BulkItem {
	items := make([]jobs.BulkItem, len(c.units))
	for i := range c.units {
		old := c.units[i].id()
		items[i] = jobs.BulkItem{ID: old, New: c.to[old]}
	}
	return items
}

// retry collects the given jobs and, if the request asks for them, their dependents. It then creates the retries.
func (c *cloning) retry(ctx context.Context, r *entropy.BulkRequest, ids []entropy.JobID) error {
	c.resume, c.changes = r.Resume, r.Changes
	for _, id := range ids {
		if err := c.addNamed(ctx, id); err != nil {
			return err
		}
	}
	c.changes, c.implied = nil, true // r.Changes applies only to the named jobs, not to the dependents added below
	if !r.Dependents {
		return c.accept(ctx)
	}
	if err := c.checkNamedMembers(ctx); err != nil {
		return err
	}
	for i := 0; i < len(c.units); i++ { // breadth-first: c.units grows during the loop
		if err := c.addDependents(ctx, c.units[i]); err != nil {
			return err
		}
	}
	return c.accept(ctx)
}

// addNamed adds a job or array that the request names.
func (c *cloning) addNamed(ctx context.Context, id entropy.JobID) error {
	if c.to[id] != "" {
		return nil
	}
	old, err := c.s.jobs.Find(ctx, id)
	if err != nil {
		return err
	}
	if old.Array != nil {
		return c.addArray(ctx, id)
	}
	return c.addJob(ctx, old)
}

// checkNamedMembers returns an error if the request retries only some of an array's failed members while other jobs
// depend on the whole array. Retrying those dependents would be pointless, because they would fail again.
func (c *cloning) checkNamedMembers(ctx context.Context) error {
	checked, jobs := make(map[entropy.JobID]bool), c.s.jobs.WithRetries(c.plannedMembers())
	for _, u := range c.units {
		if u.job == nil || u.job.Spec.Array == nil || checked[u.job.Spec.Array.Of] {
			continue
		}
		of := u.job.Spec.Array.Of
		checked[of] = true
		waiting, err := c.s.cfg.Journal.Dependents(ctx, of, 1)
		if err != nil {
			return err
		}
		if len(waiting) == 0 {
			continue
		}
		whole, err := jobs.Find(ctx, of)
		if err == nil {
			err = jobs.AddRetries(ctx, whole)
		}
		if err != nil {
			return err
		}
		if reruns.Unsuccessful(whole) {
			return entropy.Errorf(entropy.CodeConflict, "other jobs depend on the whole array %s, and %s is not the only member that did not succeed", of, u.job.ID).
				WithHint("retry the array: entropy retry --dependents %s", of)
		}
	}
	return nil
}

// replaceRuns records in c.to that each new job of u replaces every unsuccessful run of the old job. A job's runs are
// the original and its retries. A dependent may refer to any of those runs, or to the array that contains one. The
// result maps each such ID to the corresponding job or array of u.
func (c *cloning) replaceRuns(ctx context.Context, u unit) (map[entropy.JobID]entropy.JobID, error) {
	work := map[entropy.JobID]entropy.JobID{u.id(): u.id()}
	for _, old := range u.jobs() {
		if work[old.ID] = old.ID; old.State == entropy.Succeeded {
			continue
		}
		runs, err := c.earlierRuns(ctx, old)
		if err != nil {
			return nil, err
		}
		for _, run := range runs {
			if reruns.Unsuccessful(run) {
				work[reruns.SubmittedAs(run)] = cmp.Or(old.OriginalArray(), old.ID)
				work[run.ID], c.to[run.ID] = old.ID, cmp.Or(c.to[run.ID], c.to[old.ID])
			}
		}
	}
	return work, nil
}

// earlierRuns returns the runs of j: the original job and its retries. It omits the retries that this operation has
// created, so that a duplicate of the request has the same result.
func (c *cloning) earlierRuns(ctx context.Context, j *entropy.Job) ([]*entropy.Job, error) {
	runs, err := c.runs.Runs(ctx, j)
	own := make(map[entropy.JobID]bool)
	for _, run := range runs {
		own[c.derivedID(run.ID)], own[c.derivedID(reruns.SubmittedAs(run))] = true, true
	}
	return slices.DeleteFunc(slices.Clone(runs), func(run *entropy.Job) bool { return own[reruns.SubmittedAs(run)] }), err
}

// addDependents adds to the set to retry the jobs that failed because they depend on u, or on another run (the original
// or a retry) of one of its jobs.
func (c *cloning) addDependents(ctx context.Context, u unit) error {
	work, err := c.replaceRuns(ctx, u)
	if err != nil {
		return err
	}
	jobs, err := c.dependents(ctx, slices.Sorted(maps.Keys(work)))
	if err != nil {
		return err
	}
	if err := cmp.Or(c.runs.Add(ctx, jobs...), c.runs.MergeClones(jobs, work)); err != nil {
		return err
	}
	for _, j := range jobs {
		if !failedForDependency(j) {
			continue
		}
		direct := slices.ContainsFunc(j.Spec.After, func(d entropy.Dependency) bool { return d.Job == u.id() })
		switch current, err := c.unretried(ctx, j); {
		case err != nil:
			return err
		case current == nil || !failedForDependency(current) && (!direct || c.cautious):
		case c.cautious && !rights.Is(core.PrincipalFrom(ctx), current.Principal, current.CreatedAt):
			c.skipped[reruns.SubmittedAs(current)] = true
		default:
			if err := c.addDependent(ctx, current); err != nil {
				return err
			}
		}
	}
	return nil
}

// unretried returns the newest run of j, where a run is the original job or a retry. It returns nil if no further retry
// is needed, because a run has succeeded, is unfinished or is about to be created.
func (c *cloning) unretried(ctx context.Context, j *entropy.Job) (*entropy.Job, error) {
	runs, err := c.earlierRuns(ctx, j)
	if err != nil || slices.ContainsFunc(runs, func(run *entropy.Job) bool { return c.to[run.ID] != "" || !reruns.Unsuccessful(run) }) {
		return nil, err
	}
	return reruns.Current(runs), nil
}

// maxDependents bounds the jobs that depend on one job or array, their earlier retries included.
const maxDependents = 10 * jobs.MaxGroup

// dependents returns the jobs that depend on one of the sources, oldest first.
func (c *cloning) dependents(ctx context.Context, sources []entropy.JobID) (jobs []*entropy.Job, _ error) {
	seen := make(map[entropy.JobID]bool)
	within := core.PrincipalFrom(ctx).Within()
	for _, up := range sources {
		ids, err := c.s.cfg.Journal.Dependents(ctx, up, maxDependents+1)
		if err != nil {
			return nil, err
		}
		if len(ids) > maxDependents {
			return nil, entropy.Errorf(entropy.CodeTooLarge, "more than %d jobs depend on %s", maxDependents, up).WithHint("retry it without --dependents")
		}
		for _, id := range ids {
			if seen[id] {
				continue
			}
			j, err := c.s.cfg.Journal.Job(ctx, id)
			if err != nil {
				return nil, err
			}
			if seen[id] = true; within == "" || j.TenantName() == within { // the caller may not retry another tenant's job
				jobs = append(jobs, j)
			}
		}
	}
	slices.SortStableFunc(jobs, func(x, y *entropy.Job) int { return x.CreatedAt.Compare(y.CreatedAt) })
	return jobs, nil
}

// addDependent adds a dependent job to the set to retry. If the job is an array member, it adds all unsuccessful
// members of that array that have not been retried yet, except those that a user canceled individually.
func (c *cloning) addDependent(ctx context.Context, j *entropy.Job) error {
	if j.Spec.Array == nil || c.to[j.Spec.Array.Of] != "" {
		return c.addNamed(ctx, j.ID)
	}
	a, t, err := c.s.jobs.Tally(ctx, j.Spec.Array.Of)
	if err != nil || a == nil {
		return cmp.Or(err, c.addNamed(ctx, j.ID))
	}
	u := unit{array: a, whole: a.Job(&t)}
	states, err := c.statesToRetry(ctx, a, u.whole)
	if err != nil {
		return err
	}
	members, err := c.s.jobs.Members(ctx, a.ID, states)
	if err != nil {
		return err
	}
	for _, m := range members {
		switch current, err := c.unretried(ctx, m); {
		case err != nil:
			return err
		case current != nil && current.ID == m.ID && (m.State != entropy.Canceled || j.State == entropy.Canceled):
			u.members = append(u.members, jobdir.Member{Index: m.Spec.Array.Index, Original: m, Current: m})
		default:
			c.partial[a.ID] = true
		}
	}
	c.addMembers(u, c.newID(a.ID))
	return nil
}
