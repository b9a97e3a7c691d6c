package overview

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// jobTitle names a job without its command, which not every caller may see.
func jobTitle(j *entropy.Job) string {
	switch {
	case j.Spec.Name != "":
		return j.Spec.Name
	case j.Number != 0:
		return fmt.Sprintf("job %d", j.Number)
	}
	return "job " + string(j.ID)
}

// stuck reports the jobs that wait for a lost worker, one concern for each worker.
func (s *survey) stuck(ctx context.Context) error {
	page, err := s.conf.Service.Jobs(ctx, entropy.JobFilter{States: []entropy.State{entropy.Lost}, Tenant: s.tenant, Limit: entropy.MaxBatch})
	byWorker := map[entropy.WorkerID][]*entropy.Job{}
	for _, j := range page.Jobs {
		if a := j.LastAttempt(); a != nil {
			byWorker[a.WorkerID] = append(byWorker[a.WorkerID], j)
		}
	}
	for _, w := range slices.Sorted(maps.Keys(byWorker)) {
		jobs := byWorker[w]
		c := entropy.Concern{Kind: entropy.ConcernStuck, Key: "stuck:" + string(w), Worker: w, Job: jobs[0], Count: int64(len(jobs)), At: jobs[0].LastAttempt().EndedAt,
			Title: jobTitle(jobs[0]) + " is stuck on lost worker " + string(w)}
		if c.Count > 1 {
			c.Title = fmt.Sprintf("%d jobs are stuck on lost worker %s", c.Count, w)
		}
		s.add(c)
	}
	return err
}

// never reports the queued jobs that no worker can run.
func (s *survey) never(ctx context.Context) error {
	all, err := s.conf.Waiting(ctx)
	all = slices.DeleteFunc(all, func(w entropy.Waiting) bool { return !w.Never || w.Job == "" })
	if err != nil || len(all) == 0 {
		return err
	}
	if s.tenant != "" {
		return s.neverOfTenant(ctx)
	}
	for _, w := range all {
		j, err := s.conf.Service.Job(ctx, w.Job)
		if err != nil {
			return err
		}
		s.addNever(j, w.Jobs, w.Text)
	}
	return nil
}

// neverOfTenant explains the tenant's oldest queued jobs and arrays one by one, because the
// scheduler's summary mixes tenants.
func (s *survey) neverOfTenant(ctx context.Context) error {
	rows, err := s.conf.Journal.Rows(ctx, journal.RowQuery{Collapse: true, Ascending: true,
		Filter: entropy.JobFilter{States: []entropy.State{entropy.Pending}, Tenant: s.tenant, Limit: entropy.MaxBatch}})
	rows = slices.DeleteFunc(rows, func(r journal.Row) bool { return r.Job == nil || r.Job.Held })
	for _, row := range rows[:min(len(rows), maxOfKind)] {
		x, err := s.conf.Service.Explain(ctx, row.Job.ID)
		if err != nil {
			return err
		}
		if x.Never {
			s.addNever(row.Job, 1, x.Summary)
		}
	}
	return err
}

func (s *survey) addNever(j *entropy.Job, n int64, why string) {
	c := entropy.Concern{Kind: entropy.ConcernNever, Key: "never:" + string(j.ID), Job: j.Summary(), Count: n, At: &j.CreatedAt, Title: jobTitle(j) + " can never run", Detail: why}
	if n > 1 {
		c.Title = jobTitle(j) + " and " + plural(n-1, "other job") + " can never run"
	}
	s.add(c)
}

const failurePrefix = "failed:"

func isFailure(key string) bool { return strings.HasPrefix(key, failurePrefix) }

// failures reports the failed jobs of the last day that nobody has retried. A later job of
// the same name is other work, so its success changes nothing.
func (s *survey) failures(ctx context.Context) error {
	since := s.conf.Now().Add(-window)
	retried, err := s.retriedSince(ctx, since)
	if err != nil {
		return err
	}
	groups, err := s.conf.Journal.Failures(ctx, s.tenant, since, retried)
	listed := 0
	for _, g := range groups {
		key := failurePrefix + g.Tenant + "/" + g.Name
		if g.Array != "" {
			key = failurePrefix + string(g.Array)
		}
		if s.dismissed.hide(key, g.At) {
			continue
		}
		if listed++; listed > maxOfKind {
			s.Omitted++
			continue
		}
		j, err := s.conf.Service.Job(ctx, cmp.Or(g.Array, g.Newest))
		if err != nil {
			return err
		}
		s.add(entropy.Concern{Kind: entropy.ConcernFailed, Key: key, Dismissible: true, Job: j.Summary(), Count: g.Count, At: &g.At, Title: failureTitle(j, g.Count)})
	}
	return err
}

func failureTitle(j *entropy.Job, n int64) string {
	switch {
	case j.Array != nil:
		return fmt.Sprintf("%s: %d of %s failed", jobTitle(j), n, plural(int64(j.Array.Count), "member"))
	case n == 1:
		return jobTitle(j) + " failed"
	case j.Spec.Name == "":
		return fmt.Sprintf("%d jobs without a name failed", n)
	}
	return fmt.Sprintf("%s failed %d times", jobTitle(j), n)
}

// retriedSince returns the jobs and arrays that were retried at or after a time.
func (o *Overview) retriedSince(ctx context.Context, since time.Time) ([]entropy.JobID, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	next, err := o.conf.Journal.EachRetried(ctx, since, o.position, func(old entropy.JobID, at time.Time) { o.retried[old] = at })
	if err != nil {
		return nil, err
	}
	o.position = next
	maps.DeleteFunc(o.retried, func(_ entropy.JobID, at time.Time) bool { return at.Before(since) })
	return slices.Collect(maps.Keys(o.retried)), nil
}
