package supervisor

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// everyWay runs a test with each way of tracking processes: with cgroups if they are available, without them, and with
// only a process table, as on macOS.
func everyWay(t *testing.T, f func(t *testing.T, e *Engine)) {
	t.Run("plain", func(t *testing.T) {
		e := closedAfter(t)(openEngine(t.TempDir(), testLog(t), plain))
		e.slots.cgroups = nil
		f(t, e)
	})
	for _, cgroups := range []bool{true, false} {
		t.Run(fmt.Sprintf("cgroups=%t", cgroups), func(t *testing.T) {
			if cgroups {
				testenv.Root(t, "create cgroups")
			}
			e := testEngine(t, t.TempDir())
			if cgroups && e.slots.cgroups == nil {
				testenv.Missing(t, "this machine has no writable cgroup v2")
			}
			if !cgroups {
				e.slots.cgroups = nil
			}
			f(t, e)
		})
	}
}

func testEngine(t *testing.T, state string) *Engine {
	t.Helper()
	return closedAfter(t)(OpenEngine(state, testLog(t)))
}

// closedAfter returns a function that arranges for an engine to be closed when the test ends.
func closedAfter(t *testing.T) func(*Engine, error) *Engine {
	return func(e *Engine, err error) *Engine {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), await.Within(20*time.Second))
			defer cancel()
			for _, s := range first(e.spool.Unfinished()) {
				e.watch.Stop(s.AssignmentID, entropy.ReasonCancel)
			}
			if err := e.StopAll(ctx); err != nil {
				t.Error(err)
			}
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		})
		return e
	}
}

func testLog(t *testing.T) *slog.Logger { return slog.New(slog.NewTextHandler(t.Output(), nil)) }

func first[A, B any](a A, _ B) A { return a }

// sh returns a start request for an assignment that runs a shell script.
func sh(id, script string) StartItem {
	return StartItem{Trust: boottime.Now() + time.Hour, Assignment: jobs.Assignment{JobID: entropy.JobID("job-" + id), AssignmentID: entropy.AssignmentID(id), Attempt: 1,
		Spec: entropy.JobSpec{Command: []string{"/bin/sh", "-c", script}, Grace: entropy.Duration(100 * time.Millisecond)}}}
}

func begin(t *testing.T, e *Engine, items ...StartItem) {
	t.Helper()
	errs, err := e.Start(items)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func nextExit(t *testing.T, e *Engine, after uint64) spool.Exit {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(20*time.Second))
	defer cancel()
	list, err := e.spool.Exits(ctx, after, 1)
	if err != nil {
		t.Fatal(err)
	}
	return list[0]
}

func run1(t *testing.T, e *Engine, it StartItem) spool.Exit {
	t.Helper()
	begin(t, e, it)
	return nextExit(t, e, 0)
}

// awaitFile waits for a file that a job writes when it is ready.
func awaitFile(t *testing.T, path string) string {
	t.Helper()
	var b []byte
	await.Until(t, path+" is written", func() bool {
		var err error
		b, err = os.ReadFile(path)
		return err == nil && len(b) > 0 && b[len(b)-1] == '\n'
	})
	return strings.TrimSpace(string(b))
}

func alive(t *testing.T, pid string) bool {
	t.Helper()
	var n int
	if _, err := fmt.Sscan(pid, &n); err != nil {
		t.Fatal(err)
	}
	return !gone(n)
}

