package jobs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
	"github.com/entropy-fabric/entropy/internal/testing/golden"
)

// allStates lists every job state, including "" for a job that does not exist yet.
var allStates = append([]jobs.State{""}, jobs.States...)

// proves J-1: every state × event pair is in the table or refused
func TestTransitionMatrix(t *testing.T) {
	var b strings.Builder
	for _, event := range jobs.JobEventTypes {
		for _, from := range allStates {
			fmt.Fprintf(&b, "%-22s in %-10s", event, orNone(from))
			outcome := "refused"
			for _, to := range jobs.States {
				if got, ok := jobs.NextState(from, event, to); ok && got == to {
					if outcome == "refused" {
						outcome = ""
					}
					outcome += " " + string(to)
				}
			}
			b.WriteString(strings.TrimRight(" → "+strings.TrimSpace(outcome), " ") + "\n")
		}
	}
	golden.Check(t, "testdata/transitions.golden", []byte(b.String()))
}

func orNone(s jobs.State) string {
	if s == "" {
		return "(none)"
	}
	return string(s)
}

// proves J-1: Apply refuses a transition that is not in the table, and leaves the job unchanged.
func TestApplyFollowsTheTable(t *testing.T) {
	allowed := make(map[string]bool)
	for _, x := range jobs.JobTransitions {
		allowed[string(x.From)+" "+x.Event] = true
	}
	for _, from := range allStates {
		for _, event := range append(slices.Clone(jobs.JobEventTypes), "job.unheard_of", "") {
			j := jobIn(from)
			if event == jobs.JobParked || from == jobs.Scheduled && (event == jobs.JobRetrying || event == jobs.JobSucceeded) {
				j.Spec.Named = &jobs.ActorName{Kind: "k", Name: "a"}
			}
			before := string(must(j.EncodeRecord()))
			err := j.Apply(eventFor(event, j))
			if (err == nil) != allowed[string(from)+" "+event] {
				t.Errorf("%s in state %s: %v", event, orNone(from), err)
			}
			if err != nil && string(must(j.EncodeRecord())) != before {
				t.Errorf("%s in state %s was refused and changed the job", event, orNone(from))
			}
		}
	}
}

// jobIn returns a plausible job in state s. Attempt a1 was ACKed; attempt a2, if present, was not.
func jobIn(s jobs.State) *jobs.Job {
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	j := &jobs.Job{ID: "j", State: s}
	switch s {
	case "", jobs.Scheduled:
		return j
	}
	a1 := jobs.Attempt{Number: 1, AssignmentID: "a1", WorkerID: "w1", StartedAt: &at}
	j.Attempt, j.LastAcked, j.EligibleAt = 1, "a1", &at
	switch s {
	case jobs.Running:
		j.Lease = &jobs.Lease{AssignmentID: "a1", WorkerID: "w1", Acked: true}
		a1.Members = []jobs.JobMember{{AssignmentID: "a1", WorkerID: "w1"}}
	case jobs.Assigned:
		a1.End = jobs.EndLost
		j.Attempt = 2
		j.Lease = &jobs.Lease{AssignmentID: "a2", WorkerID: "w2"}
		j.Attempts = []jobs.Attempt{a1, {Number: 2, AssignmentID: "a2", WorkerID: "w2"}}
		return j
	default:
		a1.End = jobs.EndLost
	}
	j.Attempts = []jobs.Attempt{a1}
	return j
}

// eventFor returns an event of type typ with attributes that are valid for j.
func eventFor(typ string, j *jobs.Job) jobs.JobEvent {
	at := time.Date(2026, 1, 1, 0, 0, 1, 0, time.UTC)
	e := jobs.JobEvent{Type: typ, TS: at}
	switch typ {
	case jobs.JobLimitAnswered:
		e.Attrs = jobs.JobAttrs{AssignmentID: "a1", Limit: &jobs.TimeLimit{AssignmentID: "a1"}}
	case jobs.JobSubmitted, jobs.JobEdited:
		e.Attrs = jobs.JobAttrs{Spec: &jobs.JobSpec{Command: []string{"x"}}, State: jobs.Pending}
	case jobs.JobMemberEnded:
		j.Spec.Nodes = &jobs.Nodes{Most: 1}
		e.Attrs.AssignmentID = "a1"
	case jobs.JobAssigned:
		e.Attrs = jobs.JobAttrs{AssignmentID: "a9", WorkerID: "w9", Attempt: j.Attempt + 1}
	case jobs.JobStarted, jobs.JobReleased, jobs.JobLost, jobs.JobAttemptFailed, jobs.JobPreempted, jobs.JobPreemptRequested, jobs.JobSnoozed, jobs.JobSlept:
		if j.Lease != nil {
			e.Attrs.AssignmentID = j.Lease.AssignmentID
		}
		e.Attrs.RetryAt = &at
	case jobs.JobCheckpointed, jobs.JobCheckpointRefused:
		if e.Attrs.AssignmentID = j.LastAcked; j.Lease != nil {
			e.Attrs.AssignmentID = j.Lease.AssignmentID
		}
		e.Attrs.Message, e.Attrs.Checkpoint = "why", &jobs.Checkpoint{Seq: 1}
	case jobs.JobReattached, jobs.JobLateFailure, jobs.JobEvidence, jobs.JobSucceeded:
		e.Attrs.AssignmentID = j.LastAcked
		e.Attrs.Late = typ == jobs.JobSucceeded && j.State != jobs.Running
	case jobs.JobRetrying:
		e.Attrs.RetryAt = &at
	case jobs.JobMessageReceived, jobs.JobMessageReplied, jobs.JobMessagesDone, jobs.JobMessageDelayed, jobs.JobMessagesRead, jobs.JobStateSaved:
		e.Attrs.Mail = &jobs.MailAttrs{Number: 1}
	case jobs.JobTurnsCommitted, jobs.JobEffectsDelivered:
		e.Attrs.Mail = &jobs.MailAttrs{Turn: &turnlog.Attrs{Commit: new(turnlog.Commit)}}
	}
	return e
}

