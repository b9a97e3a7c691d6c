package fabric_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// ringRounds is the number of rounds that the ring example runs. gatedRing is a script that runs the example but stops
// after the third round, saving its state repeatedly until the file $GATE exists.
const (
	ringRounds = 6
	gatedRing  = `
import os, sys, time
sys.path.insert(0, os.environ["EXAMPLE"])
import ring
save = ring.save
def gated(turn, total):
    save(turn, total)
    while turn >= 3 and not os.path.exists(os.environ["GATE"]):
        time.sleep(0.2)
        save(turn, total)
ring.save = gated
ring.main(int(sys.argv[1]))
while not os.path.exists(os.environ["GATE"]):  # its neighbor was stopped first, which must not look like a success
    time.sleep(0.2)
`
)

// ringSum returns the expected result of the ring example, which does not depend on the number of members.
func ringSum() (sum int) {
	for n := range ringRounds * 1000 {
		sum += n * n
	}
	return sum
}

// threeHosts makes three hosts with a worker each.
func threeHosts(t *testing.T) *hosts {
	t.Helper()
	// Detect a dead host only by lease expiry: the faster gossip profiles mistake a stall of a few seconds for a crash.
	h := newHosts(t, "PROFILE=wan")
	h.ttl = await.Scaled(h.ttl)
	h.host("ctl", "br0 10.77.0.1/24")
	h.control()
	for i := range 3 {
		name := fmt.Sprintf("w%d", i+1)
		h.host(name, fmt.Sprintf("br0 10.77.0.1%d/24", i+1))
		h.workerOn(name)
	}
	h.await(20*time.Second, "not all workers are there", func() bool {
		return h.state("w1") == jobs.WorkerAlive && h.state("w2") == jobs.WorkerAlive && h.state("w3") == jobs.WorkerAlive
	})
	c := h.client()
	policy, err := c.Policy(t.Context())
	if err == nil {
		policy.MultiNodeLease = entropy.Duration(h.ttl) // on a slow machine h.ttl is scaled up so far that this would default to a minute
		_, err = c.SetPolicy(t.Context(), policy, entropy.Operation{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// ring submits the job of examples/several-hosts. The job cannot finish until open is called.
func (h *hosts) ring(nodes entropy.Nodes) (id entropy.JobID, open func()) {
	h.t.Helper()
	h.bed.Copy("../examples/several-hosts")
	gate := h.path("gate")
	testenv.Program(h.t, "python3")
	spec := entropy.JobSpec{Command: []string{"python3", "-c", gatedRing, fmt.Sprint(ringRounds)}, Nodes: &nodes, Checkpoint: &entropy.CheckpointPolicy{},
		Env: map[string]string{"EXAMPLE": h.dir, "GATE": gate, "PYTHONDONTWRITEBYTECODE": "1"}, Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}
	return h.submit(h.client(), spec), func() {
		if err := os.WriteFile(gate, nil, 0o644); err != nil {
			h.t.Error(err)
		}
	}
}

// output returns what an attempt of a job printed.
func (h *hosts) output(id entropy.JobID, attempt int) string {
	h.t.Helper()
	log, err := h.client().Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stdout", Attempt: attempt})
	if err != nil {
		h.t.Error(err)
	}
	return string(log.Data)
}

// inThird returns a predicate that reports whether the given attempt of a ring job has checkpointed its third round.
func inThird(attempt int) func(*entropy.Job) bool {
	return func(j *entropy.Job) bool {
		n := len(j.Checkpoints)
		return n > 0 && j.Checkpoints[n-1].Attempt == attempt && j.Checkpoints[n-1].Seq >= 3
	}
}

// checkRing checks that attempt i+1 printed the line begins[i], and that only the last attempt also printed the sum.
func (h *hosts) checkRing(j *entropy.Job, begins ...string) {
	h.t.Helper()
	sum := fmt.Sprintf("the sum is %d\n", ringSum())
	for i, want := range begins {
		if want += "\n"; i == len(begins)-1 {
			want += sum
		}
		if got := h.output(j.ID, i+1); got != want {
			h.t.Errorf("attempt %d wrote %q, want %q", i+1, got, want)
		}
	}
	if j.Attempt != len(begins) || j.Attempts[0].End != entropy.EndLost { // j.Losses is not checked, because a later checkpoint may reset it
		h.t.Errorf("%d attempts, %d losses", j.Attempt, j.Losses)
	}
}

// proves J-13, L-2: one host of a three-host job is cut off. The other members stop, and the job resumes from its
// checkpoint on two hosts, then on three when the host returns. It produces the correct result once.
func TestRingShrinksAndGrows(t *testing.T) {
	t.Parallel()
	h := threeHosts(t)
	id, open := h.ring(entropy.Nodes{Most: 3, Least: 2})
	c := h.client()
	h.until(c, id, "its third round", inThird(1))
	h.all["w2"].Cut()
	j := h.until(c, id, "two members", inThird(2))
	for _, m := range j.Attempts[0].Members {
		if want := map[bool]jobs.AttemptEnd{true: entropy.EndLost, false: jobs.EndPreempted}[m.WorkerID == "w2"]; m.End != want {
			t.Errorf("the member on %s ended %s: %s", m.WorkerID, m.End, m.Message)
		}
	}
	h.all["w2"].Heal()
	j = h.until(c, id, "three members", inThird(3))
	if lost, grown := j.Attempts[0], j.Attempts[1]; lost.SilentSince == nil || grown.Message != "stopped to continue on more hosts" {
		t.Errorf("the first attempt fell silent at %v, and the second ended with %q", lost.SilentSince, grown.Message)
	}
	open()
	h.checkRing(h.untilState(c, id, entropy.Succeeded), "3 members begin with round 0", "2 members begin with round 3", "3 members begin with round 4")
}
