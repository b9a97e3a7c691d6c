package fabric

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// trashKept is how long deleted content stays on disk after anybody last asked for it: a job
// with the same content may be about to be recorded.
const trashKept = 2 * time.Minute

// emptyTrash removes deleted content and old unused uploads, until ctx ends.
func (c *Control) emptyTrash(ctx context.Context) {
	tick := time.NewTicker(trashKept / 2)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := c.emptyTrashAt(ctx, time.Now()); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("cannot remove deleted files; retrying in a minute", "error", err)
		}
	}
}

func (c *Control) emptyTrashAt(ctx context.Context, now time.Time) error {
	if err := c.store.TrashUploads(now.Add(-unnamedKept)); err != nil {
		return err
	}
	return c.store.EmptyTrash(now.Add(-trashKept), func(unused map[string]bool) error { return spareUsed(ctx, c.journal.Reader, c.store, unused) })
}

// spareUsed deletes from a set of hashes those that a job, a schedule or an array still uses.
func spareUsed(ctx context.Context, r *journal.Reader, store tree.Store, unused map[string]bool) error {
	trees, spare := treeSet{}, func(sum string) { delete(unused, sum) }
	// Schedules and arrays come first: a job that one of them creates meanwhile is seen below.
	err := r.Documents(ctx, entropy.KindSchedule, func(d entropy.Document) error {
		trees.addContent(&entropy.Job{Spec: d.(*entropy.Schedule).Job}, spare)
		return nil
	})
	if err != nil {
		return err
	}
	arrays, err := r.UnmadeArrays(ctx)
	if err != nil {
		return err
	}
	for _, a := range arrays {
		trees.addContent(&entropy.Job{Spec: a.Spec}, spare)
	}
	err = r.EachJob(ctx, func(_ int64, j *entropy.Job) {
		if j.FilesDeletedAt == nil {
			trees.addContent(j, spare)
		}
	})
	if err != nil {
		return err
	}
	return trees.eachBlob(store, spare)
}