// proves W-6: a run reports its process's exit code, signal, rusage and output. The process gets the job's environment,
// an empty stdin and its own scratch directory.
func TestRunDescribesTheProcess(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		t.Setenv("SECRET_OF_THE_WORKER", "x")
		t.Setenv("USER", "somebody-else")
		it := sh("a", `cat; pwd; env | sort; touch "$TMPDIR/left" && test -w "$HOME" && echo writable; test -x "$SHELL" && echo shell; echo to-stderr >&2; exit 3`)
		it.Assignment.Spec.Env = map[string]string{"MINE": "1", "ENTROPY_ASSIGNMENT_ID": "forged"}
		x := run1(t, e, it)
		c := x.Completion
		if c.Outcome != jobs.OutcomeFailed || c.Reason != entropy.ReasonExit || c.ExitCode == nil || *c.ExitCode != 3 || c.Usage == nil || c.Usage.Wall == 0 {
			t.Fatalf("completion %+v", c)
		}
		out, err := os.ReadFile(e.root.Dir("a").Log("stdout"))
		if err != nil || int64(len(out)) != x.Stdout {
			t.Fatalf("stdout of %d bytes, recorded %d: %v", len(out), x.Stdout, err)
		}
		for _, want := range []string{e.root.Dir("a").Scratch() + "\n", "\nMINE=1\n", "ENTROPY_ASSIGNMENT_ID=a\n", "ENTROPY_JOB_ID=job-a\n", "ENTROPY_ATTEMPT=1\n", "ENTROPY_INPUT_DIR=", "ENTROPY_ARTIFACT_DIR=", "PATH=",
			"\nUSER=" + e.account.name + "\nwritable\nshell\n", "\nLOGNAME=" + e.account.name + "\n"} {
			if !strings.Contains(string(out), want) {
				t.Errorf("output lacks %q:\n%s", want, out)
			}
		}
		if strings.Contains(string(out), "SECRET") || strings.Contains(string(out), "forged") {
			t.Errorf("the environment is not clean:\n%s", out)
		}
		if left, err := os.ReadDir(filepath.Join(filepath.Dir(e.root.Dir("a").Path()), "../tmp")); err != nil || len(left) > 0 {
			t.Errorf("left in TMPDIR after the run: %v, %v", left, err)
		}
		if b, _ := os.ReadFile(e.root.Dir("a").Log("stderr")); string(b) != "to-stderr\n" {
			t.Errorf("stderr %q", b)
		}
		begin(t, e, sh("b", `kill -SEGV $$`))
		if c := nextExit(t, e, x.Completion.CompletionSeq).Completion; c.Signal != "SIGSEGV" || c.ExitCode != nil {
			t.Errorf("signaled run: %+v", c)
		}
	})
}

// proves J-12: a run timeout ends the whole tree, a setsid grandchild that
// ignores TERM included, before the exit is reported.
func TestTimeoutKillsWholeTree(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		dir := t.TempDir()
		it := sh("a", fmt.Sprintf(`trap "" TERM; setsid sh -c 'trap "" TERM; echo $$ > %s/pid; while :; do sleep 1; done' & wait; while :; do sleep 1; done`, dir))
		it.Assignment.Spec.RunTimeout = entropy.Duration(time.Second)
		begin(t, e, it)
		pid := awaitFile(t, dir+"/pid")
		c := nextExit(t, e, 0).Completion
		if c.Outcome != jobs.OutcomeFailed || c.Reason != entropy.ReasonTimeout {
			t.Fatalf("completion %+v", c)
		}
		if alive(t, pid) {
			t.Fatalf("process %s outlived its reported exit", pid)
		}
	})
}

// proves W-6: a job's background processes are killed before its exit is reported, which does not change its outcome.
func TestBackgroundProcessesAreEnded(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		dir := t.TempDir()
		x := run1(t, e, sh("a", fmt.Sprintf(`setsid sh -c 'echo $$ > %[1]s/pid; exec sleep 600' & while [ ! -s %[1]s/pid ]; do sleep 0.01; done; echo done`, dir)))
		if x.Completion.Outcome != jobs.OutcomeSucceeded {
			t.Fatalf("completion %+v", x.Completion)
		}
		if pid := awaitFile(t, dir+"/pid"); alive(t, pid) {
			t.Fatalf("process %s outlived its reported exit", pid)
		}
	})
}

