package retention

import (
	"context"
	"time"
)

// evidenceKept is how long the files of a job result that was not accepted are kept for inspection.
const evidenceKept = 7 * 24 * time.Hour

// packAfter is how long a small log file must be unchanged before it is moved into [artifact.PackedFile].
const packAfter = 24 * time.Hour

// sweep removes the old files of results that were not accepted, abandoned uploads, and the checkpoint files that no job
// can resume from. It also packs small log files into one file.
func (k *Keeper) sweep(ctx context.Context) {
	if !k.MayRemove("evidence and checkpoints") {
		return
	}
	n, err := k.store.Sweep(time.Now().Add(-evidenceKept))
	if err != nil {
		k.log.Warn("cannot remove old evidence", "error", err)
	}
	if n > 0 {
		k.log.Info("swept evidence", "assignments", n)
	}
	if _, err := k.store.PackLogs(ctx, time.Now().Add(-packAfter)); err != nil && ctx.Err() == nil {
		k.log.Warn("cannot pack small output files", "error", err)
	}
	if err := k.MeasureActorHistory(ctx, LargeHistory); err != nil && ctx.Err() == nil {
		k.log.Warn("cannot measure the history of actors", "error", err)
	}
	if n, err = k.system.SweepCheckpoints(ctx); err != nil {
		k.log.Warn("cannot remove unused checkpoints", "error", err)
	}
	if n > 0 {
		k.log.Info("swept checkpoints", "jobs", n)
	}
}
