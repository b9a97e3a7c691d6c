package supervisor

import (
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func wantSignal(t *testing.T, e *Engine, s Signal, want bool) {
	t.Helper()
	if sent, err := e.Signal(s); sent != want || err != nil {
		t.Fatalf("%+v: sent %t, want %t: %v", s, sent, want, err)
	}
}

// proves J-13: a signal is sent only once the program has a handler for it, and is not sent to the program's wrapper or child.
func TestSignalReachesOnlyTheHandler(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		dir := t.TempDir()
		begin(t, e, sh("a", `cd `+dir+`; sh -c 'echo yes > started; until [ -e go ]; do sleep 0.02; done
sleep 600 & trap "kill $!; wait $!; exit \$?" USR1; echo yes > handles; while :; do sleep 0.02; done'; exit $?`))
		save := Signal{AssignmentID: "a", Name: "SIGUSR1", Handled: true}
		awaitFile(t, dir+"/started")
		wantSignal(t, e, save, false)
		if err := os.WriteFile(dir+"/go", nil, 0o644); err != nil {
			t.Fatal(err)
		}
		awaitFile(t, dir+"/handles")
		wantSignal(t, e, save, true)
		if c := nextExit(t, e, 0).Completion; c.ExitCode == nil || *c.ExitCode != 128+int(unix.SIGTERM) {
			t.Errorf("the handler did not end the child: %+v", c)
		}
		wantSignal(t, e, save, false)
	})
}

func TestSignalWithoutHandler(t *testing.T) {
	e, dir := testEngine(t, t.TempDir()), t.TempDir()
	begin(t, e, sh("a", `echo yes > `+dir+`/started; exec sleep 600`))
	awaitFile(t, dir+"/started")
	if _, err := e.Signal(Signal{AssignmentID: "a", Name: "SIGNONE"}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("an unknown signal: %v", err)
	}
	wantSignal(t, e, Signal{AssignmentID: "a", Name: "SIGUSR2"}, true)
	if c := nextExit(t, e, 0).Completion; c.Signal != "SIGUSR2" {
		t.Errorf("%+v", c)
	}
}

func TestContainedSignal(t *testing.T) {
	testenv.Release(t, "containers")
	onEach(t, func(t *testing.T, e *Engine, rt *container.Runtime) {
		begin(t, e, boxed(rt, "a", "polite", "write", "$ENTROPY_ARTIFACT_DIR/ready", "yes", "wait"))
		awaitFile(t, e.root.Dir("a").Artifacts()+"/ready")
		v, _ := e.runs.Load(entropy.AssignmentID("a"))
		r := v.(*run)
		r.mu.Lock()
		r.tree.began = r.tree.began.Add(-catchAllDelay) // Go programs catch all signals, so they are signaled only after this delay
		r.mu.Unlock()
		wantSignal(t, e, Signal{AssignmentID: "a", Name: "SIGTERM", Handled: true}, true)
		if x := nextExit(t, e, 0); logOf(t, e, "a", "stdout") != "polite\n" {
			t.Errorf("the signal did not arrive: %+v", x.Completion)
		}
	})
}

func TestSignalReceivers(t *testing.T) {
	const usr1, every = signalSet(1) << (unix.SIGUSR1 - 1), ^signalSet(0)
	all := map[int]process{1: {pid: 1}, 2: {system.Process{Parent: 1}, 2}, 3: {system.Process{Parent: 2}, 3}, 4: {system.Process{Parent: 1}, 4}}
	for name, c := range map[string]struct {
		caught map[int]signalSet
		age    time.Duration
		want   []int
	}{
		"no handler":                   {nil, time.Hour, nil},
		"a launcher, ranks and a fork": {map[int]signalSet{2: usr1, 3: usr1, 4: usr1}, 0, []int{2, 4}},
		"under a catch-all wrapper":    {map[int]signalSet{1: every, 2: usr1}, time.Hour, []int{2}},
		"a young catch-all":            {map[int]signalSet{1: every}, catchAllDelay - 1, nil},
		"Bash with an EXIT trap":       {map[int]signalSet{1: every &^ (1 << (unix.SIGURG - 1))}, time.Hour, nil},
		"an old catch-all":             {map[int]signalSet{1: every}, catchAllDelay, []int{1}},
	} {
		var got []int
		for _, p := range receivers(all, unix.SIGUSR1, func(pid int) signalSet { return c.caught[pid] }, c.age) {
			got = append(got, p.pid)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
