package jobs

import (
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestAttemptFromBeforeARestoreIsFenced(t *testing.T) {
	p := newPatient(t, JobSpec{Actor: true, Checkpoint: &CheckpointPolicy{}, Retry: RetryPolicy{MaxAttempts: 1}})
	id := p.start()
	p.must(Requeue{})
	p.must(Requeue{Restored: true})
	p.must(PutMail{Body: []byte("1")})
	for _, c := range []JobCommand{SaveState{AssignmentID: id, Through: 1}, ReplyToMail{AssignmentID: id, Number: 1}, AskCheckpoint{AssignmentID: id, WorkerID: "w"}} {
		if err := p.try(c); core.ErrorCode(err) != core.CodeSuperseded {
			t.Errorf("%T: %v", c, err)
		}
	}
	p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeSucceeded})
	p.must(ReplyToMail{AssignmentID: p.start(), Number: 1})
}

func TestActorWithStateIsHeld(t *testing.T) {
	for name, c := range map[string]struct {
		retry               RetryPolicy
		stateful, permanent bool
		handler             string
		held                bool
	}{
		"with a state":       {stateful: true, held: true},
		"without a state":    {},
		"a permanent error":  {stateful: true, permanent: true, handler: "h"},
		"a missing image":    {stateful: true, permanent: true, held: true},
		"a final exit code":  {stateful: true, retry: RetryPolicy{NonRetryable: []int{1}}},
		"must not run twice": {stateful: true, retry: RetryPolicy{NoRetry: true}},
	} {
		p := newPatient(t, JobSpec{Actor: true, Retry: c.retry, Handler: c.handler})
		p.must(PutMail{Body: []byte("1")})
		for !p.State.Terminal() && p.Attempt < 20 {
			id := p.start()
			p.must(ReadMail{AssignmentID: id, Through: 1, State: c.stateful, Handling: new(uint64(1))})
			p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeFailed, Reason: ReasonExit, ExitCode: new(1), Permanent: c.permanent})
		}
		if p.ActorHeld() != c.held || (p.State == Failed) == c.held || p.Actor.Rejected > 0 {
			t.Errorf("%s: it is %s with %+v", name, p.State, p.Actor)
		}
		if !c.held {
			continue
		}
		if p.must(SkipMail{Number: 1}); p.ActorHeld() || p.State != Pending {
			t.Errorf("after a skip, it is %s with %+v", p.State, p.Actor)
		}
	}
}
