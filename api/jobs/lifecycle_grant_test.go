package jobs

import (
	"strings"
	"testing"
	"time"
)

var firstGrant = Assign{AssignmentID: "g", WorkerID: "w", Incarnation: 1, TTL: time.Minute, Grant: Grant{Pool: 1, Slots: 1}}

var (
	grantReturned = GiveBack{AssignmentID: "g", WorkerID: "w", Cause: CauseTransient}
	grantExpired  = EndLease{AssignmentID: "g", Cause: CauseLeaseExpired}
)

func granted(t *testing.T, commands ...JobCommand) *patient {
	t.Helper()
	p := newPatient(t, JobSpec{Batch: &Batch{}})
	p.must(firstGrant)
	for _, c := range commands {
		p.must(c)
	}
	return p
}

func TestJobsThatKeepTheAck(t *testing.T) {
	for name, s := range map[string]JobSpec{
		"no retry": {Retry: RetryPolicy{NoRetry: true}}, "one loss": {Retry: RetryPolicy{MaxLosses: 1}}, "key": {ConcurrencyKey: "k"},
		"stop": {Disconnect: Disconnect{Worker: DisconnectStop}}, "discard": {Disconnect: Disconnect{LateResult: LateDiscard}},
		"GPU": {Resources: Resources{ResourceGPU: Unit}}, "nodes": {Nodes: &Nodes{Most: 2}}, "console": {Console: &Console{}},
		"actor": {Actor: true}, "input": {Inputs: []Input{{}}}, "large": {Env: map[string]string{"A": strings.Repeat("a", maxGrantedSpec)}},
	} {
		if p := newPatient(t, s); p.Grantable() || p.try(firstGrant) == nil {
			t.Errorf("%s: it was granted", name)
		}
	}
}

func TestReturnedGrantIsNoAttempt(t *testing.T) {
	for name, commands := range map[string][]JobCommand{
		"returned":         {grantReturned},
		"three times":      {grantReturned, firstGrant, grantReturned, firstGrant, grantReturned},
		"after its loss":   {grantExpired, grantReturned},
		"while awaited":    {EndLease{AssignmentID: "g", Cause: CauseLeaseExpired, Silence: time.Minute, ReassignAfter: 99 * time.Hour}, grantReturned},
		"registered again": {EndLease{AssignmentID: "g", Cause: CauseForgotten, Before: 2}, grantReturned},
	} {
		p := granted(t, commands...)
		if a := p.next(); a.Attempt != 1 || a.Restarts != 0 || p.Losses+p.Failures != 0 || len(p.Attempts) != 1 || p.Message != "" {
			t.Errorf("%s: %+v", name, p.Job)
		}
	}
}

func TestLostGrant(t *testing.T) {
	for _, end := range []EndLease{grantExpired, {Cause: CauseRebooted, Before: 2}, {Cause: CauseWorkerLost},
		{Cause: CauseForgotten, Before: 2, Unproven: true}, {Cause: CauseForgotten, Before: 2}} {
		end.AssignmentID = "g"
		p := granted(t, end, Wake{})
		if p.State != Pending || p.Losses != 0 || p.Grantable() || p.Retried() || !strings.Contains(p.Attempts[0].Message, "may have started") {
			t.Errorf("%+v: %+v", end, p.Job)
		}
		if a := p.next(); a.Attempt != 2 || a.Restarts != 1 {
			t.Errorf("%+v: the next is %+v", end, a)
		}
	}
	for state, word := range map[State]JobCommand{
		Succeeded: Complete{WorkerID: "w", Completion: Completion{AssignmentID: "g", Outcome: OutcomeSucceeded}},
		Running:   Reattach{AssignmentID: "g", WorkerID: "w", Incarnation: 1, TTL: time.Minute},
	} {
		if p := granted(t, grantExpired, word); p.State != state || p.Attempts[0].StartedAt == nil {
			t.Errorf("after %T: %+v", word, p.Job)
		}
	}
}

func TestCanceledGrantAwaitsItsWorker(t *testing.T) {
	p := granted(t, Cancel{})
	if d, err := p.Decide(Ack{AssignmentID: "g", WorkerID: "w"}, p.now); p.State != Assigned || err != nil || d.Stop != ReasonCancel {
		t.Errorf("it is %s; its start is answered with %+v, %v", p.State, d, err)
	}
	if p = granted(t, Cancel{Message: "why"}, grantReturned); p.State != Canceled || p.Attempt != 0 || p.Message != "why" {
		t.Errorf("returned: %+v", p.Job)
	}
	if p = granted(t, Cancel{}, grantExpired); p.State != Canceled || !strings.Contains(p.Message, "may have started") {
		t.Errorf("expired: %+v", p.Job)
	}
}

// A job that starts without an ACK (a grant) reports its start and end times with its result. In this test it runs from
// 100 to 120 ms after its assignment, and the result arrives at 300 ms. If clock skew puts the reported times outside
// those 300 ms, the run keeps its duration but is recorded as ending when the result arrived.
func TestTimesOfAGrant(t *testing.T) {
	const ms = time.Millisecond
	for skew, want := range map[time.Duration]time.Duration{0: 120 * ms, time.Hour: 300 * ms, -time.Hour: 300 * ms, -110 * ms: 300 * ms} {
		p := granted(t)
		c := Completion{AssignmentID: "g", Outcome: OutcomeSucceeded, StartedAt: p.now.Add(skew + 100*ms), FinishedAt: p.now.Add(skew + 120*ms)}
		d, err := p.Decide(Complete{WorkerID: "w", Completion: c}, p.now.Add(300*ms))
		if err != nil || len(d.Events) != 2 || d.Events[0].TS.Sub(p.now) != want-20*ms || d.Events[1].TS.Sub(p.now) != want {
			t.Errorf("skew %s: %+v, %v", skew, d.Events, err)
		}
	}
}

// next starts the next attempt and returns the assignment that its worker receives.
func (p *patient) next() Assignment {
	id := p.start()
	return p.AssignmentOf(id)
}

func TestLostGrantHasNoQueueTimeout(t *testing.T) {
	p := newPatient(t, JobSpec{QueueTimeout: 1})
	for _, c := range []JobCommand{firstGrant, grantExpired, Wake{}, Wake{}} {
		p.must(c)
	}
	if p.State != Pending {
		t.Errorf("it is %s: %s", p.State, p.Message)
	}
}
