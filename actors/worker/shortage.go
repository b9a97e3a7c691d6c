package worker

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/transfer"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// outOfResources reports whether err is a local shortage, such as of memory, file descriptors or disk space.
func outOfResources(err error) bool {
	return system.Shortage(err) || entropy.ErrorCode(err) == entropy.CodeDiskFull
}

// startWithRetry hands acknowledged assignments to an executor, and repeats that while the
// worker is out of a resource. Heartbeats keep their leases meanwhile.
func (s *session) startWithRetry(ctx context.Context, ex executor, items []supervisor.StartItem) ([]*entropy.Error, error) {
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

// equipWithRetry calls equip to fetch the inputs of an assignment, which may be ACKed meanwhile. After the ACK, giving up costs
// the job an attempt, so it retries transient errors. Retries are bounded, because the inputs may never fit on this disk.
func (n *Node) equipWithRetry(ctx context.Context, a *entropy.Assignment, acked *atomic.Bool) error {
	_, size := inputTotals(&a.Spec)
	for t := newRetrier(); ; {
		transfer.Of(ctx).Reset(0, size)
		err := n.equip(ctx, a)
		if err != nil && acked.Load() && slurm.IsTransitWait(err.Error()) && t.wait.Wait(ctx) {
			n.dropDir(a)
			continue
		}
		if err == nil || !acked.Load() || !isTransient(err) && !unreachable(err) || !t.again(time.Now(), true) || !t.wait.Wait(ctx) {
			return err
		}
		n.log.Warn("cannot prepare a job yet; trying again", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
		n.dropDir(a)
	}
}