// proves J-3, J-4: Apply also checks the fencing token (the assignment ID).
func TestApplyChecksTheFence(t *testing.T) {
	for _, c := range []struct {
		in    jobs.State
		event string
		attrs jobs.JobAttrs
	}{
		{"", jobs.JobSubmitted, jobs.JobAttrs{State: jobs.Pending}},
		{"", jobs.JobSubmitted, jobs.JobAttrs{Spec: &jobs.JobSpec{}, State: jobs.Running}},
		{jobs.Pending, jobs.JobAssigned, jobs.JobAttrs{AssignmentID: "", Attempt: 2}},
		{jobs.Pending, jobs.JobAssigned, jobs.JobAttrs{AssignmentID: "a1", Attempt: 2}},
		{jobs.Pending, jobs.JobAssigned, jobs.JobAttrs{AssignmentID: "a2", Attempt: 1}},
		{jobs.Assigned, jobs.JobStarted, jobs.JobAttrs{AssignmentID: "a1"}},
		{jobs.Assigned, jobs.JobReleased, jobs.JobAttrs{AssignmentID: "a1"}},
		{jobs.Running, jobs.JobLost, jobs.JobAttrs{AssignmentID: "a2"}},
		{jobs.Running, jobs.JobLost, jobs.JobAttrs{}},
		{jobs.Running, jobs.JobAttemptFailed, jobs.JobAttrs{}},
		{jobs.Running, jobs.JobPreempted, jobs.JobAttrs{AssignmentID: "a3"}},
		{jobs.Running, jobs.JobSucceeded, jobs.JobAttrs{}},
		{jobs.Running, jobs.JobSucceeded, jobs.JobAttrs{AssignmentID: "a2"}},
		{jobs.Running, jobs.JobFailed, jobs.JobAttrs{AssignmentID: "a2"}},
		{jobs.Running, jobs.JobCanceled, jobs.JobAttrs{AssignmentID: "a2"}},
		{jobs.Assigned, jobs.JobSucceeded, jobs.JobAttrs{AssignmentID: "a2", Late: true}},
		{jobs.Assigned, jobs.JobReattached, jobs.JobAttrs{AssignmentID: "a2"}},
		{jobs.Lost, jobs.JobReattached, jobs.JobAttrs{}},
		{jobs.Running, jobs.JobCheckpointed, jobs.JobAttrs{AssignmentID: "a2", Checkpoint: &jobs.Checkpoint{Seq: 1}}},
		{jobs.Running, jobs.JobCheckpointed, jobs.JobAttrs{AssignmentID: "a1"}},
		{jobs.Retrying, jobs.JobLateFailure, jobs.JobAttrs{AssignmentID: "a7"}},
		{jobs.Succeeded, jobs.JobEvidence, jobs.JobAttrs{AssignmentID: "a7"}},
	} {
		j := jobIn(c.in)
		before := string(must(j.EncodeRecord()))
		if err := j.Apply(jobs.JobEvent{Type: c.event, Attrs: c.attrs}); err == nil {
			t.Errorf("%s %+v was applied in state %s", c.event, c.attrs, orNone(c.in))
		}
		if string(must(j.EncodeRecord())) != before {
			t.Errorf("%s in state %s was refused and changed the job", c.event, orNone(c.in))
		}
	}
	fresh := &jobs.Job{ID: "j", State: jobs.Pending} // never ACKed
	for _, typ := range []string{jobs.JobReattached, jobs.JobLateFailure, jobs.JobSucceeded} {
		if fresh.Apply(jobs.JobEvent{Type: typ}) == nil {
			t.Errorf("%s was applied to a job that never ran", typ)
		}
	}
}
