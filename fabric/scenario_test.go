package fabric_test

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// gated returns the spec of a job that runs until a file appears. Each attempt waits for a different file.
func (l *lab) gated(name string) entropy.JobSpec {
	gate := l.path(name)
	return entropy.JobSpec{Command: []string{"/bin/sh", "-c",
		`echo attempt $ENTROPY_ATTEMPT; while [ ! -e ` + gate + `.$ENTROPY_ATTEMPT ]; do sleep 0.2; done`}}
}

func (l *lab) open(name string, attempt int) {
	l.t.Helper()
	if err := os.WriteFile(l.path(fmt.Sprintf("%s.%d", name, attempt)), nil, 0o600); err != nil {
		l.t.Fatal(err)
	}
}

// shortTTL is a lease TTL that is short enough for a test to wait out, and long enough for a slow machine to renew in time.
var shortTTL = await.Scaled(3 * time.Second)

// longTTL is the lease TTL of tests in which no lease should expire.
const longTTL = time.Hour

// proves L-3, J-6: a worker is killed with its jobs; another one finishes them.
func TestWorkerKilled(t *testing.T) {
	t.Parallel()
	l := newLab(t, shortTTL)
	c := l.client()
	w1 := l.worker("w1", 2)
	id := l.submit(c, l.gated("gate"))
	l.untilState(c, id, entropy.Running)
	l.worker("w2", 2)
	w1.killAll()
	l.open("gate", 2)
	j := l.untilState(c, id, entropy.Succeeded)
	if j.Attempt != 2 || j.Attempts[0].End != entropy.EndLost || j.Failures != 0 || *j.ExitCode != 0 {
		t.Errorf("job: attempt %d, losses %d, failures %d", j.Attempt, j.Losses, j.Failures)
	}
}

// proves L-6: a deadlocked executor renews no leases, even if its agent is healthy. Its job is lost within the TTL plus
// one heartbeat interval.
func TestDeadlockedExecutor(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, shortTTL)
	c := l.client()
	w := l.worker("w1", 1)
	id := l.submit(c, l.gated("gate"))
	l.untilState(c, id, entropy.Running)
	w.signal(syscall.SIGSTOP, "supervisor")
	start := time.Now()
	l.until(c, id, "the loss", func(j *entropy.Job) bool { return j.Losses == 1 })
	if took := time.Since(start); took > 2*shortTTL+await.Within(2*time.Second) {
		t.Errorf("lost after %s, TTL %s", took, shortTTL)
	}
	w.signal(syscall.SIGCONT, "supervisor")
	l.until(c, id, "reattachment", func(j *entropy.Job) bool { return j.State == entropy.Running })
	l.open("gate", 1)
	l.untilState(c, id, entropy.Succeeded)
}

// proves W-8: the agent is killed -9 under running jobs; they run on and the next
// agent reports them.
func TestAgentKilled(t *testing.T) {
	t.Parallel()
	l := newLab(t, longTTL, "HEARTBEAT=1s")
	c := l.client()
	w := l.worker("w1", 2)
	during, after := l.submit(c, l.gated("during")), l.submit(c, l.gated("after"))
	for _, id := range []entropy.JobID{during, after} { // wait for output, because a job counts as running before its process starts
		await.Until(t, "the job's first output", func() bool {
			chunk, _ := c.Log(t.Context(), entropy.LogQuery{JobID: id, Stream: "stdout"})
			return len(chunk.Data) > 0
		})
	}
	w.agent.Kill()
	l.open("during", 1) // the job ends while no agent is running
	eventually(t, 10*time.Second, func() bool { return len(w.pids("jobs")) <= 2 }, func() string { return "the job did not end" })
	w.startAgent()
	if j := l.untilState(c, during, entropy.Succeeded); j.Attempt != 1 {
		t.Errorf("the finished job ran %d times", j.Attempt)
	}
	l.open("after", 1)
	if j := l.untilState(c, after, entropy.Succeeded); j.Attempt != 1 {
		t.Errorf("the running job ran %d times", j.Attempt)
	}
}

// proves H-13: all processes are killed at once during a batch. Every acknowledged job survives, no finished job
// reruns, and no failure is counted.
func TestEverythingKilled(t *testing.T) {
	t.Parallel()
	l := newLab(t, longTTL, "HEARTBEAT=1s")
	c := l.client()
	workers := []*labWorker{l.worker("w1", 2), l.worker("w2", 2)}
	var ids []entropy.JobID
	for range testenv.Count(40, 60) {
		ids = append(ids, l.submit(c, entropy.JobSpec{Command: []string{"/bin/sh", "-c", "sleep 0.1"}, AckTimeout: entropy.Duration(shortTTL)}))
	}
	done := make(map[entropy.JobID]uint64)
	eventually(t, 60*time.Second, func() bool {
		page, err := c.Jobs(context.Background(), entropy.JobFilter{States: []entropy.State{entropy.Succeeded}})
		if err != nil {
			return false
		}
		for _, j := range page.Jobs {
			done[j.ID] = j.Version
		}
		return len(done) >= 15
	}, func() string { return "nothing gets done" })
	l.ctl.Kill()
	for _, w := range workers {
		w.killAll()
	}
	l.startControl()
	for _, w := range workers {
		w.startAgent()
	}
	l.allSucceeded(ids)
	for _, id := range ids {
		j, err := c.Job(context.Background(), id)
		if err != nil {
			t.Fatal(err)
		}
		if v, ok := done[id]; ok && j.Version != v {
			t.Errorf("finished job %s changed", id)
		}
		if j.Failures != 0 {
			t.Errorf("job %s: %d failures", id, j.Failures)
		}
	}
	l.ctl.Kill()
	l.verify(ids)
}
