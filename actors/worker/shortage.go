package worker

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// outOfResources reports whether err says that this worker has run out of something.
func outOfResources(err error) bool {
	return system.Shortage(err) || entropy.ErrorCode(err) == entropy.CodeDiskFull
}

// startPatiently hands acknowledged assignments to an executor, and repeats that while the
// worker is out of a resource. Heartbeats keep their leases meanwhile.
func (s *session) startPatiently(ctx context.Context, ex executor, items []supervisor.StartItem) ([]*entropy.Error, error) {
	errs, err := ex.start(ctx, items)
	if outOfResources(err) {
		s.n.log.Warn("the worker is out of a resource; jobs wait to start", slog.Any("error", err), slog.Int("count", len(items)))
	}
	for wait := newBackoff(); outOfResources(err) && wait.Wait(s.ctx); {
		for i := range items {
			items[i].Trust = s.n.slots.trust(items[i].Assignment.AssignmentID)
		}
		again, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		errs, err = ex.start(again, items)
		cancel()
	}
	return errs, err
}

// equipPatiently is equip for an assignment that may be acknowledged meanwhile. From then on
// it cannot be given back for free, so passing errors are waited out. The wait is bounded:
// the inputs may be too large for this worker's disk.
func (n *Node) equipPatiently(ctx context.Context, a *entropy.Assignment, acked *atomic.Bool) error {
	for t := newRetrier(); ; {
		err := n.equip(ctx, a)
		if err == nil || !acked.Load() || !passes(err) && !unreachable(err) || !t.again(time.Now(), true) || !t.wait.Wait(ctx) {
			return err
		}
		n.log.Warn("cannot prepare a job yet; trying again", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
		n.dropDir(a)
	}
}
