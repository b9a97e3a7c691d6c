package worker

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// startDoomed starts an agent process, and waits until it has four jobs: the commands a and b, which run until a file
// appears, the command c, whose result is undelivered, and the Go handler h.
func startDoomed(t *testing.T, f *fabric, dir string) (attempts map[string]*attempt, kill func()) {
	wait := func(id string) entropy.JobSpec {
		return script(fmt.Sprintf(`echo run >> %[1]s/%[2]s; echo before; while [ ! -e %[1]s/go ]; do sleep 0.01; done; echo after; echo %[2]s > "$ENTROPY_ARTIFACT_DIR/f"`, dir, id))
	}
	done := script(fmt.Sprintf(`echo run >> %s/c; echo c > "$ENTROPY_ARTIFACT_DIR/f"`, dir))
	attempts = map[string]*attempt{"a": f.submit("a", wait("a")), "b": f.submit("b", wait("b")), "c": f.submit("c", done), "h": f.submit("h", sleep(time.Hour))}
	kill = startAgent(t, f, dir+"/state", "")
	f.await(t, "four jobs, of which one has ended", func() bool {
		return len(f.lastHeld) == 4 && slices.ContainsFunc(f.lastHeld, func(h entropy.Held) bool { return h.Spooled }) &&
			!slices.ContainsFunc(f.lastHeld, func(h entropy.Held) bool { return h.Phase == jobs.PhaseInputs })
	})
	return attempts, kill
}

// proves W-8, W-4, W-5: an agent killed with kill -9 leaves its jobs running. The next agent adopts them, reports each
// exactly once, delivers the spooled result, and reports the Go handler as interrupted.
func TestAgentKilled(t *testing.T) {
	f, dir := newFabric(t), t.TempDir()
	attempts, kill := startDoomed(t, f, dir)
	first := supervisorPID(t, dir+"/state")
	kill()

	n := f.startNode(Config{DataDir: dir + "/state", Exec: true, Handlers: sleepers})
	f.awaitDone(t, attempts["c"], attempts["h"])
	if pid := supervisorPID(t, dir+"/state"); pid != first {
		t.Errorf("supervisor %d was followed by %d", first, pid)
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, attempts["a"], attempts["b"])
	for _, id := range []string{"a", "b", "c"} {
		f.do(func() {
			if j := attempts[id]; j.completes != 1 || j.completion.Outcome != jobs.OutcomeSucceeded || len(j.completion.Artifacts) != 1 {
				t.Errorf("%s: %d completions, %+v", id, j.completes, j.completion)
			}
			if got := f.output(attempts[id], "stdout"); id != "c" && got != "before\nafter\n" {
				t.Errorf("log of %s: %q", id, got)
			}
		})
		if got := awaitLine(t, dir+"/"+id); got != "run" {
			t.Errorf("%s ran as %q", id, got)
		}
	}
	if c := attempts["h"].completion; c.Outcome != jobs.OutcomeFailed || c.Reason != entropy.ReasonWorkerError {
		t.Errorf("handler: %+v", c)
	}
	if s := n.Stats(); s.Replayed < 1 || s.Replayed > 2 { // the result of c, and possibly that of the handler
		t.Errorf("stats %+v", s)
	}
}

// proves W-4 (H-13, worker's side): the agent and the supervisor are killed together, and the spool ends in a torn
// record. Finished jobs are still reported, and running jobs are ended. No running command counts as failed, because it
// is unknown which of them, if any, killed the supervisor.
func TestEverythingKilledAtOnce(t *testing.T) {
	f, dir := newFabric(t), t.TempDir()
	attempts, kill := startDoomed(t, f, dir)
	first := supervisorPID(t, dir+"/state")
	kill()
	_ = unix.Kill(first, unix.SIGKILL)
	spool, err := os.OpenFile(dir+"/state/spool.log", os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := spool.WriteString(strings.Repeat("torn", 10)); err != nil {
		t.Fatal(err)
	}
	spool.Close()

	f.startNode(Config{DataDir: dir + "/state", Exec: true, Handlers: sleepers})
	f.awaitDone(t, attempts["a"], attempts["b"], attempts["c"], attempts["h"])
	for id, want := range map[string]jobs.Outcome{"a": jobs.OutcomeStopped, "b": jobs.OutcomeStopped, "c": jobs.OutcomeSucceeded, "h": jobs.OutcomeFailed} {
		c := attempts[id].completion
		reason := map[jobs.Outcome]entropy.Reason{jobs.OutcomeStopped: entropy.ReasonContract, jobs.OutcomeFailed: entropy.ReasonWorkerError}[want]
		if c == nil || c.Outcome != want || c.Reason != reason {
			t.Errorf("%s: %+v", id, c)
		}
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestAStopDuringABlockedHandlerStart(t *testing.T) {
	never := map[string]Handler{"h": func(context.Context, *Run) (any, error) { t.Error("the handler ran"); return nil, nil }}
	h, err := openHandlers(mustDefaults(t, Config{DataDir: t.TempDir(), Name: "w", Service: newFabric(t), Handlers: never}))
	if err != nil {
		t.Fatal(err)
	}
	defer h.close()
	defer h.shut(t.Context(), time.Now())
	h.mu.Lock() // as during a write to a stalled disk
	go h.start(t.Context(), []supervisor.StartItem{{Assignment: jobs.Assignment{JobID: "j", AssignmentID: "a", Spec: entropy.JobSpec{Handler: "h"}}}})
	func() {
		defer h.mu.Unlock()
		await.Until(t, "a stop to reach the blocked start", func() bool {
			_ = h.stop(t.Context(), []jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
			_, ok := h.starting.Stopped("a")
			return ok
		})
	}()
	if xs, err := h.exits(t.Context(), 0, 1); err != nil || xs[0].Completion.Reason != entropy.ReasonCancel {
		t.Errorf("exits %+v, %v; want a cancellation", xs, err)
	}
}

func mustDefaults(t *testing.T, c Config) Config {
	t.Helper()
	c, err := c.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	return c
}