// proves J-14, W-6: a stop sends TERM and allows the grace period. The result is "stopped" with the reason, even if the
// process then exits with 0. A job that exited before the stop keeps its own outcome.
func TestStop(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		dir := t.TempDir()
		it := sh("a", fmt.Sprintf(`trap 'echo saved > %[1]s/saved; exit 0' TERM; echo > %[1]s/up; while :; do sleep 0.02; done`, dir))
		it.Assignment.Spec.Grace = entropy.Duration(20 * time.Second)
		begin(t, e, it, sh("b", "exit 0"))
		b := nextExit(t, e, 0).Completion
		e.Stop([]jobs.StopDirective{{AssignmentID: "b", Reason: entropy.ReasonCancel}})
		if b.AssignmentID != "b" || b.Outcome != jobs.OutcomeSucceeded {
			t.Fatalf("completion %+v", b)
		}
		awaitFile(t, dir+"/up")
		e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
		a := nextExit(t, e, b.CompletionSeq).Completion
		if a.Outcome != jobs.OutcomeStopped || a.Reason != entropy.ReasonCancel {
			t.Fatalf("completion %+v", a)
		}
		if awaitFile(t, dir+"/saved") != "saved" {
			t.Fatal("it had no grace to save")
		}
	})
}

// proves J-11, L-2: a job with the disconnect policy "stop" is killed before its trust deadline, and a renewal
// postpones that deadline.
func TestContractEndsBeforeTrust(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		pid, trust, seq := beginRenewed(t, e)
		p, err := os.FindProcess(pid)
		if err != nil {
			t.Fatal(err)
		}
		e.watch.Add("witness", deadline.Limits{Timeout: trust - killLead/2, Grace: 1}, witness{p})
		c := nextExit(t, e, seq).Completion
		e.watch.Remove("witness")
		if c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonContract || c.Signal != "SIGKILL" {
			t.Fatalf("completion %+v", c)
		}
		if left := trust - boottime.Now(); left > killLead {
			t.Fatalf("ended %s before the end of trust", left)
		}
		if !gone(pid) {
			t.Fatal("it is alive")
		}
	})
}

// killLead is how long before its trust deadline a job is killed.
const killLead = 200 * time.Millisecond

// witness is a deadline target that ends a process with SIGUSR1, so the exit signal shows whether the process was
// killed earlier. The watch calls Kill one iteration after Term, so by then it has enforced all earlier deadlines,
// however slow the machine is.
type witness struct{ p *os.Process }

func (witness) Term(entropy.Reason) {}

func (w witness) Kill() { _ = w.p.Signal(syscall.SIGUSR1) }

// beginRenewed starts a job with the disconnect policy "stop" that ignores TERM, and renews its lease once. If the
// lease is too short for these steps, it starts another job with a longer lease. The job's exit will have a completion
// number greater than seq.
func beginRenewed(t *testing.T, e *Engine) (pid int, trust time.Duration, seq uint64) {
	t.Helper()
	for room := 200 * time.Millisecond; room < await.Within(10*time.Second); room *= 2 {
		file := filepath.Join(t.TempDir(), "pid")
		it := sh(fmt.Sprint("a", seq), fmt.Sprintf(`trap "" TERM; echo $$ > %s; exec sleep 600`, file))
		it.Assignment.Spec.Disconnect.Worker = jobs.DisconnectStop
		term := boottime.Now() + room
		it.Trust = term + it.Assignment.Spec.Grace.D() + killLead
		trust = it.Trust + 400*time.Millisecond
		begin(t, e, it)
		e.Renew([]entropy.AssignmentID{it.Assignment.AssignmentID}, trust)
		await.Until(t, "the job is ready, or late", func() bool {
			b, _ := os.ReadFile(file)
			_, err := fmt.Sscan(string(b), &pid)
			return err == nil || boottime.Now() >= term
		})
		if boottime.Now() < term {
			return pid, trust, seq
		}
		seq = nextExit(t, e, seq).Completion.CompletionSeq
	}
	t.Fatal("no job began within its lease")
	return 0, 0, 0
}

