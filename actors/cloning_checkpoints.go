package actors

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A retry that directly follows a cancel waits for a small checkpoint to arrive.
const (
	checkpointWait = 5 * time.Second
	checkpointPoll = 100 * time.Millisecond
)

// inheritance returns a copy of old's checkpoints for a job that resumes from them, with their origin set. It fails
// while a live worker is still uploading the newest.
func (c *cloning) inheritance(ctx context.Context, old *entropy.Job) (_ []jobs.Checkpoint, err error) {
	for {
		w, _ := c.s.registry.Info(shipped.CheckpointSender(old))
		lostSpool := w.Spooled == 0 && w.LastHeartbeat != nil && w.LastHeartbeat.After(old.FinishedAt.Add(c.s.cfg.LeaseTTL))
		if w.State != jobs.WorkerAlive || lostSpool {
			break
		}
		if c.waited += checkpointPoll; c.waited > checkpointWait || retry.Sleep(ctx, checkpointPoll) != nil {
			return nil, entropy.Errorf(entropy.CodeConflict, "cannot resume job %s yet: worker %s is still uploading its last checkpoint", shipped.Name(old), w.ID).
				WithHint("try again when entropy job %s no longer shows files in transit", shipped.Name(old))
		}
		if old, err = c.s.jobs.Find(ctx, old.ID); err != nil {
			return nil, err
		}
	}
	list := slices.Clone(old.Checkpoints)
	for i := range list {
		list[i].From = cmp.Or(list[i].From, old.ID)
	}
	return list, nil
}
