package actors

import (
	"context"

	"github.com/entropy-fabric/entropy"
)

// retryDependents makes new jobs of those named and of the jobs that failed
// because one of them did, directly or through others. The new ones wait for each
// other as the old did. All are accepted, or none.
func (s *System) retryDependents(ctx context.Context, r *entropy.BulkRequest) (entropy.BulkReply, error) {
	c, err := s.newCloning(ctx, r.Operation, false)
	if err == nil {
		err = c.retry(ctx, r, r.IDs)
	}
	if err != nil {
		return entropy.BulkReply{}, err
	}
	reply := entropy.BulkReply{Matched: int64(len(c.units)), Items: make([]entropy.BulkItem, len(c.units))}
	for i := range c.units {
		old := c.units[i].id()
		reply.Items[i] = entropy.BulkItem{ID: old, New: c.to[old]}
	}
	return reply, nil
}

// retry gathers some jobs and, if the request asks for them, their dependents, and accepts them all.
func (c *cloning) retry(ctx context.Context, r *entropy.BulkRequest, ids []entropy.JobID) error {
	c.resume, c.changes = r.Resume, r.Changes
	for _, id := range ids {
		if err := c.root(ctx, id, r.Dependents); err != nil {
			return err
		}
	}
	c.changes = nil                                     // dependents stay as they were
	for i := 0; i < len(c.units) && r.Dependents; i++ { // it grows as it goes: breadth first
		if err := c.addDependents(ctx, c.units[i]); err != nil {
			return err
		}
	}
	return c.accept(ctx)
}

// root adds a job or an array that somebody named.
func (c *cloning) root(ctx context.Context, id entropy.JobID, dependents bool) error {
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
	if err := c.addJob(old); err != nil || old.Spec.Array == nil || !dependents {
		return err
	}
	return c.standFor(ctx, old)
}

// standFor lets the new job of a member stand for its whole array, if the others
// have succeeded.
func (c *cloning) standFor(ctx context.Context, old *entropy.Job) error {
	of := old.Spec.Array.Of
	_, t, err := c.s.jobs.Tally(ctx, of)
	if err != nil {
		return err
	}
	waiting, err := c.s.cfg.Journal.Dependents(ctx, of, 1)
	if err != nil || len(waiting) == 0 {
		return err
	}
	total := int64(0)
	for _, n := range t.States {
		total += n
	}
	if t.States[entropy.Succeeded] != total-1 {
		return entropy.Errorf(entropy.CodeConflict, "other jobs depend on the whole array %s, and %s is not the only member that did not succeed", of, old.ID).
			WithHint("retry the array: entropy retry --dependents %s", of)
	}
	c.to[of] = c.to[old.ID]
	return nil
}

// addDependents adds those that failed because of a unit.
func (c *cloning) addDependents(ctx context.Context, u unit) error {
	sources := []entropy.JobID{u.id()}
	for _, m := range u.members { // some may wait for one member alone
		sources = append(sources, m.Original.ID)
	}
	if u.job != nil && u.job.Spec.Array != nil && c.to[u.job.Spec.Array.Of] == c.to[u.job.ID] {
		sources = append(sources, u.job.Spec.Array.Of)
	}
	for _, up := range sources {
		ids, err := c.s.cfg.Journal.Dependents(ctx, up, entropy.MaxGroup+1)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if err := c.addDependent(ctx, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// addDependent adds a job that waited, if that is why it failed; of a member of an
// array, the array.
func (c *cloning) addDependent(ctx context.Context, id entropy.JobID) error {
	if c.to[id] != "" {
		return nil
	}
	j, err := c.s.cfg.Journal.Job(ctx, id)
	within := entropy.PrincipalFrom(ctx).Within()
	switch {
	case err != nil:
		return err
	case within != "" && j.TenantName() != within: // not this caller's to run again
		return nil
	case j.State != entropy.Failed || j.Reason != entropy.ReasonDependency:
		return nil
	case j.Spec.Array == nil:
		return c.addJob(j)
	case c.to[j.Spec.Array.Of] == "":
		return c.addArray(ctx, j.Spec.Array.Of)
	}
	return nil
}