// proves W-6: output of any length does not stop the process. Its beginning and its
// end are kept, and the attempt's notes say how much is left out.
func TestLogIsCapped(t *testing.T) {
	e := testEngine(t, t.TempDir())
	it := sh("a", `echo head; head -c 5000000 /dev/zero; echo the end; echo >&2 err; exit 0`)
	it.MaxLog = 1000
	x := run1(t, e, it)
	log := longlog.Log{Name: e.root.Dir("a").Log("stdout"), Limit: it.MaxLog}
	b := make([]byte, it.MaxLog)
	n, _, err := log.ReadAt(b, 0)
	if err != nil || x.Completion.Outcome != jobs.OutcomeSucceeded || x.Stdout != 5000013 || !strings.HasPrefix(string(b[:n]), "head\n") {
		t.Fatalf("%v, %+v, log begins %q", err, x, b[:min(n, 10)])
	}
	if n, _, err := log.ReadAt(b, x.Stdout-8); err != nil || string(b[:n]) != "the end\n" {
		t.Fatalf("log ends %q: %v", b[:n], err)
	}
	want := fmt.Sprintf("standard output has 5000013 bytes: the log keeps the beginning and the end, and omits %d bytes in between", log.Kept(x.Stdout)-log.Kept(0))
	if notes := x.Completion.Notes; len(notes) != 1 || notes[0] != want {
		t.Fatalf("notes %q, want %q", notes, want)
	}
}

// proves W-2: an assignment starts only once, however often its start is requested.
func TestRepeatedStartIsNoOp(t *testing.T) {
	e := testEngine(t, t.TempDir())
	file := filepath.Join(t.TempDir(), "ran")
	it := sh("a", "echo ran >> "+file)
	begin(t, e, it, it)
	begin(t, e, it)
	nextExit(t, e, 0)
	await.Until(t, "the run is over", func() bool { return e.Running() == 0 }) // its exit is spooled first
	begin(t, e, it)
	if n := e.Running(); n != 0 {
		t.Fatalf("%d runs after a repeated start", n)
	}
	if b, _ := os.ReadFile(file); string(b) != "ran\n" {
		t.Fatalf("it ran as often as %q says", b)
	}
}

// proves W-7: the artifacts of a successful job are hashed, and files that cannot be collected get a note. A glob that
// yields no file fails the attempt with an explanation.
func TestArtifacts(t *testing.T) {
	e := testEngine(t, t.TempDir())
	for i, c := range []struct {
		script string
		globs  []string
		names  string
		msg    string
	}{
		{`echo x > "$ENTROPY_ARTIFACT_DIR/a"; mkdir out; echo y > out/b.txt`, []string{"out/*.txt"}, "a out/b.txt", ""},
		{`true`, []string{"out/*.csv"}, "", `"out/*.csv" matched nothing`},
		{`ln -s /etc/passwd "$ENTROPY_ARTIFACT_DIR/p"`, nil, "", ""},
		{`ln -s ../../../.. up`, []string{"up/spool.log"}, "", "points outside the working directory"},
		{`ln -s /etc up`, []string{"up/passw*"}, "", "points outside the working directory"},
		{`mkfifo "$ENTROPY_ARTIFACT_DIR/f"; ln -s "$PWD/x" "$ENTROPY_ARTIFACT_DIR/y"; echo x >x`, nil, "y", ""},
		{`ln -s real link; echo z > real`, []string{"link"}, "link", ""},
	} {
		it := sh(fmt.Sprintf("a%d", i), c.script)
		it.Assignment.Spec.Artifacts = c.globs
		begin(t, e, it)
		x := nextExit(t, e, uint64(i))
		var names []string
		for _, a := range x.Completion.Artifacts {
			names = append(names, a.Name)
		}
		if got := strings.Join(names, " "); got != c.names || !strings.Contains(x.Completion.Message, c.msg) ||
			(c.msg != "") != (x.Completion.Reason == entropy.ReasonArtifact) {
			t.Errorf("%s: artifacts %q, %s %q", c.script, got, x.Completion.Reason, x.Completion.Message)
		}
	}
}

