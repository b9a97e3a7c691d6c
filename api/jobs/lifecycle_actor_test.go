package jobs

import (
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestAttemptFromBeforeARestoreIsFenced(t *testing.T) {
	p := newPatient(t, JobSpec{Actor: true, Checkpoint: &CheckpointPolicy{}, Retry: RetryPolicy{MaxAttempts: 1}})
	id := p.start()
	p.must(Requeue{Restored: true})
	p.must(PutMail{Body: []byte("1")})
	for _, c := range []JobCommand{SaveState{AssignmentID: id, Through: 1}, ReplyToMail{AssignmentID: id, Number: 1}, AskCheckpoint{AssignmentID: id, WorkerID: "w"}} {
		if err := p.try(c); core.ErrorCode(err) != core.CodeSuperseded {
			t.Errorf("%T: %v", c, err)
		}
	}
	p.must(Complete{WorkerID: "w", Completion: Completion{AssignmentID: id, Outcome: OutcomeFailed}})
	p.must(ReplyToMail{AssignmentID: p.start(), Number: 1})
}

func TestOnlyABrokenActorFailsOnMessages(t *testing.T) {
	for saves, want := range map[bool]int{true: maxStrikes, false: 0} {
		p := newPatient(t, JobSpec{Actor: true})
		for !p.State.Terminal() && p.Attempt < 100 {
			id := p.start()
			if p.must(PutMail{Body: []byte("1")}); saves {
				p.must(SaveState{AssignmentID: id, Done: FinishMail{AssignmentID: id}})
			}
			p.must(ReadMail{AssignmentID: id, Through: uint64(p.ActorRecord().Rejected + 1)})
			p.must(Complete{WorkerID: "w", Completion: Completion{AssignmentID: id, Outcome: OutcomeFailed}})
		}
		if p.State != Failed || p.Actor.Rejected != want || p.Actor.Unread != p.Attempt-want-1 {
			t.Errorf("with state %t: it is %s with %+v", saves, p.State, p.Actor)
		}
	}
}
