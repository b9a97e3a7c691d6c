package fabric

import (
	"context"
	"time"
)

// evidenceKept is how long the files of completions that were not accepted are kept.
const evidenceKept = 7 * 24 * time.Hour

// packAfter is how long nobody has added to output before it is packed.
const packAfter = 24 * time.Hour

// checkpointsKept is how long the checkpoints of a job that failed or was canceled
// are kept.
const checkpointsKept = 7 * 24 * time.Hour

// sweep removes old evidence, abandoned uploads and the checkpoints of jobs that
// have ended, now and once a day.
func (c *Control) sweep(ctx context.Context) {
	day := time.NewTicker(24 * time.Hour)
	defer day.Stop()
	for {
		if !c.mayRemove("evidence and checkpoints") {
			select {
			case <-day.C:
				continue
			case <-ctx.Done():
				return
			}
		}
		n, err := c.store.Sweep(time.Now().Add(-evidenceKept))
		if err != nil {
			c.cfg.Logger.Warn("cannot remove old evidence", "error", err)
		}
		if n > 0 {
			c.cfg.Logger.Info("swept evidence", "assignments", n)
		}
		if _, err := c.store.PackLogs(ctx, time.Now().Add(-packAfter)); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("cannot pack small output files", "error", err)
		}
		if n, err = c.system.SweepCheckpoints(ctx, time.Now().Add(-checkpointsKept)); err != nil {
			c.cfg.Logger.Warn("cannot remove old checkpoints", "error", err)
		}
		if n > 0 {
			c.cfg.Logger.Info("swept checkpoints", "jobs", n)
		}
		select {
		case <-day.C:
		case <-ctx.Done():
			return
		}
	}
}

// scrub looks for damage in the whole journal, once after the start.
func (c *Control) scrub(ctx context.Context) {
	if err := c.journal.Scrub(ctx); err != nil && ctx.Err() == nil {
		c.cfg.Logger.Error("the journal failed verification", "error", err)
	}
}
