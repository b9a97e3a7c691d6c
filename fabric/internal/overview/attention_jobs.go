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
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// jobTitle returns a display name for a job. It omits the command, which not every caller may see.
func jobTitle(j *entropy.Job) string {
	switch {
	case j.Spec.Name != "":
		return j.Spec.Name
	case j.Spec.Labels[schedules.LabelSchedule] != "":
		return "schedule " + j.Spec.Labels[schedules.LabelSchedule]
	case j.Number != 0:
		return fmt.Sprintf("job %d", j.Number)
	}
	return "job " + string(j.ID)
}

// stuck reports the jobs that wait for a lost worker, one concern for each worker.
func (s *survey) stuck(ctx context.Context) error {
	example, count := map[entropy.WorkerID]*entropy.Job{}, map[entropy.WorkerID]int64{}
	err := eachPage(func(cursor string) (string, error) {
		page, err := s.conf.Service.Jobs(ctx, entropy.JobFilter{States: []entropy.State{entropy.Lost}, Tenant: s.tenant, Limit: entropy.MaxBatch, Cursor: cursor})
		for _, j := range page.Jobs {
			if a := j.LastAttempt(); a != nil {
				example[a.WorkerID] = cmp.Or(example[a.WorkerID], j)
				count[a.WorkerID]++
			}
		}
		return page.Next, err
	})
	for _, w := range slices.Sorted(maps.Keys(example)) {
		j := example[w]
		c := service.Concern{Kind: service.ConcernStuck, Key: "stuck:" + string(w), Worker: w, Job: j, Count: count[w], At: j.LastAttempt().EndedAt,
			Title: jobTitle(j) + " is stuck on lost worker " + string(w)}
		if c.Count > 1 {
			c.Title = fmt.Sprintf("%d jobs are stuck on lost worker %s", c.Count, w)
		}
		s.add(c)
	}
	return err
}

// unrunnable reports the queued jobs that no worker can run.
func (s *survey) unrunnable(ctx context.Context) error {
	var all []jobs.Waiting
	for i := range s.list.Open {
		if w := s.list.Open[i].Waiting; w != nil {
			all = append(all, *w)
		}
	}
	if len(all) == 0 {
		return s.list.WaitingErr
	}
	if s.tenant != "" {
		return s.unrunnableOfTenant(ctx, all)
	}
	return s.listUnrunnable(ctx, all)
}

// unrunnableOfTenant finds one tenant's jobs that can never run. The scheduler's summary of waiting jobs mixes all
// tenants, so it groups this tenant's queued jobs by their requirements and calls Explain on one job of each group.
func (s *survey) unrunnableOfTenant(ctx context.Context, summary []jobs.Waiting) error {
	groups, err := s.conf.Journal.QueuedAlike(ctx, s.tenant, maxExplained+1)
	if err != nil {
		return err
	}
	var found []jobs.Waiting // one for each reason, as in the summary
	for _, g := range groups[:min(len(groups), maxExplained)] {
		x, err := s.conf.Service.Explain(ctx, g.Oldest)
		if err != nil {
			return err
		}
		if !x.Never {
			continue
		}
		if i := slices.IndexFunc(found, func(w jobs.Waiting) bool { return w.Text == x.Summary }); i >= 0 {
			found[i].Jobs += g.Count
		} else {
			found = append(found, jobs.Waiting{Job: g.Oldest, Jobs: g.Count, Text: x.Summary})
		}
	}
	// Add the summary's example jobs that the loop above missed. They may be beyond maxExplained, or differ from the
	// rest of their group in something that the grouping ignores, such as input files.
	for _, w := range summary {
		if !slices.ContainsFunc(found, func(o jobs.Waiting) bool { return o.Text == w.Text || o.Job == w.Job }) {
			w.Jobs = 1 // the others may belong to other tenants
			found = append(found, w)
		}
	}
	if err := s.listUnrunnable(ctx, found); err != nil || len(groups) <= maxExplained {
		return err
	}
	return entropy.Errorf(entropy.CodeUnavailable, "they have more than %d different sets of requirements, and only the oldest were examined", maxExplained)
}

// listUnrunnable adds an entry for each reason why jobs can never run. Each reason comes with an example job, and is
// skipped if the caller may not see that job.
func (s *survey) listUnrunnable(ctx context.Context, reasons []jobs.Waiting) error {
	listed := 0
	for _, w := range reasons {
		j, err := s.conf.Service.Job(ctx, w.Job)
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound: // pruned meanwhile, or hidden from the caller
		case err != nil:
			return err
		case j.State.Terminal(): // the scheduler has not heard of its end yet
		case s.tenant != "" && j.TenantName() != s.tenant:
		case listed == maxOfKind:
			s.Omitted++
		default:
			listed++
			s.addNever(j, w.Jobs, w.Text)
		}
	}
	return nil
}

func (s *survey) addNever(j *entropy.Job, n int64, why string) {
	c := service.Concern{Kind: service.ConcernNever, Key: "never:" + string(j.ID), Job: j.Summary(),
		Count: n, At: &j.CreatedAt, Title: jobTitle(j) + " can never run", Detail: why}
	if n > 1 {
		c.Title = jobTitle(j) + " and " + human.Count(n-1, "other job") + " can never run"
	}
	s.add(c)
}

