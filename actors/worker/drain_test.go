package worker

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A drained worker finishes its jobs and takes no others, also after a restart of either side. Once it is resumed, it
// takes the next job without delay.
func TestDrainAndResume(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startSleeper("w", 2)
		running := f.submit("running", sleep(time.Minute))
		pass(time.Second)
		f.setWorker("w", jobs.WorkerDrain)
		pass(0)
		waiting := f.submit("waiting", sleep(time.Minute))
		f.wantRanOnce(t, running)
		f.stopControl()
		pass(time.Second)
		f.startControl()
		f.crash(n)
		n = f.startNode(n.given)
		pass(time.Minute + time.Second)
		if j := f.job(waiting); j.Attempt != 0 || !n.Stats().Draining {
			t.Errorf("attempts %+v, worker %+v", j.Attempts, n.Stats())
		}
		f.setWorker("w", jobs.WorkerResume)
		if pass(time.Second); f.job(waiting).State != entropy.Running {
			t.Errorf("after the resume the job is %s", f.job(waiting).State)
		}
	})
}

// proves W-8 (planned stop): handlers are asked to stop, and their results reach the control plane before the worker leaves.
func TestStopDeliversHandlers(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startSleeper("w", 1)
		a := f.submit("a", sleep(time.Hour))
		pass(time.Second)
		if f.must(n.stop()); a.verdict != jobs.VerdictAccepted {
			t.Fatalf("the verdict is %q", a.verdict)
		}
		f.wantStopped(t, a, entropy.ReasonContract)
	})
}

// proves J-14: a worker that is drained during a run of short jobs returns its grants. Another worker runs those jobs,
// and no attempt is used up.
func TestDrainReturnsGrants(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		as := f.submitMany("a", 40, sleep(50*time.Millisecond))
		f.startSleeper("w", 1)
		f.await(t, "queued grants", func() bool { return f.reached[tally.Granted] >= 3 })
		f.setWorker("w", jobs.WorkerDrain)
		pass(time.Second)
		f.do(func() {
			if f.reached[tally.GrantReturned] == 0 {
				t.Error("no grant was returned")
			}
		})
		f.startSleeper("other", 1)
		for _, a := range as {
			if j := f.awaitState(t, a, entropy.Succeeded); j.Attempt != 1 {
				t.Errorf("%s: %+v", j.ID, j.Attempts)
			}
		}
	})
}
