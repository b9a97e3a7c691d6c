package jobs_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/golden"
)

// proves J-9: Explain uses a job's own state to describe why it is not running, and suggests a command that would help.
func TestExplainState(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(d time.Duration) *time.Time { x := start.Add(d); return &x }
	lease := jobs.Assign{AssignmentID: "a1", WorkerID: "w1", TTL: 15 * time.Second}
	ack := jobs.Ack{AssignmentID: "a1", WorkerID: "w1"}
	lose := jobs.EndLease{AssignmentID: "a1", Cause: jobs.CauseLeaseExpired, Eligible: 1, Silence: 15 * time.Second, Message: "no heartbeat from w1 for 15s"}
	exit := 3
	fail := jobs.Complete{WorkerID: "w1", AssignmentID: "a1", Outcome: jobs.OutcomeFailed, Reason: jobs.ReasonExit, ExitCode: &exit, Message: "exit code 3"}
	var b strings.Builder
	for _, c := range []struct {
		name string
		spec jobs.JobSpec
		cmds []jobs.JobCommand
		wait time.Duration
	}{
		{"held", jobs.JobSpec{}, []jobs.JobCommand{jobs.Hold{Message: "until Monday"}}, 0},
		{"waits for its time", jobs.JobSpec{NotBefore: at(90 * time.Minute)}, nil, 0},
		{"waits for jobs", jobs.JobSpec{After: []jobs.Dependency{{Job: "up1"}, {Job: "up2", On: jobs.OnEnd}, {Job: "up3"}, {Job: "up4"}}}, nil, 0},
		{"held and waits", jobs.JobSpec{After: []jobs.Dependency{{Job: "up"}}, NotBefore: at(time.Hour)}, []jobs.JobCommand{jobs.Hold{}}, 0},
		{"not ACKed", jobs.JobSpec{}, []jobs.JobCommand{lease}, 4 * time.Second},
		{"runs", jobs.JobSpec{}, []jobs.JobCommand{lease, ack}, time.Minute},
		{"is to end", jobs.JobSpec{}, []jobs.JobCommand{lease, ack, jobs.Cancel{}}, 0},
		{"makes room", jobs.JobSpec{Preemptible: true}, []jobs.JobCommand{lease, ack, jobs.Preempt{AssignmentID: "a1"}}, 0},
		{"backs off", jobs.JobSpec{}, []jobs.JobCommand{lease, ack, fail}, 0},
		{"waits for a retry slot", jobs.JobSpec{Queue: "gpu"}, []jobs.JobCommand{lease, ack, lose}, time.Hour},
		{"lost without retry", jobs.JobSpec{Retry: jobs.RetryPolicy{NoRetry: true}}, []jobs.JobCommand{lease, ack, lose}, 0},
		{"waits for its silent worker", jobs.JobSpec{Disconnect: jobs.Disconnect{ReassignAfter: core.Duration(10 * time.Minute)}}, []jobs.JobCommand{lease, ack, lose}, time.Minute},
		{"failed", jobs.JobSpec{Retry: jobs.RetryPolicy{MaxAttempts: 1}}, []jobs.JobCommand{lease, ack, fail}, 0},
		{"its dependency failed", jobs.JobSpec{After: []jobs.Dependency{{Job: "up"}}}, []jobs.JobCommand{jobs.Settle{Broken: "job up failed, and this one was to follow its success"}}, 0},
		{"canceled", jobs.JobSpec{}, []jobs.JobCommand{jobs.Cancel{Message: "not needed"}}, 0},
		{"succeeded", jobs.JobSpec{}, []jobs.JobCommand{lease, ack, jobs.Complete{WorkerID: "w1", AssignmentID: "a1", Outcome: jobs.OutcomeSucceeded}}, 0},
		{"pending", jobs.JobSpec{}, nil, 0},
	} {
		c.spec.Command = []string{"work"}
		j := &jobs.Job{ID: "j"}
		for _, cmd := range append([]jobs.JobCommand{jobs.Submit{Spec: c.spec, Blocked: len(c.spec.After) > 0}}, c.cmds...) {
			d, err := j.Decide(cmd, start)
			if err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
			if j, err = j.Next(d.Events); err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
		}
		x := j.Explain(start.Add(c.wait))
		fmt.Fprintf(&b, "%s: %s\n  = %s\n", c.name, x.State, x.Summary)
		for _, h := range x.Causes {
			fmt.Fprintf(&b, "  [%s] %s\n", h.Code, h.Text)
			if h.Fix != "" {
				fmt.Fprintf(&b, "    try: %s\n", h.Fix)
			}
		}
	}
	golden.Check(t, "testdata/explain.golden", []byte(b.String()))
}
