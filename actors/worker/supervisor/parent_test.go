package supervisor

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves W-8: a job that kills its parent keeps running, and so do the other jobs. None counts as failed, and the next
// job starts normally.
func TestParentKilled(t *testing.T) {
	dir := t.TempDir()
	s := startSupervisor(t, sh("neighbor", fmt.Sprintf("echo >%s/runs; until [ -e %s/go ]; do sleep 0.01; done; exit 4", dir, dir)))
	awaitFile(t, dir+"/runs")
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(time.Minute))
	defer cancel()
	var seq uint64
	next := func(it ...StartItem) spool.Exit {
		t.Helper()
		if errs, err := s.client.Start(ctx, it); err != nil || len(errs) > 0 && errs[0] != nil {
			t.Fatal(err, errs)
		}
		list, err := s.client.Exits(ctx, seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		seq = list[0].Completion.CompletionSeq
		return list[0]
	}
	// The killer job stays alive until the supervisor has learned its PID. If it ended sooner, its exit code could be
	// lost; see TestParentKilledInBurst.
	kill := fmt.Sprintf(`cd %s; p=$PPID; kill -9 $p; echo >killed; while kill -0 $p 2>/dev/null || [ ! -e known ]; do sleep 0.01; done; exit 3`, dir)
	if errs, err := s.client.Start(ctx, []StartItem{sh("killer", kill)}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	awaitFile(t, dir+"/killed")
	if _, err := s.client.Held(ctx); err != nil { // Held waits for the starts in progress
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"/known", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if c := next().Completion; c.ExitCode == nil || *c.ExitCode != 3 || !strings.Contains(strings.Join(c.Notes, "\n"), "the other jobs were job-neighbor") {
		t.Errorf("the killer: %+v", c)
	}
	if c := next(sh("after", "exit 5")).Completion; c.ExitCode == nil || *c.ExitCode != 5 {
		t.Errorf("the next job: %+v", c)
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if c := next().Completion; c.ExitCode == nil || *c.ExitCode != 4 || len(c.Notes) == 0 {
		t.Errorf("the neighbor: %+v", c)
	}
}

// A launcher that does not answer, as in an exec on a hung mount, is replaced. Its jobs go on.
func TestParentHangs(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir := t.TempDir()
	s := startSupervisor(t, sh("neighbor", fmt.Sprintf(
		"cd %s; echo >runs; until [ -e stop ]; do sleep 0.01; done; kill -STOP $PPID; echo >stopped; until [ -e go ]; do sleep 0.01; done; exit 4", dir)))
	awaitFile(t, dir+"/runs")
	if _, err := s.client.Held(t.Context()); err != nil { // Held waits for the starts in progress
		t.Fatal(err)
	}
	if err := os.WriteFile(dir+"/stop", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitFile(t, dir+"/stopped")
	var seq uint64
	next := func(it ...StartItem) jobs.Completion {
		t.Helper()
		if errs, err := s.client.Start(t.Context(), it); err != nil || len(errs) > 0 && errs[0] != nil {
			t.Fatal(err, errs)
		}
		list, err := s.client.Exits(t.Context(), seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		seq = list[0].Completion.CompletionSeq
		return list[0].Completion
	}
	if c := next(sh("waiting", "exit 3")); c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonContract {
		t.Errorf("the job that met the hang: %+v", c)
	}
	if c := next(sh("after", "exit 5")); c.ExitCode == nil || *c.ExitCode != 5 {
		t.Errorf("the next job: %+v", c)
	}
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if c := next(); c.ExitCode == nil || *c.ExitCode != 4 {
		t.Errorf("the neighbor: %+v", c)
	}
}

// A process that hangs before its exec is killed, and is not taken for the job. The service cannot read its environment.
func TestHalfStartedProcessIsNotTheJob(t *testing.T) {
	testenv.Integration(t)
	asked, hung := startTicks(), exec.Command("/bin/sh", "-c", "read line", launcherFlag)
	hung.Env, hung.SysProcAttr = []string{}, &syscall.SysProcAttr{Setsid: true}
	if _, err := hung.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := hung.Start(); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "its command line is visible", func() bool { return isHalfway(hung.Process.Pid) })
	p := &parent{spool: "spool", children: new(children)}
	if pid := p.findStarted(&launcher{pid: hung.Process.Pid}, "job", asked, func() []int { return []int{hung.Process.Pid} }); pid != 0 {
		t.Errorf("process %d was taken for the job", pid)
	}
	if err := hung.Wait(); err == nil {
		t.Error("the process was not killed")
	}
}

// proves W-8: a job that kills its parent and exits at once keeps its exit code
func TestParentKilledAtOnce(t *testing.T) {
	s := startSupervisor(t, sh("first", "exit 1"))
	var seq uint64
	for code := 1; code <= 15; code++ {
		list, err := s.client.Exits(t.Context(), seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		c := list[0].Completion
		if seq = c.CompletionSeq; c.ExitCode == nil || *c.ExitCode != code {
			t.Fatalf("want exit code %d: %+v", code, c)
		}
		script := fmt.Sprintf("kill -9 $PPID; exit %d", code+1)
		if code == 15 {
			return
		}
		if errs, err := s.client.Start(t.Context(), []StartItem{sh(fmt.Sprint("killer", code), script)}); err != nil || errs[0] != nil {
			t.Fatal(err, errs)
		}
	}
}

// proves W-8: jobs kill their parent process while it still has many other jobs to start. No job runs twice or gets
// another's output or exit code. Each time the parent dies, at most one job is left without an exit code.
func TestParentKilledInBurst(t *testing.T) {
	t.Parallel()
	const jobs, killers = 4 * maxStarts, 2
	dir := t.TempDir()
	s := startSupervisor(t, sh("0", "echo 0 | tee "+dir+"/0"))
	var items []StartItem
	for i := 1; i < jobs; i++ {
		script := fmt.Sprintf("echo %d; echo %[1]d >>%s/%[1]d; exit %[1]d", i, dir)
		if i%(jobs/killers) == 9 {
			script = fmt.Sprintf("[ $PPID = %d ] || kill -9 $PPID; %s", s.pid, script)
		}
		items = append(items, sh(fmt.Sprint(i), script+" #"+strings.Repeat("x", i%8*15_000))) // more data than the socket buffer holds
	}
	ctx := await.Context(t, time.Minute)
	if _, err := s.client.Start(ctx, items); err != nil {
		t.Fatal(err)
	}
	doubts := 0
	for seq := range uint64(jobs) {
		list, err := s.client.Exits(ctx, seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		c, id := list[0].Completion, string(list[0].ID())
		ran, _ := os.ReadFile(filepath.Join(dir, id))
		said, _ := os.ReadFile(filepath.Join(s.state, "work", id, "stdout"))
		if c.ExitCode == nil && len(ran) <= len(id)+1 && doubts < killers {
			doubts++
		} else if c.ExitCode == nil || fmt.Sprint(*c.ExitCode) != id || string(ran) != id+"\n" || string(said) != id+"\n" {
			t.Errorf("job %s noted %q and printed %q: %+v", id, ran, said, c)
		}
	}
}

// proves W-8: if a supervisor is killed while several jobs run, none is blamed, but all become suspects. After a second
// such death, a suspect's next run begins with a period in which no other job may start. The suspect is blamed if the
// supervisor dies in that period.
func TestSuspects(t *testing.T) {
	state, log := t.TempDir(), testLog(t)
	at := time.Now()
	left := []spool.Start{{JobID: "innocent", At: at.Add(-time.Hour)}, {JobID: "guilty", At: at.Add(-time.Millisecond)}}
	for range 2 {
		if got := openSuspects(state, "boot", log).blame(left, at, true); got != "" {
			t.Fatalf("%s is blamed without proof", got)
		}
	}
	s := openSuspects(state, "boot", log)
	s.enter("innocent", nil)() // this job ends without killing the supervisor
	leave := s.enter("guilty", nil)
	newcomer := make(chan func())
	go func() { newcomer <- s.enter("newcomer", nil) }()
	select {
	case <-newcomer:
		t.Error("a job began beside a suspect")
	default:
	}
	if got := openSuspects(state, "boot", log).blame(left, at, true); got != "guilty" {
		t.Errorf("blamed: %q", got)
	}
	leave()
	(<-newcomer)()
	if got := openSuspects(t.TempDir(), "boot", log).blame(left[:1], at, true); got != "innocent" {
		t.Errorf("who ran alone: %q", got)
	}
}

// proves W-8: a supervisor exits if its agent never connects, whether the agent was interrupted during startup or killed.
func TestNobodyCame(t *testing.T) {
	state := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Spawn(ctx, []string{os.Args[0], "supervisor"}, state, "v", time.Hour); err == nil {
		t.Fatal("an interrupted start succeeded")
	}
	lock, err := Lock(filepath.Join(state, "supervisor.lock"))
	if err != nil {
		t.Fatal("a supervisor is left: ", err)
	}
	lock.Close()

	cmd := exec.Command(os.Args[0], "supervisor", "--state", state, "--idle-exit", "1h")
	leash, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	leash.Close() // as when the agent dies
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// proves L-2, W-8: a job with the disconnect policy "stop" dies with its parent. It counts as failed only if it was the
// parent's only job.
func TestStoppedWithParent(t *testing.T) {
	deadly := func(id, script string) StartItem {
		it := sh(id, script)
		it.Assignment.Spec.Disconnect.Worker = jobs.DisconnectStop
		return it
	}
	runs := t.TempDir() + "/runs"
	s := startSupervisor(t, deadly("innocent", "echo >"+runs+"; exec sleep 600"))
	awaitFile(t, runs)
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(time.Minute))
	defer cancel()
	if errs, err := s.client.Start(ctx, []StartItem{deadly("guilty", "kill -9 $PPID; exec sleep 600")}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	var seq uint64
	for range 2 {
		list, err := s.client.Exits(ctx, seq, 1)
		if err != nil {
			t.Fatal(err)
		}
		c := list[0].Completion
		if seq = c.CompletionSeq; c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonContract {
			t.Errorf("beside each other: %+v", c)
		}
	}
	if errs, err := s.client.Start(ctx, []StartItem{deadly("alone", "kill -9 $PPID; exec sleep 600")}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	list, err := s.client.Exits(ctx, seq, 1)
	if err != nil {
		t.Fatal(err)
	}
	if c := list[0].Completion; c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "which it most likely killed") {
		t.Errorf("alone: %+v", c)
	}
}
