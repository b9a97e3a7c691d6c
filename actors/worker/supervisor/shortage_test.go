package supervisor

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A job's start is retried while the host is short of a resource, such as disk space. After shortageWait, the job goes
// back to the control plane without counting as a failure. A --no-retry job keeps waiting instead.
func TestStartWaitsForResources(t *testing.T) {
	e := testEngine(t, t.TempDir())
	e.shortageWait = -1
	for _, noRetry := range []bool{false, true} {
		r := testRun(e, sh("a", "true"))
		r.clock.assignment, r.clock.watch = &r.item.Assignment, e.watch
		r.item.Assignment.Spec.Retry.NoRetry = noRetry
		errs := []error{workerFault(unix.ENOSPC), unix.EAGAIN, nil}
		err := r.shortage.retry(func() (err error) { err, errs = errs[0], errs[1:]; return err })
		if noRetry {
			if err != nil || len(r.shortage.note()) != 1 {
				t.Errorf("with --no-retry: %v, notes %q", err, r.shortage.note())
			}
			continue
		}
		var c jobs.Completion
		if r.broken(&c, err); c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonContract {
			t.Errorf("%+v", c)
		}
	}
}

// testRun returns a run that has not begun.
func testRun(e *Engine, it StartItem) *run {
	return newRun(e, &it, e.root.Dir(it.Assignment.AssignmentID), nil)
}