// proves L-6 and W-8: a new supervisor kills the job that a dead one left running, and reports a worker error. A
// decided assignment leaves no files.
func TestRecoverEndsWhatWasLeft(t *testing.T) {
	for _, cgroups := range []bool{true, false} {
		state, dir := t.TempDir(), t.TempDir()
		e := testEngine(t, state)
		if !cgroups {
			e.slots.cgroups = nil
		}
		begin(t, e, sh("a", fmt.Sprintf(`setsid sh -c 'echo $$ > %s/pid; exec sleep 600' & sleep 600`, dir)))
		pid := awaitFile(t, dir+"/pid")

		copied := t.TempDir() // gets the state that a kill -9 would leave, while this engine keeps running
		b, err := os.ReadFile(state + "/spool.log")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(copied+"/spool.log", b, 0o600); err != nil {
			t.Fatal(err)
		}
		e2 := testEngine(t, copied)
		x := nextExit(t, e2, 0)
		if c := x.Completion; c.AssignmentID != "a" || c.Outcome != jobs.OutcomeFailed || c.Reason != entropy.ReasonWorkerError {
			t.Fatalf("completion %+v", c)
		}
		if alive(t, pid) {
			t.Fatal("the left process is alive")
		}
		nextExit(t, e, 0)
		if err := e2.Decide([]spool.Decision{{AssignmentID: "a", Verdict: jobs.VerdictAccepted}}); err != nil {
			t.Fatal(err)
		}
		if held, err := e2.Held(t.Context()); err != nil || len(held) != 0 {
			t.Fatalf("held %v, %v", held, err)
		}
	}
}

// A run waits until its cgroup is empty, and another process may remove the empty cgroup first.
func TestARemovedCgroupIsEmpty(t *testing.T) {
	testenv.Root(t, "create cgroups")
	e := testEngine(t, t.TempDir())
	if e.groups == nil {
		t.Skip("cgroups are unavailable")
	}
	g, err := e.groups.open()
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	if err := os.Remove(g.path); err != nil || g.populated() {
		t.Errorf("after the removal: populated %t, error %v", g.populated(), err)
	}
}

// proves W-6: jobs still get cgroups after systemd has removed the empty ones, as it does when the worker's unit restarts.
func TestRemovedCgroupsAreReplaced(t *testing.T) {
	testenv.Root(t, "create cgroups")
	e := testEngine(t, t.TempDir())
	if e.groups == nil {
		t.Skip("cgroups are unavailable")
	}
	for i, id := range []string{"a", "b", "c"} {
		begin(t, e, sh(id, "grep -q /entropy/"+filepath.Base(e.groups.dir)+"/ /proc/self/cgroup"))
		if c := nextExit(t, e, uint64(i)).Completion; c.Outcome != jobs.OutcomeSucceeded {
			t.Fatalf("job %s has no cgroup: %+v", id, c)
		}
		e.groups.close()
	}
}

