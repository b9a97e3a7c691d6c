package retention

import (
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// trashKept is how long deleted content stays on disk after its last use: a job that refers to the same content may be
// about to be recorded.
const trashKept = 2 * time.Minute

// These apply while disk space is short.
const (
	shortInterval  = 5 * time.Second  // how often the trash is emptied
	shortTrashKept = 30 * time.Second // replaces trashKept
	abandonedAfter = 10 * time.Minute // how long an interrupted upload can be resumed
)

// runTrash empties the trash every minute, and sooner while disk space is short, until ctx ends. Removing anything
// requires reading every job, so with enough space it spends at most a tenth of its time on that.
func (k *Keeper) runTrash(ctx context.Context) {
	for next := time.Now().Add(trashKept / 2); retry.Sleep(ctx, shortInterval) == nil; {
		short, err := k.store.MakeRoom(time.Now().Add(-abandonedAfter))
		if short {
			err = errors.Join(err, k.emptyTrash(ctx, time.Now(), shortTrashKept))
		} else if now := time.Now(); now.After(next) {
			err = k.EmptyTrash(ctx, now)
			next = now.Add(max(trashKept/2, 10*time.Since(now)))
		}
		if err != nil && ctx.Err() == nil {
			k.log.Warn("cannot remove deleted files; retrying in a minute", "error", err)
			_ = retry.Sleep(ctx, time.Minute) // the loop checks ctx
		}
	}
}

// EmptyTrash removes deleted content and old unused uploads, treating now as the current time.
func (k *Keeper) EmptyTrash(ctx context.Context, now time.Time) error {
	return k.emptyTrash(ctx, now, trashKept)
}

func (k *Keeper) emptyTrash(ctx context.Context, now time.Time, kept time.Duration) error {
	if err := k.store.TrashUploads(now.Add(-unreferencedTTL)); err != nil {
		return err
	}
	return k.store.EmptyTrash(now.Add(-kept), func(unused map[string]bool) error {
		policy, err := k.system.Policy(ctx)
		if err != nil {
			return err
		}
		return keepUsed(ctx, k.journal.Reader, k.store, &policy.Retention, k.applied(), unused)
	})
}

// keepUsed deletes from a set of hashes those that a job, a schedule, a kind or an array still uses.
func keepUsed(ctx context.Context, r *journal.Reader, store tree.Store, keep *service.Retention, applied expiries, unused map[string]bool) error {
	trees, spare := treeSet{}, func(sum string) { delete(unused, sum) }
	// Scan schedules, kinds and arrays first, so that the scan of jobs below sees any job that they create meanwhile.
	err := r.Documents(ctx, schedules.KindSchedule, func(d core.Document) error {
		trees.addContent(&entropy.Job{Spec: d.(*schedules.Schedule).Job}, spare)
		return nil
	})
	if err != nil {
		return err
	}
	err = r.Documents(ctx, jobs.KindActorKind, func(d core.Document) error {
		trees.addContent(&entropy.Job{Spec: d.(*jobs.ActorKind).Spec}, spare)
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
	var needed map[int64]bool
	if len(applied) > 0 {
		if needed, err = r.Needed(ctx); err != nil {
			return err
		}
	}
	err = r.EachJob(ctx, func(no int64, j *entropy.Job) {
		if j.FilesDeletedAt == nil {
			trees.addInputs(j, applied.release(j) && !keep.Pins(j), spare)
			if !applied.cover(j, filesAge) || keep.Pins(j) || needed[no] {
				trees.addResults(j, spare)
			}
		}
	})
	if err != nil {
		return err
	}
	return trees.eachBlob(store, spare)
}
