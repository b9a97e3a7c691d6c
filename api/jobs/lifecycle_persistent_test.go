package jobs

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

func (p *patient) fail(id core.AssignmentID, why Reason) {
	p.must(Complete{WorkerID: "w", NobodyLeft: true, AssignmentID: id, Outcome: OutcomeFailed, Reason: why})
}

func TestPersistentActorIsHeld(t *testing.T) {
	for name, fault := range map[string]func(*patient){
		"exit": func(p *patient) {
			id := p.start()
			p.must(ReadMail{AssignmentID: id, State: true, Handling: new(uint64(1))})
			p.fail(id, ReasonExit)
		},
		"worker error": func(p *patient) { p.fail(p.start(), ReasonWorkerError) },
		"loss":         func(p *patient) { p.must(EndLease{AssignmentID: p.start(), Cause: CauseRebooted}) },
		"late failure": func(p *patient) {
			id := p.start()
			p.must(EndLease{AssignmentID: id, Cause: CauseLeaseExpired, Silence: time.Minute, ReassignAfter: time.Minute})
			p.fail(id, ReasonExit)
		},
		"refusal": func(p *patient) {
			id := core.AssignmentID(fmt.Sprint("a", p.Attempt))
			p.must(Wake{})
			p.must(Assign{AssignmentID: id, WorkerID: "w"})
			p.must(GiveBack{AssignmentID: id, WorkerID: "w", Cause: CauseRefused, NobodyLeft: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPatient(t, JobSpec{Actor: true, Persistent: true})
			p.must(PutMail{Body: []byte("1")})
			for range 2 * MaxAttemptsKept {
				fault(p)
			}
			if !p.ActorHeld() || p.Actor.Rejected > 0 || p.WakeAt().Sub(p.now) < DefaultBackoffCap/2 {
				t.Fatalf("it is %s for %s with %+v", p.State, p.WakeAt().Sub(p.now), p.Actor)
			}
			if p.must(Unhold{}); p.State != Pending || !p.ActorHeld() {
				t.Fatalf("after a release, it is %s with %+v", p.State, p.Actor)
			}
			id := p.start()
			if p.must(SaveState{AssignmentID: id, Through: 1, Done: FinishMail{AssignmentID: id}}); p.ActorHeld() || p.Failures+p.Losses > 0 {
				t.Errorf("after progress, it has %d failures, %d losses and %+v", p.Failures, p.Losses, p.Actor)
			}
		})
	}
}

func TestHeldActorFollowsEditAndDeadline(t *testing.T) {
	deadline := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	p := newPatient(t, JobSpec{Actor: true, Persistent: true, NotAfter: &deadline, Retry: RetryPolicy{MaxAttempts: 1}})
	p.fail(p.start(), ReasonExit)
	if p.must(Edit{Change: SpecChange{Set: JobSpec{Command: []string{"fixed"}}}}); p.State != Pending {
		t.Errorf("after an edit, it is %s", p.State)
	}
	p.now = deadline
	if p.must(Wake{}); p.State != Failed || p.ActorHeld() {
		t.Errorf("after its deadline, it is %s with %+v", p.State, p.Actor)
	}
}

func TestSkipFencesTheRunningAttempt(t *testing.T) {
	p := newPatient(t, JobSpec{Actor: true, Persistent: true})
	p.must(PutMail{Body: []byte("1")})
	id := p.start()
	if err := p.try(SkipMail{Number: 2}); core.ErrorCode(err) != core.CodeConflict {
		t.Errorf("skip of a missing message: %v", err)
	}
	p.must(SkipMail{Number: 1})
	p.must(SkipMail{Number: 1})
	if err := p.try(SaveState{AssignmentID: id, Through: 1}); core.ErrorCode(err) != core.CodeSuperseded {
		t.Errorf("save with the skipped message: %v", err)
	}
	if p.fail(id, ReasonExit); p.State != Pending || p.Failures > 0 || p.Actor.Rejected != 1 {
		t.Errorf("it is %s with %+v", p.State, p.Actor)
	}
}
