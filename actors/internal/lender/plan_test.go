package lender

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// A worker that is killed while a runner starts is excluded for that runner. If the other workers are full, the runner
// would wait for ever, and keep the kind from starting another.
func TestLostRunnerWithoutAPlaceIsReplaced(t *testing.T) {
	for losses, stops := range []int{0, 1} {
		var now time.Duration
		l := New(Config{Clock: func() time.Duration { return now }, TurnTimeout: func(*entropy.Job) time.Duration { return 0 }, Replan: func() {}})
		l.RunnerChanged(&entropy.Job{ID: entropy.JobID(runnerid.New(entropy.NewID())), Spec: entropy.JobSpec{Name: "k/"}, State: entropy.Pending, Losses: losses})
		if p := l.Plan(); len(p.Stop) > 0 {
			t.Errorf("after %d losses, it gets no time to find a place", losses)
		}
		now += orderRetry
		if p := l.Plan(); len(p.Stop) != stops {
			t.Errorf("after %d losses, the plan stops %v", losses, p.Stop)
		}
	}
}
