package retention

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/storagerows"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// A --here job ships the results of the jobs before it, so its project holds them after they have expired as changes.

// release is the content that only released projects hold. Add every job to it, and then call [Keeper.measureRelease].
type release struct {
	policy expiry
	jobs   []int64
	trees  treeSet
	blobs  map[string]bool
	bytes  int64
}

func newRelease(keep *service.Retention, now time.Time) *release {
	return &release{policy: expiry{*keep, now}, trees: treeSet{}}
}

// add includes a job's project if it has expired.
func (r *release) add(no int64, j *entropy.Job) {
	if j.FilesDeletedAt == nil && (expiries{r.policy}).release(j) {
		r.jobs = append(r.jobs, no)
		r.trees.addProjects(j)
	}
}

// measureRelease works out which content a release would free, and its size.
func (k *Keeper) measureRelease(ctx context.Context, r *release) error {
	if len(r.jobs) == 0 {
		return nil
	}
	r.blobs = map[string]bool{}
	if err := r.trees.eachBlob(k.store, func(sum string) { r.blobs[sum] = true }); err != nil {
		return err
	}
	if err := keepUsed(ctx, k.journal.Reader, k.store, &r.policy.Retention, expiries{r.policy}, r.policy.At, r.blobs); err != nil {
		return err
	}
	for sum := range r.blobs {
		size, stored := k.store.Size(sum)
		if r.bytes += size; !stored {
			delete(r.blobs, sum)
		}
	}
	return nil
}

// releaseProjects moves the content of expired projects to the trash, and counts it. In a dry run it only counts.
func (k *Keeper) releaseProjects(ctx context.Context, keep *service.Retention, cut journal.Cut, report *service.PruneReport) error {
	if !slices.ContainsFunc(keep.Rules, func(rule service.RetentionRule) bool { return rule.Projects > 0 }) {
		return nil
	}
	r := newRelease(keep, report.At)
	err := k.journal.EachJob(ctx, func(no int64, j *entropy.Job) {
		if !cut.Gone[no] { // the prune removes its files anyway
			r.add(no, j)
		}
	})
	if err != nil || len(r.jobs) == 0 {
		return err
	}
	if err := k.measureRelease(ctx, r); err != nil {
		return err
	}
	report.Files, report.FileBytes, report.Bytes = report.Files+len(r.blobs), report.FileBytes+r.bytes, report.Bytes+r.bytes
	if report.DryRun {
		return nil
	}
	k.releasable.Store(0)
	if err := k.notePruned(*report, 0, time.Time{}); err != nil { // first, so that after a crash the files do not count as lost
		return err
	}
	defer k.system.Removed(nil)
	if err := k.journal.Storage().Expired(ctx, storagerows.Trees, r.jobs); err != nil {
		return err
	}
	return guarded(cut, func() error { return k.store.Trash(slices.Collect(maps.Keys(r.blobs))) })
}

// SweepProjects moves the expired changes of projects to the trash, and works out what the rule that
// [floor.ReleaseAdvice] suggests would free. The two share a pass over the jobs, which is slow in a long history.
// Only if a project is old enough for that rule does a second pass find the content that is still in use.
func (k *Keeper) SweepProjects(ctx context.Context, now time.Time) error {
	policy, err := k.system.Policy(ctx)
	if err != nil {
		return err
	}
	advised := newRelease(advisedPolicy(policy.Retention), now)
	if err := k.expireChanges(ctx, &policy.Retention, now, advised.add); err != nil {
		return fmt.Errorf("remove expired changes: %w", err)
	}
	if err := k.measureRelease(ctx, advised); err != nil {
		return fmt.Errorf("measure the projects of old jobs: %w", err)
	}
	k.releasable.Store(advised.bytes)
	return nil
}

// advisedPolicy returns a policy with the rule that [floor.ReleaseAdvice] suggests. If keep needs no such rule, it
// returns an empty policy, which releases nothing.
func advisedPolicy(keep service.Retention) *service.Retention {
	var rule service.RetentionRule
	if i := slices.IndexFunc(keep.Rules, func(r service.RetentionRule) bool { return r.Specificity() == 0 }); i >= 0 {
		rule = keep.Rules[i]
	}
	if rule.Projects != 0 || rule.Jobs != 0 && rule.Jobs.D() <= floor.ReleaseAfter {
		return &service.Retention{}
	}
	rule.Projects = entropy.Duration(floor.ReleaseAfter)
	keep.Set(rule)
	return &keep
}

// Releasable returns the number of bytes that [Keeper.SweepProjects] found last.
func (k *Keeper) Releasable() int64 { return k.releasable.Load() }
