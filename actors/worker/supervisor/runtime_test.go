package supervisor

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The test executable also acts as the supervisor and as the fake container runtime.
func TestMain(m *testing.M) {
	containertest.Main()
	if len(os.Args) > 1 && os.Args[1] == "supervisor" {
		os.Exit(Main(os.Args[2:]))
	}
	os.Exit(leftovers.Run(m))
}

// faked returns a start request for a shell script that runs in the fake container runtime.
func faked(rt *containertest.FakeRuntime, id, script string) StartItem {
	it := sh(id, script)
	it.Runtime, it.Assignment.Spec.Image = rt.Runtime, "image"
	return it
}

func ended(t *testing.T, e *Engine) int {
	t.Helper()
	_, n := e.spool.Counts()
	return n
}

// proves J-12, W-6: a job's exit is reported only after the runtime confirms that the container is gone, however long
// the runtime hangs or fails.
func TestContainedUnconfirmed(t *testing.T) {
	for _, failure := range []string{containertest.Hang, containertest.Stuck} {
		t.Run(failure, func(t *testing.T) {
			rt := containertest.Fake(t)
			e := testEngine(t, t.TempDir())
			rt.Set(t, failure, "")
			begin(t, e, faked(rt, "a", "echo out; exit 3"))
			rt.Asked(t, "rm")
			if failure == containertest.Stuck {
				rt.Asked(t, "ps") // after rm fails, the engine lists the remaining containers
			}
			if n := ended(t, e); n != 0 {
				t.Fatalf("%d ends are reported", n)
			}
			rt.Clear(t, failure)
			c := nextExit(t, e, 0).Completion
			if c.ExitCode == nil || *c.ExitCode != 3 || logOf(t, e, "a", "stdout") != "out\n" {
				t.Errorf("completion %+v", c)
			}
		})
	}
}

// proves W-6: if the supervisor cannot see a container's processes and they ignore TERM, the runtime kills them after
// the grace period.
func TestContainedKillThroughRuntime(t *testing.T) {
	rt := containertest.Fake(t)
	e := testEngine(t, t.TempDir())
	e.slots.cgroups = nil // killing the cgroup would end the fake container, unlike a real one
	ready := t.TempDir() + "/pid"
	begin(t, e, faked(rt, "a", "trap '' TERM; echo $$ > "+ready+"; while :; do sleep 0.1; done"))
	pid := awaitFile(t, ready)
	e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
	if c := nextExit(t, e, 0).Completion; c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonCancel {
		t.Errorf("completion %+v", c)
	}
	awaitDead(t, pid)
}

// proves W-6, J-6: a runtime failure is classified either as a broken worker or as an image that no worker can find.
func TestContainedRuntimeFails(t *testing.T) {
	cases := map[string]struct {
		failure, message string
		reason           entropy.Reason
		permanent        bool
	}{
		"down":    {containertest.Down, "the container did not start: docker does not work: Cannot connect to the Docker daemon", entropy.ReasonWorkerError, false},
		"unknown": {containertest.NoImage, "docker: Error response from daemon: manifest for image:latest not found", entropy.ReasonExit, true},
		"denied":  {containertest.NoImage, "docker: Error response from daemon: pull access denied for image", entropy.ReasonExit, true},
		"network": {containertest.NoImage, "docker: dial tcp: lookup registry on 10.0.0.1:53: no such host", entropy.ReasonWorkerError, false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			rt := containertest.Fake(t)
			e := testEngine(t, t.TempDir())
			rt.Set(t, c.failure, c.message) // the fake docker prints this message
			begin(t, e, faked(rt, "a", "echo never"))
			got := nextExit(t, e, 0).Completion
			if got.Outcome != jobs.OutcomeFailed || got.Reason != c.reason || got.Permanent != c.permanent || !strings.Contains(got.Message, c.message) {
				t.Errorf("completion %+v", got)
			}
		})
	}
}

// proves W-6, J-14: a container that hangs before it starts can be canceled, even if the runtime no longer responds.
func TestContainedHangsBeforeItBegins(t *testing.T) {
	rt := containertest.Fake(t)
	e := testEngine(t, t.TempDir())
	rt.Set(t, containertest.HangRun, "")
	rt.Set(t, containertest.Hang, "")
	began := t.TempDir() + "/began"
	begin(t, e, faked(rt, "a", "echo > "+began))
	rt.Asked(t, "run")
	e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
	if c := nextExit(t, e, 0).Completion; c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonCancel {
		t.Errorf("completion %+v", c)
	}
	if _, err := os.Stat(began); err == nil {
		t.Error("it ran")
	}
}

// orphaned is a separate supervisor process, which a test can kill to orphan its jobs.
type orphaned struct {
	state  string
	client *Client
	pid    int
}

func startSupervisor(t *testing.T, it StartItem) orphaned {
	t.Helper()
	s := orphaned{state: t.TempDir()}
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(30*time.Second))
	defer cancel()
	var err error
	if s.client, err = Spawn(ctx, []string{os.Args[0], "supervisor"}, s.state, "v", time.Minute); err != nil {
		t.Fatal(err)
	}
	s.pid = s.client.Hello().PID
	t.Cleanup(func() { _ = unix.Kill(s.pid, unix.SIGKILL) })
	if errs, err := s.client.Start(ctx, []StartItem{it}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	return s
}

