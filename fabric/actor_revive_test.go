package fabric_test

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/job"
)

var reviveCounter = job.DefineActor[int, int]("counter")

// countingLab has the actor counter/ann, which has counted to 50 and has a timer.
func countingLab(t *testing.T) (*agingLab, entropy.JobID) {
	l := newAgingLab(t, reviveCounter.Handle(func(turn *job.Turn, n *int, m int) (any, error) {
		if *n == 0 {
			turn.Timer("later", 100*oneDay, 1)
		}
		*n += m
		return *n, nil
	}))
	for range 50 {
		l.must(reviveCounter.Named("ann").Ask(l.ctx, l.client, 1, nil))
	}
	j, err := l.client.NamedActor(l.ctx, "", jobs.ActorName{Kind: "counter", Name: "ann"})
	l.must(err)
	return l, l.until(j.ID, (*entropy.Job).Sleeping).ID
}

// A canceled actor can be brought back after its history was pruned and the journal repaired, but not once its job is gone.
func TestReviveAndRetention(t *testing.T) {
	l, old := countingLab(t)
	l.pruneAfter(11, old)
	l.ok(l.client.Cancel(l.ctx, old, entropy.Operation{}))
	l.pruneAfter(9, old)
	l.reopen()
	j, err := l.client.Retry(l.ctx, old, entropy.Operation{})
	if l.must(err); len(j.ActorRecord().Timers) != 1 {
		t.Errorf("the timers are %+v", j.ActorRecord().Timers)
	}
	if gone, _ := l.pruneAfter(11, j.ID); gone != 1 {
		t.Errorf("%d jobs were pruned, want the canceled one", gone)
	}
	l.until(j.ID, (*entropy.Job).Sleeping)
	l.reopen()
	var n int
	if l.must(reviveCounter.Named("ann").Ask(l.ctx, l.client, 1, &n)); n != 51 {
		t.Errorf("the count is %d, want 51", n)
	}
	if _, err := l.client.Retry(l.ctx, old, entropy.Operation{}); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("retrying a pruned job gave %v", err)
	}

	l.ok(l.client.Cancel(l.ctx, l.until(j.ID, (*entropy.Job).Sleeping).ID, entropy.Operation{}))
	l.ok(l.client.DeleteFiles(l.ctx, j.ID))
	if _, err := l.client.Retry(l.ctx, j.ID, entropy.Operation{}); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("retrying an actor whose files were deleted gave %v", err)
	}
}
