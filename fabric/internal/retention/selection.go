package retention

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// selection lists the data that has expired under the retention rules. [journal.Journal.Narrow] later removes the
// entries that must be kept anyway, such as the dependencies of a kept job.
type selection struct {
	gone    map[int64]bool  // jobs, arrays and actions, by number
	newest  journal.Ended   // the selected entry that ended last
	last    []journal.Ended // includes every entry that ended within commitSkew of the newest
	output  []journal.Ended // jobs whose output has expired
	noFiles map[int64]bool  // jobs whose files have expired
	filesTo time.Time       // when the newest job in noFiles ended

	saved       map[entropy.JobID]bool // jobs that have checkpoint files
	checkpoints []journal.Ended        // those of them that are in noFiles

	actors   map[entropy.JobID]time.Time // unfinished actors, with the time before which their events have expired
	actorsTo uint64                      // the seq of the last event before the latest of those times
}

func (s *selection) take(e journal.Ended) {
	s.gone[e.No] = true
	if e.FinishedAt.After(s.newest.FinishedAt) {
		s.newest = e
	}
	if s.endedLast(e) {
		s.last = append(s.last, e)
	}
}

// commitSkew allows for jobs being committed in a different order than they ended. Any job that ended within commitSkew
// of the newest one may have the last event in the journal.
const commitSkew = time.Minute

func (s *selection) endedLast(e journal.Ended) bool {
	return s.newest.FinishedAt.Sub(e.FinishedAt) < commitSkew
}

// choose selects the expired data. The "since" argument is the time of the previous prune. Output that had expired by
// then is skipped, because that prune removed it.
func (k *Keeper) choose(ctx context.Context, keep *service.Retention, now, since time.Time) (*selection, error) {
	s := &selection{gone: make(map[int64]bool), noFiles: make(map[int64]bool), saved: map[entropy.JobID]bool{}}
	saved, err := k.store.CheckpointJobs()
	if err != nil {
		return nil, err
	}
	for _, id := range saved {
		s.saved[id] = true
	}
	rules, err := k.loadRules(ctx, keep)
	if err != nil {
		return nil, err
	}
	protected, err := k.journal.Needed(ctx)
	if err != nil {
		return nil, err
	}
	pinned, err := k.pinnedWithRetries(ctx, keep)
	if err != nil {
		return nil, err
	}
	err = k.journal.EachArray(ctx, func(a journal.StoredArray) {
		if !pinned[a.ID] {
			s.judgeArray(a, rules, now)
			return
		}
		for _, no := range a.Members {
			protected[no] = true
		}
	})
	if err != nil {
		return nil, err
	}
	err = k.journal.EachEnded(ctx, now, func(e journal.Ended) error {
		if protected[e.No] || pinned[entropy.JobID(e.ID)] {
			return nil
		}
		tied := rules.matching(func(u *ruleUse) bool {
			return (u.Queue == "" || u.Queue == e.Queue) && (len(u.Labels) == 0 || u.labeled[e.No])
		})
		if runnerid.Is(e.ID) && tied.leavesDefaults() && older(e.FinishedAt, jobs.DefaultHistory, now) {
			s.take(e)
			return nil
		}
		size := int64(0)
		if slices.ContainsFunc(tied, func(u *ruleUse) bool { return u.MaxBytes > 0 }) {
			j, err := k.journal.Job(ctx, entropy.JobID(e.ID))
			if err != nil {
				return err
			}
			size = k.system.SizeOf(j)
		}
		s.judgeJob(e, size, tied, now, since)
		return nil
	})
	if err != nil || keep.Actions == 0 {
		return s, err
	}
	return s, k.journal.EndedActions(ctx, now.Add(-keep.Actions.D()), s.take)
}

// pinnedWithRetries returns the pinned jobs and arrays. It includes their retries, because those hold the results.
func (k *Keeper) pinnedWithRetries(ctx context.Context, keep *service.Retention) (map[entropy.JobID]bool, error) {
	pinned := make(map[entropy.JobID]bool, len(keep.Pinned))
	for _, id := range keep.Pinned {
		pinned[id] = true
		var retries entropy.JobFilter
		if original, err := k.system.Job(ctx, id); err == nil { // ignore retries of another tenant's pruned job with this ID; on error, keep all
			retries.Tenant = original.TenantName()
		}
		for _, label := range []string{jobs.LabelRetryOf, reruns.LabelFirstRun} {
			retries.Labels = map[string]string{label: string(id)}
			for j, err := range pages.Jobs(ctx, k.journal.Jobs, retries) {
				if err != nil {
					return nil, err
				}
				if pinned[j.ID] = true; j.Spec.Array != nil {
					pinned[j.Spec.Array.Of] = true
				}
			}
		}
	}
	return pinned, nil
}

