package jobs

import (
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestRequeueCostsNoAttempt(t *testing.T) {
	p := newPatient(t, JobSpec{Retry: RetryPolicy{MaxAttempts: 1}})
	for range 3 {
		id := p.start()
		p.must(Requeue{})
		p.must(Requeue{})
		if x := p.Explain(p.now); !p.Holds(id) || !strings.Contains(x.Causes[0].Text, "requeued the job") {
			t.Fatalf("before its worker has stopped it: %s, %+v", p.State, x.Causes)
		}
		p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeStopped, Reason: ReasonPreempt, Message: "to make room"})
		if p.State != Pending || p.Failures+p.Losses > 0 || p.LastAttempt().Message != "stopped because a user requeued the job" {
			t.Fatalf("%s, %+v", p.State, p.LastAttempt())
		}
	}
}

func TestRequeueIsRefused(t *testing.T) {
	waiting, once, canceled := newPatient(t, JobSpec{}), newPatient(t, JobSpec{Retry: RetryPolicy{NoRetry: true}}), newPatient(t, JobSpec{})
	once.start()
	canceled.start()
	canceled.must(Cancel{})
	for name, p := range map[string]*patient{"waiting": waiting, "no retry": once, "being canceled": canceled} {
		if err := p.try(Requeue{}); core.ErrorCode(err) != core.CodeConflict {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRequeueOutlastsASilentWorker(t *testing.T) {
	for _, c := range []struct{ expires, returns bool }{{false, false}, {true, false}, {true, true}} {
		p := newPatient(t, JobSpec{})
		p.Spec.Batch = new(Batch)
		id := p.start()
		p.must(Requeue{})
		if c.expires {
			p.must(EndLease{AssignmentID: id, Cause: CauseWorkerLost})
		}
		if c.returns {
			if p.must(Reattach{AssignmentID: id, WorkerID: "w"}); p.stopReason(p.now) != ReasonPreempt {
				t.Error("the attempt that has returned is not stopped")
			}
		}
		p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeSucceeded})
		if p.State != Pending {
			t.Errorf("%+v: the job is %s", c, p.State)
		}
	}
}
