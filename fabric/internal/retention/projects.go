package retention

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/storagerows"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// releaseProjects moves the content that only expired projects hold to the trash, and counts it. In a dry run it only
// counts. A --here job ships the results of the jobs before it, so its project still holds those after they were pruned.
func (k *Keeper) releaseProjects(ctx context.Context, keep *service.Retention, cut journal.Cut, report *service.PruneReport) error {
	if !slices.ContainsFunc(keep.Rules, func(rule service.RetentionRule) bool { return rule.Projects > 0 }) {
		return nil
	}
	var released []int64
	policy, trees, blobs := expiries{{*keep, report.At}}, treeSet{}, map[string]bool{}
	err := k.journal.EachJob(ctx, func(no int64, j *entropy.Job) {
		if !cut.Gone[no] && j.FilesDeletedAt == nil && policy.release(j) { // the prune removes the files of the others anyway
			released = append(released, no)
			trees.addProjects(j)
		}
	})
	if err != nil || len(released) == 0 {
		return err
	}
	if err := trees.eachBlob(k.store, func(sum string) { blobs[sum] = true }); err != nil {
		return err
	}
	if err := keepUsed(ctx, k.journal.Reader, k.store, keep, policy, blobs); err != nil {
		return err
	}
	var stored []string
	for sum := range blobs {
		if size, ok := k.store.Size(sum); ok {
			stored = append(stored, sum)
			report.Files, report.FileBytes, report.Bytes = report.Files+1, report.FileBytes+size, report.Bytes+size
		}
	}
	if report.DryRun {
		return nil
	}
	if err := k.notePruned(*report, 0, time.Time{}); err != nil { // first, so that after a crash the files do not count as lost
		return err
	}
	defer k.system.Removed(nil)
	if err := k.journal.Storage().Expired(ctx, storagerows.Trees, released); err != nil {
		return err
	}
	return guarded(cut, func() error { return k.store.Trash(stored) })
}
