package actors

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// retryFailed retries the jobs of [entropy.BulkRequest.Failed] and their dependents in one transaction.
func (s *System) retryFailed(ctx context.Context, r *entropy.BulkRequest) (reply entropy.BulkReply, _ error) {
	if err := s.ops.Writable(); err != nil && !r.DryRun {
		return reply, err
	}
	c, err := s.newCloning(ctx, r.Operation, r.DryRun)
	if err != nil {
		return reply, err
	}
	c.cautious, c.skipped, reply.Items = true, make(map[entropy.JobID]bool), []jobs.BulkItem{}
	var singles []entropy.JobID
	members := make(map[entropy.JobID][]jobdir.Member) // by original array
	for _, n := range slices.Compact(slices.Sorted(slices.Values(r.Failed))) {
		switch j, err := c.failedJob(ctx, r.Filter, n); {
		case err != nil:
			reply.Items = append(reply.Items, jobs.BulkItem{ID: entropy.JobID(strconv.FormatUint(n, 10)), Error: entropy.AsError(err)})
		case j == nil:
		case c.runs.Known(j)[0].Spec.Array == nil:
			singles = append(singles, j.ID)
		default:
			first := c.runs.Known(j)[0]
			m := first.Spec.Array
			members[m.Of] = append(members[m.Of], jobdir.Member{Index: m.Index, Original: first, Current: j})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if err := c.addSomeMembers(ctx, id, members[id]); err != nil {
			reply.Items = append(reply.Items, jobs.BulkItem{ID: id, Error: entropy.AsError(err)})
		}
	}
	if len(singles)+len(c.units) == 0 {
		return reply, nil
	}
	if err := c.retry(ctx, r, singles); err != nil {
		return entropy.BulkReply{}, err
	}
	for _, id := range slices.Sorted(maps.Keys(c.skipped)) {
		reply.Items = append(reply.Items, jobs.BulkItem{ID: id, Error: entropy.Errorf(entropy.CodeConflict,
			"another user's dependent stays failed, because its owner may have replaced it; if it is still needed, run: entropy retry --dependents %s", id)})
	}
	if !r.DryRun {
		return entropy.BulkReply{Matched: int64(len(c.units)), Items: append(reply.Items, c.items()...)}, nil
	}
	for i := range c.units {
		reply.Matched += int64(len(c.units[i].jobs()))
	}
	return reply, nil
}

// failedJob returns the failed job that matches f and has the given number, or nil if a retry has replaced it.
func (c *cloning) failedJob(ctx context.Context, f entropy.JobFilter, number uint64) (*entropy.Job, error) {
	f.Number = number
	page, err := c.s.cfg.Journal.Jobs(ctx, f)
	if err != nil {
		return nil, err
	}
	if len(page.Jobs) == 0 || page.Jobs[0].Number != number || page.Jobs[0].Array != nil || page.Jobs[0].State != entropy.Failed {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no failed job or array member has the number %d", number)
	}
	j, err := c.s.cfg.Journal.Job(ctx, page.Jobs[0].ID) // a listing omits the attempts
	if err != nil {
		return nil, err
	}
	if runs, err := c.runs.Runs(ctx, j); err != nil || reruns.Current(runs).ID != j.ID {
		return nil, err
	}
	if len(j.Spec.Labels) >= jobs.MaxLabels { // no room for the label that links a retry to its original
		return nil, entropy.Errorf(entropy.CodeConflict, "job %d has too many labels to track its retries; if it has none, run: entropy retry %s", number, j.ID)
	}
	return j, nil
}

// addSomeMembers adds the given members of an array to the set to retry. Their retries form a new array. The original
// array may still be running.
func (c *cloning) addSomeMembers(ctx context.Context, id entropy.JobID, members []jobdir.Member) error {
	a, t, err := c.s.jobs.Tally(ctx, id)
	if err == nil && a == nil {
		err = entropy.Errorf(entropy.CodeNotFound, "array %s not found", id)
	}
	if err != nil {
		return err
	}
	whole := a.Job(&t)
	if err := c.s.jobs.AddRetries(ctx, whole); err != nil {
		return err
	}
	switch {
	case reruns.MemberStates(whole)[entropy.Canceled] > 0:
		return entropy.Errorf(entropy.CodeConflict, "array %[1]s was canceled, at least in part; if it is still needed, run: entropy retry --dependents %[1]s", id)
	case a.MaxRunning > 0 && !whole.StateWithRetries().Terminal():
		return entropy.Errorf(entropy.CodeConflict, "array %s limits its running members to %d, and a retry would run beside them", id, a.MaxRunning).
			WithHint("repeat the command after: entropy wait %s", id)
	}
	created := *a
	created.Rest = nil // members that do not exist yet have not failed
	slices.SortFunc(members, func(x, y jobdir.Member) int { return x.Index - y.Index })
	c.partial[id] = true
	c.addMembers(unit{array: &created, whole: whole, members: members}, c.newID(members[0].Current.ID))
	return nil
}