// kill ends the supervisor as a crash would.
func (s orphaned) kill(t *testing.T) {
	t.Helper()
	if err := unix.Kill(s.pid, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-s.client.Gone()
}

// keeper returns the PID of the helper process that removes the supervisor's containers if the supervisor dies.
func (s orphaned) keeper(t *testing.T) int {
	t.Helper()
	for _, pid := range system.Processes() {
		b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
		if err == nil && strings.Contains(string(b), "\x00--keep\x00") && strings.Contains(string(b), s.state) {
			return pid
		}
	}
	t.Fatal("there is no keeper")
	return 0
}

func awaitDead(t *testing.T, pid string) {
	t.Helper()
	await.Until(t, "process "+pid+" is gone", func() bool { return !alive(t, pid) })
}

func lost(t *testing.T, state string) {
	t.Helper()
	e := testEngine(t, state)
	if c := nextExit(t, e, 0).Completion; c.AssignmentID != "a" || c.Outcome != jobs.OutcomeFailed || c.Reason != entropy.ReasonWorkerError {
		t.Errorf("completion %+v", c)
	}
}

// proves L-2, W-8: when the supervisor is killed, a helper process (the keeper) removes its containers without waiting
// for a new supervisor. Otherwise a job with the disconnect policy "stop" could outlive its lease.
func TestKeeperEndsContainers(t *testing.T) {
	rt := containertest.Fake(t)
	ready := t.TempDir() + "/pid"
	s := startSupervisor(t, faked(rt, "a", "trap '' TERM; echo $$ > "+ready+"; while :; do sleep 0.1; done"))
	pid := awaitFile(t, ready)
	s.kill(t)
	awaitDead(t, pid)
	lost(t, s.state)
}

// proves W-8: if a supervisor and its keeper are both killed, the next supervisor removes the remaining containers
// before it reports their runs.
func TestContainersOfDeadSupervisor(t *testing.T) {
	rt := containertest.Fake(t)
	ready := t.TempDir() + "/pid"
	s := startSupervisor(t, faked(rt, "a", "echo $$ > "+ready+"; exec sleep 1000"))
	pid := awaitFile(t, ready)
	if err := unix.Kill(s.keeper(t), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.kill(t)
	if !alive(t, pid) {
		t.Fatal("the container ended by itself: the test proves nothing")
	}
	rt.Set(t, containertest.Stuck, "")
	e := testEngine(t, s.state)
	held, err := e.Held(t.Context())
	if err != nil || len(held) != 1 || held[0].Spooled || ended(t, e) != 0 {
		t.Fatalf("held %+v, %v: the container is there and cannot be ended yet", held, err)
	}
	rt.Clear(t, containertest.Stuck)
	if c := nextExit(t, e, 0).Completion; c.AssignmentID != "a" || c.Reason != entropy.ReasonWorkerError {
		t.Errorf("completion %+v", c)
	}
	awaitDead(t, pid)
}

// proves W-8: the containers of a dead supervisor are also removed with real runtimes.
func TestRealContainersOfDeadSupervisor(t *testing.T) {
	testenv.Release(t, "containers")
	containertest.Each(t, func(t *testing.T, rt *container.Runtime) {
		for _, keeper := range []bool{true, false} {
			s := startSupervisor(t, boxed(rt, "a", "deaf", "write", "$ENTROPY_ARTIFACT_DIR/ready", "yes", "wait"))
			awaitFile(t, filepath.Join(s.state, "work", "a", "artifacts", "ready"))
			if !keeper {
				if err := unix.Kill(s.keeper(t), unix.SIGKILL); err != nil {
					t.Fatal(err)
				}
			}
			s.kill(t)
			lost(t, s.state)
			if left := containertest.List(t, rt); len(left) > 0 {
				t.Errorf("keeper=%t: containers are left: %s", keeper, left)
			}
		}
	})
}

// proves W-6: the keeper, which removes containers after a supervisor crash, exits if the supervisor shuts down cleanly.
func TestKeeperEnds(t *testing.T) {
	rt := containertest.Fake(t)
	s := startSupervisor(t, faked(rt, "a", "exit 0"))
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(20*time.Second))
	defer cancel()
	list, err := s.client.Exits(ctx, 0, 1)
	if err != nil || list[0].Completion.Outcome != jobs.OutcomeSucceeded {
		t.Fatal(err, list)
	}
	keeper := strconv.Itoa(s.keeper(t))
	if err := s.client.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	awaitDead(t, keeper)
}

// proves W-6: a runtime that does not respond counts as unavailable.
func TestFindNeedsAnAnswer(t *testing.T) {
	rt := containertest.Fake(t)
	found, err := container.Find(t.Context(), container.Docker, nil, container.Command)
	if err != nil || found.Program != rt.Program {
		t.Fatalf("%+v, %v", found, err)
	}
	rt.Set(t, containertest.Hang, "")
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if found, err := container.Find(ctx, container.Docker, nil, container.Command); err == nil {
		t.Errorf("found %+v", found)
	}
	rt.Clear(t, containertest.Hang)
	rt.Set(t, containertest.Down, "")
	if found, err := container.Find(t.Context(), container.Docker, nil, container.Command); err == nil || !strings.Contains(err.Error(), "Cannot connect") {
		t.Errorf("found %+v, %v", found, err)
	}
	if _, err := container.Find(t.Context(), container.None, nil, container.Command); err == nil {
		t.Error("none was asked for, and one was found")
	}
}

// A user may move or remove a worker's directory as soon as the worker has stopped.
func TestShutdownWaitsForTheCleanup(t *testing.T) {
	s := startSupervisor(t, sh("a", "true"))
	if _, err := s.client.Exits(t.Context(), 0, 1); err != nil {
		t.Fatal(err)
	}
	root, err := workspace.OpenShared(s.state, "")
	if err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the supervisor is idle, and stops", func() bool { return s.client.Shutdown(t.Context()) == nil })
	if _, err := os.Stat(root.Dir("a").Path()); err == nil {
		t.Error("the spare workspace is still there")
	}
}
