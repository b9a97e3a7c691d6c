package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/results"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// dependencies returns the dependencies of a unit's new job or array. They are those of the old one, each replaced by
// its current retry if it has one.
func (c *cloning) dependencies(ctx context.Context, directory *jobdir.Directory, u *unit) ([]entropy.Dependency, error) {
	old := []*entropy.Job{u.job}
	for _, m := range u.members {
		old = append(old, m.Original)
	}
	pruned, err := c.s.prunedDependencies(ctx, old...)
	if err != nil {
		return nil, err
	}
	sub := entropy.Submission{ID: c.to[u.id()]}
	for _, d := range jobs.SubmittedDependencies(cmp.Or(u.job, u.whole).Spec.After) {
		if slices.Contains(pruned, d.Job) {
			continue
		}
		if d.Job, err = c.currentRun(ctx, d); err != nil {
			return nil, err
		}
		if !slices.Contains(sub.Spec.After, d) {
			sub.Spec.After = append(sub.Spec.After, d)
		}
	}
	err = directory.FollowDependencies(ctx, &sub, make(map[entropy.JobID][]entropy.Dependency))
	return sub.Spec.After, err
}

// currentRun returns the ID that a new job should depend on in place of d.Job. That is the retry of d.Job, whether it
// exists or is about to be created, or d.Job itself if no retry applies.
func (c *cloning) currentRun(ctx context.Context, d entropy.Dependency) (entropy.JobID, error) {
	if id := c.replacement(d.Job); id != d.Job || d.On == jobs.OnFailure {
		return id, nil
	}
	up, err := c.s.jobs.Find(ctx, d.Job)
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // the missing dependency is reported when the job is created
		return d.Job, nil
	}
	if err != nil || !reruns.Unsuccessful(up) || up.Array != nil && !d.NeedsSuccess() {
		return d.Job, err
	}
	id, err := c.runs.Follow(ctx, up)
	return c.replacement(id), err
}

// replacement returns the new job or array that fully replaces an old one, or else the old one.
func (c *cloning) replacement(old entropy.JobID) entropy.JobID {
	if c.partial[old] {
		return old
	}
	return cmp.Or(c.to[old], old)
}

// plannedMembers returns a placeholder job for each retry of an array member that c is about to create. The map's key
// is the ID of the original array.
func (c *cloning) plannedMembers() map[entropy.JobID][]*entropy.Job {
	planned := make(map[entropy.JobID][]*entropy.Job)
	for _, u := range c.units {
		for _, old := range u.jobs() {
			array := old.OriginalArray()
			if array == "" {
				continue
			}
			j := &entropy.Job{ID: c.to[old.ID], State: entropy.Pending, CreatedAt: c.s.cfg.Now(), Spec: entropy.JobSpec{RetryOf: old.ID}}
			if u.array != nil {
				j.Spec.Array = &entropy.ArrayMember{Of: c.to[u.array.ID]}
			}
			planned[array] = append(planned[array], j)
		}
	}
	return planned
}

// retryOrder splits the indices of some jobs into rounds, so that each job is retried after those that it depends on.
func (s *System) retryOrder(ctx context.Context, ids []entropy.JobID) (rounds [][]int) {
	jobs, open := make([]*entropy.Job, len(ids)), make([]int, len(ids))
	jobdir.Parallel(len(ids), func(i int) {
		j, _ := s.jobs.Find(ctx, ids[i]) // the error is reported later, when the job is retried
		jobs[i], open[i] = cmp.Or(j, new(entropy.Job)), i
	})
	for len(open) > 0 {
		unretried := make(map[entropy.JobID]bool)
		for _, i := range open {
			unretried[ids[i]], unretried[reruns.SubmittedAs(jobs[i])] = true, true
		}
		var now, later []int
		for _, i := range open {
			if slices.ContainsFunc(jobs[i].Spec.After, func(d entropy.Dependency) bool { return unretried[d.Job] }) {
				later = append(later, i)
			} else {
				now = append(now, i)
			}
		}
		if now == nil { // reused IDs can form a cycle
			now, later = later, nil
		}
		rounds, open = append(rounds, now), later
	}
	return rounds
}

// prunedDependencies returns the dependencies of a job, or of an array's members, that were met and have since
// been pruned. A job that has started proves that its dependencies were met. Without that proof a missing
// dependency stays an error, because it may have failed. A dependency also counts as missing if its ID now
// belongs to a newer job.
func (s *System) prunedDependencies(ctx context.Context, jobs ...*entropy.Job) ([]entropy.JobID, error) {
	i := slices.IndexFunc(jobs, func(j *entropy.Job) bool { return j != nil && len(j.Attempts) > 0 })
	j := cmp.Or(jobs[max(i, 0):]...)
	if j == nil || len(j.Spec.After) == 0 {
		return nil, nil
	}
	var ids, pruned []entropy.JobID
	for _, d := range j.Spec.After {
		switch reused, err := s.submittedAfter(ctx, d.Job, j); {
		case err != nil:
			return nil, err
		case reused && i < 0:
			return nil, entropy.Errorf(entropy.CodeNotFound, "the dependency %s of job %s was pruned", d.Job, j.ID).WithHint("submit the job again")
		case reused:
			pruned = append(pruned, d.Job)
		case i >= 0:
			ids = append(ids, d.Job)
		}
	}
	at, err := s.jobs.Standings(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if at[id].State == entropy.Succeeded {
			err = s.jobs.CheckWhole(ctx, id)
		}
		if at[id].State == "" || entropy.ErrorCode(err) == entropy.CodeConflict { // a partly pruned array counts too
			pruned, err = append(pruned, id), nil
		}
		if err != nil {
			return nil, err
		}
	}
	for _, d := range j.Spec.After {
		if d.Into != "" && slices.Contains(pruned, d.Job) {
			return nil, results.Gone(d)
		}
	}
	return pruned, nil
}

// submittedAfter reports whether a job exists and was submitted after another one ended. Ends are dated by a clock that can lag
// behind that of submissions, so it must also have been submitted after the other.
func (s *System) submittedAfter(ctx context.Context, id entropy.JobID, other *entropy.Job) (bool, error) {
	j, err := s.jobs.Find(ctx, id)
	switch {
	case other.FinishedAt == nil || entropy.ErrorCode(err) == entropy.CodeNotFound:
		return false, nil
	case err != nil || !j.CreatedAt.After(*other.FinishedAt) || !j.CreatedAt.After(other.CreatedAt):
		return false, err
	case j.Spec.Array != nil: // compare the array's submission time: a member may be created much later
		return s.submittedAfter(ctx, j.Spec.Array.Of, other)
	}
	return true, nil
}
