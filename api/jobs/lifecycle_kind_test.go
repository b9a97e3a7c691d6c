package jobs

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// subject is a job that a test changes by commands.
type subject struct {
	*testing.T
	job *Job
}

func (s *subject) do(c JobCommand) Decision {
	s.Helper()
	decision, err := s.job.Decide(c, time.Unix(1000, 0))
	if err == nil {
		s.job, err = s.job.Next(decision.Events)
	}
	if err != nil {
		s.Fatal(err)
	}
	return decision
}

var accountKind = ActorKind{Owner: "person:ann", Spec: JobSpec{Command: []string{"first"}, Actor: true, Persistent: true}}

func newAccount(t *testing.T) *subject {
	s, spec := &subject{t, &Job{ID: "a"}}, accountKind.Spec
	spec.Named = &ActorName{"account", "x"}
	s.do(Submit{Spec: spec, Principal: accountKind.Owner})
	return s
}

func TestDeployOnlyEndsABackoffUnlessTheOwnerChanges(t *testing.T) {
	s, kind := newAccount(t), accountKind
	if kind.Spec.Command = []string{"second"}; !s.do(Redefine{&kind}).Repeat {
		t.Error("a deploy has changed a sleeping actor")
	}
	for _, owner := range []string{"person:ann", "person:ben"} {
		for range DefaultMaxAttempts {
			s.do(Unhold{})
			s.do(FailTurn{Kind: &kind.Spec, Message: "a bug"})
		}
		kind.Owner = owner
		if s.do(Redefine{&kind}); s.job.State != Scheduled || !s.job.ActorHeld() || s.job.Principal != owner {
			t.Errorf("the actor is %s, and belongs to %s", s.job.State, s.job.Principal)
		}
	}
	if s.job.Spec.Command[0] != "second" {
		t.Errorf("it keeps the former owner's spec %+v", s.job.Spec)
	}
}

// An upgrade parks an actor whose attempt is still running somewhere. That attempt can then neither return nor end the job.
func TestParkedActorIgnoresItsLastAttempt(t *testing.T) {
	s := newAccount(t)
	s.job, _ = s.job.Next([]JobEvent{{Type: JobEligible}})
	s.do(Assign{AssignmentID: "1", WorkerID: "w", Acked: true})
	s.do(Park{})
	stop := s.do(Reattach{AssignmentID: "1", WorkerID: "w"})
	late := s.do(Complete{WorkerID: "w", AssignmentID: "1", Outcome: OutcomeSucceeded})
	if stop.Verdict != VerdictStop || late.Verdict != VerdictSuperseded || s.job.State != Scheduled || s.job.Lease != nil {
		t.Errorf("the verdicts are %s and %s, and the actor is %s", stop.Verdict, late.Verdict, s.job.State)
	}
}

func TestRunnerIsRetriedOnlyUntilItServes(t *testing.T) {
	const attempt core.AssignmentID = "1"
	for _, c := range []struct {
		end           JobCommand
		early, served State
	}{
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeSucceeded}, Retrying, Succeeded},
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeFailed, Reason: ReasonExit, Snooze: true}, Retrying, Succeeded},
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeFailed, Reason: ReasonExit, Permanent: true}, Retrying, Failed},
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeFailed, Reason: ReasonTimeout}, Retrying, Failed},
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeStopped, Reason: ReasonPreempt}, Pending, Canceled},
		{Complete{WorkerID: "w", AssignmentID: attempt, Outcome: OutcomeFailed, Reason: ReasonWorkerError, Eligible: 2}, Retrying, Canceled},
		{EndLease{AssignmentID: attempt, Cause: CauseWorkerLost, ReassignAfter: time.Hour, Silence: time.Second}, Lost, Canceled},
	} {
		for served, want := range map[bool]State{false: c.early, true: c.served} {
			s := &subject{t, &Job{ID: core.JobID(runnerid.New("x"))}}
			s.do(Submit{Spec: JobSpec{Name: "account/", Command: []string{"true"}, Actor: true, Persistent: true}})
			if s.do(Assign{AssignmentID: attempt, WorkerID: "w", Acked: true}); served {
				s.do(ReadMail{AssignmentID: attempt, State: true})
			}
			if s.do(c.end); s.job.State != want || s.job.RunnerOf() != "account" {
				t.Errorf("after %+v, a runner that has served=%t is %s, want %s", c.end, served, s.job.State, want)
			}
		}
	}
}