// proves W-6 (bad input): a command that cannot be executed fails with an explanation, and with the exit code that a
// shell would use.
func TestCannotExecute(t *testing.T) {
	e := testEngine(t, t.TempDir())
	dir := t.TempDir()
	text, dos, alone := filepath.Join(dir, "text"), filepath.Join(dir, "dos"), filepath.Join(dir, "alone")
	for name, content := range map[string]string{text: "\x00not a program", dos: "#!/bin/sh\r\n", alone: "#!/no/such\n"} {
		if err := os.WriteFile(name, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for i, c := range []struct {
		argv0, cwd string
		code       int
		msg        string
	}{
		{text, "", 126, "neither a script nor a program"},
		{dos, "", 127, "DOS line endings"},
		{alone, "", 127, "requires /no/such, which is not installed on this worker"},
		{"/does/not/exist", "", 127, "does not exist on this worker"},
		{"no-such-command", "", 127, "was not found on this worker in PATH="},
		{"/etc/passwd", "", 127, "no execute permission"},
		{"/bin/true", "/does/not/exist", 127, "working directory /does/not/exist does not exist"},
		{"./x", "", 127, "contains only the job's inputs"},
	} {
		it := StartItem{Assignment: jobs.Assignment{JobID: "j", AssignmentID: entropy.AssignmentID(fmt.Sprint("a", i)), Spec: entropy.JobSpec{Command: []string{c.argv0}, Cwd: c.cwd}}}
		begin(t, e, it)
		got := nextExit(t, e, uint64(i)).Completion
		if got.ExitCode == nil || *got.ExitCode != c.code || !strings.Contains(got.Message, c.msg) {
			t.Errorf("%s: code %v, %q", c.argv0, got.ExitCode, got.Message)
		}
		if err := Check(&it.Assignment.Spec); i > 2 && (err == nil || !strings.Contains(err.Error(), c.msg)) {
			t.Errorf("Check %s: %v", c.argv0, err)
		}
	}
}

func BenchmarkTrue(b *testing.B) {
	e, err := OpenEngine(b.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	defer e.Close()
	b.Run("run", func(b *testing.B) {
		room := make(chan struct{}, 32)
		go func() {
			after := uint64(0)
			for {
				list, err := e.spool.Exits(b.Context(), after, 100)
				if err != nil {
					return
				}
				for _, x := range list {
					after = x.Completion.CompletionSeq
					e.Decide([]spool.Decision{{AssignmentID: x.ID()}})
					<-room
				}
			}
		}()
		for b.Loop() {
			room <- struct{}{}
			e.Start([]StartItem{{Assignment: jobs.Assignment{JobID: "j", AssignmentID: entropy.AssignmentID(entropy.NewID()), Spec: entropy.JobSpec{Command: []string{"/bin/true"}}}}})
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "jobs/s")
	})
	b.Run("raw", func(b *testing.B) {
		room := make(chan struct{}, 32)
		for b.Loop() {
			room <- struct{}{}
			go func() {
				p, _ := os.StartProcess("/bin/true", []string{"true"}, &os.ProcAttr{})
				p.Wait()
				<-room
			}()
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "jobs/s")
	})
}

// proves L-2: if a job must stop with its lease, its grace period is capped, so that even a short lease leaves it time to run.
func TestGraceIsPartOfTheLease(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{3 * time.Second: time.Second, time.Minute: deadline.DefaultGrace} {
		it := StartItem{Assignment: jobs.Assignment{TTL: entropy.Duration(ttl), Spec: entropy.JobSpec{Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}}}
		if got := it.limits().Grace; got != want {
			t.Errorf("with a lease of %s the grace is %s, want %s", ttl, got, want)
		}
	}
}

// A background process is identified even while it calls exec or exits, when its environment cannot be read.
func TestChangingBackgroundProcessesAreEnded(t *testing.T) {
	testenv.Integration(t)
	everyWay(t, func(t *testing.T, e *Engine) {
		var seq uint64
		for i := range 10 {
			dir := t.TempDir()
			it := sh(fmt.Sprint("a", i), `cd "$DIR"; mkfifo up
				setsid sh -c 'sh -c "$AGAIN" & echo $$ >parent; echo $! >child; echo >up; eval "$AGAIN"' & read _ <up; exit 1`)
			it.Assignment.Spec.Env = map[string]string{"DIR": dir, "AGAIN": `test -d "$DIR" && exec sh -c "$AGAIN"`}
			begin(t, e, it)
			seq = nextExit(t, e, seq).Completion.CompletionSeq
			for _, name := range []string{"parent", "child"} {
				if alive(t, awaitFile(t, filepath.Join(dir, name))) {
					t.Fatalf("the %s outlived the reported exit of run %d", name, i)
				}
			}
		}
	})
}

// A daemon is found even if its parent is still exiting when the job ends. The parent's memory prolongs its exit.
func TestDaemonOfAnExitingParentIsEnded(t *testing.T) {
	e := testEngine(t, t.TempDir())
	e.slots.cgroups = nil
	var seq uint64
	for i := range 5 {
		dir := t.TempDir()
		it := sh(fmt.Sprint("a", i), `cd "$DIR"; mkfifo up
			setsid sh -c 'sleep 600 & echo $! >pid; exec dd if=/dev/zero of=up bs=200M count=1' & exec head -c1 up`)
		it.Assignment.Spec.Env = map[string]string{"DIR": dir}
		begin(t, e, it)
		seq = nextExit(t, e, seq).Completion.CompletionSeq
		if alive(t, awaitFile(t, dir+"/pid")) {
			t.Fatalf("the daemon outlived the reported exit of run %d", i)
		}
	}
}

// A killed process frees its memory before it closes its files, so a large one holds its locks for a while.
func TestDaemonWithoutAMainThreadIsEnded(t *testing.T) {
	testenv.Program(t, "python3")
	everyWay(t, func(t *testing.T, e *Engine) {
		dir := t.TempDir()
		run1(t, e, sh("a", `setsid python3 -c 'import ctypes, fcntl, os, threading, time
fcntl.flock(os.open("`+dir+`", os.O_RDONLY), fcntl.LOCK_EX)
memory = b"x" * 400_000_000
threading.Thread(target=time.sleep, args=[600]).start()
ctypes.CDLL(None).pthread_exit(0)' & until grep -q ') Z' /proc/$!/stat; do sleep 0.01; done`))
		lock, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer lock.Close()
		if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			t.Fatalf("the daemon holds its lock after the reported exit: %v", err)
		}
	})
}

// The zombie's parent escapes from the run, and lives until the test removes its directory.
func TestZombieDoesNotBlockTheResult(t *testing.T) {
	testenv.Program(t, "perl")
	everyWay(t, func(t *testing.T, e *Engine) {
		x := run1(t, e, sh("a", `cd `+t.TempDir()+`; mkfifo up
			(sleep 600 & exec setsid env -i perl -e '$| = 1; print "\n"; select undef, undef, undef, 0.01 while -e "up"' >up) & read _ <up`))
		if x.Completion.Outcome != jobs.OutcomeSucceeded {
			t.Fatalf("completion %+v", x.Completion)
		}
	})
}

func TestAStalledMarkerDoesNotBlockAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall, began := make(chan error), time.Now()
		defer close(stall)
		writeMarker(StartItem{}.As, func() error { return <-stall })
		if waited := time.Since(began); waited != markerTimeout {
			t.Errorf("waited %s, want %s", waited, markerTimeout)
		}
	})
}

func TestAStopDuringABlockedStart(t *testing.T) {
	e, ran := testEngine(t, t.TempDir()), filepath.Join(t.TempDir(), "ran")
	e.mu.Lock() // as during a write to a stalled disk
	go e.Start([]StartItem{sh("a", "touch "+ran)})
	await.Until(t, "a stop to reach the blocked start", func() bool {
		e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
		_, ok := e.starting.Stopped("a")
		return ok
	})
	e.mu.Unlock()
	c := nextExit(t, e, 0).Completion
	if _, err := os.Stat(ran); err == nil || c.Reason != entropy.ReasonCancel {
		t.Errorf("ran: %t, completion %+v; want it canceled before its start", err == nil, c)
	}
}