// heldArrays reports the arrays that are held because of [entropy.ArraySpec.MaxFailures]. Their failed members wait in
// the state retrying, so [survey.failures] does not see them.
func (s *survey) heldArrays(ctx context.Context) error {
	failed := map[entropy.JobID]int64{}
	err := eachPage(func(cursor string) (string, error) {
		page, err := s.conf.Service.Jobs(ctx, entropy.JobFilter{States: []entropy.State{entropy.Retrying}, Held: true,
			Tenant: s.tenant, OmitEnv: true, Limit: entropy.MaxBatch, Cursor: cursor})
		for _, j := range page.Jobs {
			if j.Stopped && j.Spec.Array != nil {
				failed[j.Spec.Array.Of]++
			}
		}
		return page.Next, err
	})
	ids := slices.Sorted(maps.Keys(failed))
	s.Omitted += max(0, len(ids)-maxOfKind)
	for _, id := range ids[:min(len(ids), maxOfKind)] {
		j, err := s.conf.Service.Job(ctx, id)
		if err != nil {
			return err
		}
		s.add(service.Concern{Kind: service.ConcernFailed, Key: "held:" + string(id), Job: j.Summary(), Count: failed[id],
			Title: jobTitle(j) + " is held because too many members failed", Detail: "edit it, then release it"})
	}
	return err
}

const failurePrefix = "failed:"

func isFailure(key string) bool { return strings.HasPrefix(key, failurePrefix) }

// failures reports the jobs that failed in the last day and were not retried. A later job with the same name does
// not count as a retry, even if it succeeds.
func (s *survey) failures(ctx context.Context) error {
	since := s.conf.Now().Add(-window)
	retried, err := s.retriedSince(ctx, since)
	if err != nil {
		return err
	}
	groups, err := s.conf.Journal.UnretriedFailures(ctx, s.tenant, since, retried)
	listed := 0
	for _, g := range groups {
		key := failurePrefix + g.Tenant + "/" + g.Name
		if g.Array != "" {
			key = failurePrefix + string(g.Array)
		}
		if runnerid.Is(g.Newest) || s.dismissed.hide(key, g.At) { // a runner is replaced, and the actor that crashes it is held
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
		s.add(service.Concern{Kind: service.ConcernFailed, Key: key, Dismissible: true, Job: j.Summary(), Count: g.Count, At: &g.At,
			Title: failureTitle(j, g.Count), Detail: s.failedDependency(ctx, j)})
	}
	return err
}

// kinds reports the kinds of actors that start slowly, or have rejected messages without telling a sender. They are dismissed like failures.
func (s *survey) kinds(context.Context) error {
	if s.conf.Kinds == nil {
		return nil
	}
	listed := 0
	for _, c := range s.conf.Kinds() {
		if c.Key = failurePrefix + c.Key; s.tenant != "" && c.Job.TenantName() != s.tenant || s.dismissed.hide(c.Key, *c.At) {
			continue
		}
		if listed++; listed > maxOfKind {
			s.Omitted++
			continue
		}
		s.add(c)
	}
	return nil
}

// failedDependency returns the message of a job that failed because of a dependency, with that dependency's number and
// name in place of its generated ID. For any other job it returns "".
func (s *survey) failedDependency(ctx context.Context, j *entropy.Job) string {
	i := slices.IndexFunc(j.Spec.After, func(d entropy.Dependency) bool {
		// The message may name a member, whose ID starts with its array's, so require the whole word.
		return joblabel.Mentions(j.Message, string(d.Job)) && strings.Contains(strings.ReplaceAll(j.Message, ",", " "), " "+string(d.Job)+" ")
	})
	if j.Reason != entropy.ReasonDependency || i < 0 {
		return ""
	}
	up, err := s.conf.Service.Job(ctx, j.Spec.After[i].Job)
	if err != nil || up.Number == 0 || s.tenant != "" && up.TenantName() != s.tenant {
		return ""
	}
	return joblabel.Replace(j.Message, string(up.ID), up.Number, up.Spec.Name)
}

func failureTitle(j *entropy.Job, n int64) string {
	switch {
	case j.Array != nil:
		return fmt.Sprintf("%s: %d of %s failed", jobTitle(j), n, human.Count(int64(j.Array.Count), "member"))
	case n == 1:
		return jobTitle(j) + " failed"
	case j.Spec.Name == "" && j.Spec.Labels[schedules.LabelSchedule] == "":
		return fmt.Sprintf("%d jobs without a name failed; the newest is shown", n)
	}
	return fmt.Sprintf("%s failed %d times", jobTitle(j), n)
}

// retriedSince returns the jobs and arrays that were retried at or after a time, and when.
func (o *Overview) retriedSince(ctx context.Context, since time.Time) (map[entropy.JobID]time.Time, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	next, err := o.conf.Journal.EachRetried(ctx, since, o.position, func(old entropy.JobID, at time.Time) { o.retried[old] = at })
	if err != nil {
		return nil, err
	}
	o.position = next
	maps.DeleteFunc(o.retried, func(_ entropy.JobID, at time.Time) bool { return at.Before(since) })
	return maps.Clone(o.retried), nil
}
