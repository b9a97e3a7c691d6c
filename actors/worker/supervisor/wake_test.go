package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// shellWake is like shellCall, for a named actor.
func shellWake(t *testing.T, e *Engine, id, script string, timeout time.Duration) StartItem {
	t.Helper()
	it := shellCall(t, e, id, script)
	it.Assignment.Spec.Actor, it.Assignment.Spec.RunTimeout = true, entropy.Duration(timeout)
	return it
}

func TestAProgramThatNeverBecomesReadyFails(t *testing.T) {
	for _, c := range []struct {
		script, want string
		timeout      time.Duration
	}{
		{"true", "exited with code 0; " + notReady, time.Hour},
		{"exit 3", "exited with code 3; " + notStarted, time.Hour},
		{"cat", "10 times its run timeout; " + notReady, await.Within(200 * time.Millisecond)},
	} {
		e := testEngine(t, t.TempDir())
		end := run1(t, e, shellWake(t, e, "a", c.script, c.timeout)).Completion
		if end.Outcome != jobs.OutcomeFailed || end.Snooze || !strings.HasSuffix(end.Message, c.want) {
			t.Errorf("%s: %+v", c.script, end)
		}
	}
}

func TestOnlyTheTurnsCountTowardAWakesTimeout(t *testing.T) {
	dir, e := t.TempDir(), testEngine(t, t.TempDir())
	script := "cd " + dir + "; echo >importing; until [ -e imported ]; do sleep 0.01; done; echo {} >&0; read -r _; echo >turn; cat"
	begin(t, e, shellWake(t, e, "a", script, time.Hour))
	wantSetup := func(marker string, want bool) {
		t.Helper()
		awaitFile(t, filepath.Join(dir, marker))
		r, _ := e.runs.Load(entropy.AssignmentID("a"))
		clock := r.(*run).clock.lock()
		defer clock.mu.Unlock()
		if clock.inSetup != want {
			t.Errorf("%s counts as setup: %t", marker, clock.inSetup)
		}
	}
	wantSetup("importing", true)
	if err := os.WriteFile(filepath.Join(dir, "imported"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	wantSetup("turn", false)
	if set, _ := e.setTimeLimit(timeLimitBody{"a", 1}); !set.(bool) {
		t.Fatal("the time limit was not changed")
	}
	if end := nextExit(t, e, 0).Completion; end.Reason != entropy.ReasonTimeout || strings.Contains(end.Message, notReady) {
		t.Errorf("%+v", end)
	}
}

func TestASupervisorKeepsNothingOfSleepingActors(t *testing.T) {
	e := testEngine(t, t.TempDir())
	var seq uint64
	for i := range 20 {
		begin(t, e, shellWake(t, e, fmt.Sprint("actor-", i), "echo {} >&0; while read -r _; do echo {} >&0; done", time.Hour))
		x := nextExit(t, e, seq)
		if seq = x.Completion.CompletionSeq; !x.Completion.Snooze {
			t.Fatalf("%+v", x.Completion)
		}
		if err := e.Decide([]spool.Decision{{AssignmentID: x.ID(), Verdict: jobs.VerdictAccepted}}); err != nil {
			t.Fatal(err)
		}
	}
	await.Until(t, "only one interpreter is left", func() bool {
		held, err := e.Held(t.Context())
		count := len(held)
		for _, m := range []*sync.Map{&e.runs, &e.reading, &e.programs} {
			for range m.Range {
				count++
			}
		}
		return err == nil && count == 1
	})
}
