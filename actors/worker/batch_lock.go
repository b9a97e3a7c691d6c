package worker

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/dirlock"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// checkUnlocked returns an error if another attempt of a job is still running in the submitter's directory. ACKing the
// new attempt would supersede the running one. As long as no ACK is sent, the running attempt's worker can still get
// the job back. The time that the check takes is subtracted from a.AckTimeout.
func (n *Node) checkUnlocked(ctx context.Context, a *jobs.Assignment) error {
	if dirid.ChosenMode(&a.Spec) != dirid.InPlace {
		return nil
	}
	lock := dirlock.For(a, n.conf.Name, n.accounts.equivalentTo(a))
	if lock == nil {
		return nil
	}
	began, budget := time.Now(), acceptBudget(a)
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	if holder := lock.Holder(ctx); holder != "" {
		return entropy.Errorf(entropy.CodeUnavailable, "%s%s", holder, reasons.LockWait)
	}
	a.AckTimeout = entropy.Duration(2*budget - min(time.Since(began), budget))
	return nil
}
