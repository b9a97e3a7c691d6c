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

func TestOnlyABrokenActorFailsOnMessages(t *testing.T) {
	for _, c := range []struct {
		stateful              bool
		batch, rejected, read int
		reason                Reason
	}{{true, 1, maxStrikes, maxStrikes, ReasonExit}, {true, 1, maxStrikes, maxStrikes, ReasonTimeout}, {true, 2, 0, 0, ReasonExit}, {false, 1, 0, 1, ReasonExit}} {
		p := newPatient(t, JobSpec{Actor: true})
		for !p.State.Terminal() && p.Attempt < 100 {
			id := p.start()
			p.must(PutMail{Body: []byte("1")})
			p.must(PutMail{Body: []byte("2")})
			p.must(ReadMail{AssignmentID: id, Through: uint64(p.ActorRecord().Rejected + c.batch), State: c.stateful})
			if c.stateful { // saving the state at each start does not count as progress
				p.must(SaveState{AssignmentID: id, Through: p.Actor.LastRejected, Done: FinishMail{AssignmentID: id}})
				p.must(ReadMail{AssignmentID: id, Handling: new(p.Actor.Read)})
			}
			p.must(Complete{WorkerID: "w", AssignmentID: id, Outcome: OutcomeFailed, Reason: c.reason})
		}
		if p.State != Failed || p.Actor.Rejected != c.rejected || p.Actor.Unread != 2*p.Attempt-c.read {
			t.Errorf("%+v: it is %s with %+v", c, p.State, p.Actor)
		}
	}
}
