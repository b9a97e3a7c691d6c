package supervisor

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
)

// A very short job takes less time to run than the calls and the control plane's commit that start the next job. The
// exits of such jobs are therefore reported in batches, so that the next jobs share that overhead.
const (
	briefRun = 15 * time.Millisecond // a run younger than this is expected to end soon
	endsWait = 3 * time.Millisecond  // how long to wait for such runs after a brief run has ended
)

// Ends returns the assignments that have ended; see [spool.Spool.Ends].
func (e *Engine) Ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error) {
	ids, last, err := e.spool.Ends(ctx, after)
	if err != nil || !e.lastWasBrief.Load() {
		return ids, last, err
	}
	ctx, cancel := context.WithTimeout(ctx, endsWait)
	defer cancel()
	for e.expectsEnd(ids) {
		more, newest, err := e.spool.Ends(ctx, last)
		if err != nil { // timed out, or the next call will return the same error
			break
		}
		ids, last = append(ids, more...), newest
	}
	return ids, last, nil
}

// expectsEnd reports whether another run is likely to end soon, because it started less than briefRun ago. It ignores
// the listed runs, which have already ended.
func (e *Engine) expectsEnd(ended []entropy.AssignmentID) (expects bool) {
	const enough = 16 // batch size at which waiting stops
	if len(ended) >= enough {
		return false
	}
	since := boottime.Now() - briefRun
	e.runs.Range(func(_, v any) bool {
		r, ok := v.(*run)
		expects = ok && r.clock.began > since && !slices.Contains(ended, r.item.Assignment.AssignmentID)
		return !expects
	})
	return expects
}

// growStack grows a new goroutine's stack to the size that it will need, in one step. Gradual growth would copy and
// adjust all frames at every step.
//
//go:noinline
func growStack() {
	var frame [12 << 10]byte
	touch(frame[:])
}

//go:noinline
func touch([]byte) {}
