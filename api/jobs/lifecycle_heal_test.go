package jobs

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// patient is a job under test that runs on one worker.
type patient struct {
	*testing.T
	*Job
	now time.Time
}

func newPatient(t *testing.T, s JobSpec) *patient {
	p := &patient{T: t, Job: &Job{ID: "j"}, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.Command = []string{"x"}
	p.must(Submit{Spec: s, SpecHash: "h"})
	return p
}

func (p *patient) try(c JobCommand) error {
	p.now = p.now.Add(time.Hour)
	d, err := p.Decide(c, p.now)
	if err == nil {
		p.Job, err = p.Next(d.Events)
	}
	return err
}

func (p *patient) must(c JobCommand) {
	p.Helper()
	if err := p.try(c); err != nil {
		p.Fatal(err)
	}
}

func (p *patient) start() core.AssignmentID {
	id := core.AssignmentID(fmt.Sprint("a", p.Attempt))
	p.must(Wake{})
	p.must(Assign{AssignmentID: id, WorkerID: "w", Incarnation: 1, TTL: time.Minute})
	p.must(Ack{AssignmentID: id, WorkerID: "w"})
	return id
}

func TestRefundedFailuresStillEndABrokenJob(t *testing.T) {
	for _, c := range []struct {
		retry    RetryPolicy
		attempts int
	}{{RetryPolicy{}, DefaultMaxAttempts + MaxFailureRefunds}, {RetryPolicy{NoRetry: true}, 1}, {RetryPolicy{MaxAttempts: 1}, 1}} {
		p := newPatient(t, JobSpec{Retry: c.retry})
		for !p.State.Terminal() && p.Attempt < 20 {
			id := p.start()
			p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeFailed})
			p.must(RefundFailure{id})
			p.must(RefundFailure{id})
		}
		if p.State != Failed || p.Attempt != c.attempts {
			t.Errorf("%+v: %s after %d attempts", c.retry, p.State, p.Attempt)
		}
	}
}

func TestAStuckJobKeepsItsLeaseUntilItHasStopped(t *testing.T) {
	p := newPatient(t, JobSpec{})
	if err := p.try(RestartStuck{AssignmentID: p.start()}); core.ErrorCode(err) != core.CodeConflict {
		t.Fatalf("a job that did not allow it: %v", err)
	}
	p = newPatient(t, JobSpec{RestartStuck: true})
	for range MaxStuckRestarts {
		id := p.start()
		p.must(RestartStuck{AssignmentID: id, Message: "evidence"})
		if p.State != Running || !p.Holds(id) {
			t.Fatalf("it is %s before its worker has stopped it", p.State)
		}
		p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeStopped, Reason: ReasonPreempt, Message: "to make room"})
		if p.State != Pending || p.Failures+p.Losses > 0 || len(p.FailedOn()) != 1 || p.LastAttempt().Message != "stopped because it was stuck: evidence" {
			t.Fatalf("%s, %+v", p.State, p.LastAttempt())
		}
	}
	if err := p.try(RestartStuck{AssignmentID: p.start()}); core.ErrorCode(err) != core.CodeConflict {
		t.Fatalf("one restart too many: %v", err)
	}
}

func TestARestrictionNeverUndoesWhatAPersonDid(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	w := &Worker{ID: "w", State: WorkerAlive}
	apply := func(events []WorkerEvent) {
		for _, e := range events {
			if err := w.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
	}
	r := Restriction{Kind: RestrictQuarantined, Tenant: "a", Since: now, Probation: 3}
	lifted := r
	lifted.Probation = 0
	apply(w.Restrict(r, true, now))
	apply(w.Mark(WorkerWasQuarantined, "by hand", core.Operation{}, now))
	if apply(w.Restrict(lifted, false, now)); !w.Quarantined || w.Restrictions != nil {
		t.Fatalf("after the end of the restriction: %+v", w)
	}
	apply(w.Restrict(r, true, now))
	apply(w.Mark(WorkerResumed, "", core.Operation{}, now))
	if apply(w.Restrict(r, false, now)); w.Restrictions != nil {
		t.Fatalf("a late trial result restricted a resumed worker: %+v", w)
	}
}