// judgeJob selects a job, its output or its files for deletion, if they have expired under all the rules in "tied".
// Call it for the newest jobs first, so that count and size limits keep the newest.
func (s *selection) judgeJob(e journal.Ended, size int64, tied ruleSet, now, since time.Time) {
	goes := len(tied) > 0
	for _, u := range tied {
		excess := u.count(size, len(tied) == 1) && older(e.FinishedAt, entropy.Duration(service.MinRetention), now)
		goes = goes && (excess || older(e.FinishedAt, u.Jobs, now))
	}
	if goes {
		s.take(e)
	}
	if tied.expired(outputAge, e.FinishedAt, now) && !tied.expired(outputAge, e.FinishedAt, since) {
		s.output = append(s.output, e)
	}
	if tied.expired(filesAge, e.FinishedAt, now) {
		s.noFiles[e.No] = true
		if s.saved[entropy.JobID(e.ID)] {
			s.checkpoints = append(s.checkpoints, e)
		}
		if e.FinishedAt.After(s.filesTo) {
			s.filesTo = e.FinishedAt
		}
	}
}

// judgeArray decides whether to select an array's own record for deletion. The journal removes that record only
// together with all members, so it can usually be selected without a check. Members that were canceled before they were
// created have no records of their own, so for them the rules are applied here.
func (s *selection) judgeArray(a journal.StoredArray, rules ruleSet, now time.Time) {
	if a.Unmade() > 0 {
		return
	}
	ended := a.CreatedAt
	if a.Rest != nil && a.Rest.CanceledAt != nil {
		ended = *a.Rest.CanceledAt
	} else if len(a.Members) > 0 {
		s.gone[a.No] = true
		return
	}
	queue := (&entropy.Job{Spec: a.Spec}).QueueName()
	tied := rules.matching(func(u *ruleUse) bool { return u.Fits(queue, a.Spec.Labels) })
	keeps := func(u *ruleUse) bool {
		limited := len(a.Members) > 0 && (u.MaxJobs > 0 || u.MaxBytes > 0) // count and size limits are applied to the members
		return !older(ended, u.Jobs, now) && (!limited || !older(ended, entropy.Duration(service.MinRetention), now))
	}
	if len(tied) > 0 && !slices.ContainsFunc(tied, keeps) {
		s.take(journal.Ended{No: a.No, FinishedAt: ended})
	}
}

// ruleUse is a retention rule together with totals for the jobs that it has matched so far.
type ruleUse struct {
	*service.RetentionRule
	labeled map[int64]bool
	// The "all" total counts every matching job. The "alone" total omits jobs that also match an equally specific rule,
	// which may keep them. A job that matches only this rule is checked against "alone", so that those other jobs
	// cannot push it over the limit.
	all, alone ruleTotal
}

type ruleTotal struct {
	jobs  int
	bytes int64
}

// count adds a job, and reports whether it exceeds the rule's limits.
func (u *ruleUse) count(size int64, alone bool) bool {
	u.all = ruleTotal{u.all.jobs + 1, u.all.bytes + size}
	total := u.all
	if alone {
		u.alone = ruleTotal{u.alone.jobs + 1, u.alone.bytes + size}
		total = u.alone
	}
	return u.MaxJobs > 0 && total.jobs > u.MaxJobs || u.MaxBytes > 0 && entropy.Amount(total.bytes) > u.MaxBytes/entropy.Unit
}

type ruleSet []*ruleUse

func rulesOf(keep *service.Retention) ruleSet {
	rules := make(ruleSet, len(keep.Rules))
	for i := range rules {
		rules[i] = &ruleUse{RetentionRule: &keep.Rules[i]}
	}
	return rules
}

// loadRules is like rulesOf, and also finds the jobs that have each rule's labels.
func (k *Keeper) loadRules(ctx context.Context, keep *service.Retention) (rules ruleSet, err error) {
	rules = rulesOf(keep)
	for _, u := range rules {
		if u.labeled, err = k.journal.Labeled(ctx, u.Labels); err != nil {
			return nil, err
		}
	}
	return rules, nil
}

func (rules ruleSet) forJob(j *entropy.Job) ruleSet {
	return rules.matching(func(u *ruleUse) bool { return u.Fits(j.QueueName(), j.Spec.Labels) })
}

// matching returns the first rule for which fits is true, and any other such rules that are equally specific.
func (rules ruleSet) matching(fits func(*ruleUse) bool) (tied ruleSet) {
	for _, u := range rules {
		if fits(u) && (len(tied) == 0 || u.Specificity() == tied[0].Specificity()) {
			tied = append(tied, u)
		}
	}
	return tied
}

// expired reports whether a job's output or files are to be removed before the job itself. At least one rule must
// expire that part, and no other may still keep it.
func (rules ruleSet) expired(part func(*ruleUse) entropy.Duration, ended, now time.Time) bool {
	asked := false
	for _, u := range rules {
		if older(ended, part(u), now) {
			asked = true
		} else if !older(ended, u.Jobs, now) {
			return false
		}
	}
	return asked
}

func older(t time.Time, than entropy.Duration, now time.Time) bool {
	return than > 0 && t.Before(now.Add(-than.D()))
}
