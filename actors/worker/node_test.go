package worker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/bootclock"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

func TestMain(m *testing.M) {
	containertest.Main()
	if len(os.Args) > 1 && os.Args[1] == "supervisor" {
		os.Exit(SupervisorMain(os.Args[2:]))
	}
	if len(os.Args) > 4 && os.Args[1] == "agent" {
		agentMain(os.Args[2], os.Args[3], os.Args[4])
	}
	bootclock.Replace(bubbleClock)
	await.Slowness() // measure it now, because no time would pass in a bubble
	os.Exit(leftovers.Run(m))
}

// running is a node under test.
type running struct {
	*Node
	link  *link
	given Config       // starts the same worker again
	stop  func() error // stops the node and returns the result of Run
}

func keyHash(w entropy.WorkerID) string { return digest([]byte(w)) }

// startNode starts a worker. By default it is named "w", has four slots, and uses its link as its service.
func (f *fabric) startNode(conf Config) *running {
	t := f.t
	t.Helper()
	if conf.DataDir == "" {
		conf.DataDir = t.TempDir()
	}
	conf.Name, conf.Slots = cmp.Or(conf.Name, "w"), cmp.Or(conf.Slots, 4)
	l, given := f.connect(conf.Name), conf
	if conf.Service == nil {
		conf.Service = l
	}
	conf.KeyHash, conf.Logger = keyHash(conf.Name), slog.New(slog.NewTextHandler(t.Output(), nil)).With("worker", conf.Name)
	conf.Handlers = map[string]Handler{}
	for name, h := range given.Handlers {
		conf.Handlers[name] = f.checked(&conf, h)
	}
	n, err := New(conf)
	f.must(err)
	f.do(func() {
		if l.node != nil { // the last agent may have left leases
			l.disturbed = time.Now()
		}
		l.node = n
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := n.Run(ctx)
		f.do(func() { f.exited = cmp.Or(f.exited, err) })
		done <- err
	}()
	stop := sync.OnceValue(func() error {
		cancel()
		select {
		case err := <-done:
			return err
		case <-time.After(await.Within(30 * time.Second)):
			return errors.New("the node does not end")
		}
	})
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
		if conf.Exec {
			endSupervisor(t, conf.DataDir)
		}
	})
	return &running{n, l, given, stop}
}

// endSupervisor makes sure that no supervisor of a state directory is left.
func endSupervisor(t *testing.T, state string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), await.Within(20*time.Second))
	defer cancel()
	c, err := supervisor.Dial(ctx, state)
	if err != nil {
		return
	}
	defer c.Close()
	_ = unix.Kill(c.Hello().PID, unix.SIGTERM) // the supervisor stops its jobs before it exits
	select {
	case <-c.Gone():
	case <-ctx.Done():
		t.Errorf("supervisor %d does not end", c.Hello().PID)
	}
}

func supervisorPID(t *testing.T, state string) int {
	t.Helper()
	c, err := supervisor.Dial(t.Context(), state)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.Hello().PID
}

func script(s string) entropy.JobSpec {
	return entropy.JobSpec{Command: []string{"/bin/sh", "-c", s}, Grace: entropy.Duration(200 * time.Millisecond)}
}

// eventually blocks until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	await.Until(t, what, ok)
}

func awaitLine(t *testing.T, path string) (line string) {
	t.Helper()
	eventually(t, path, func() bool {
		b, err := os.ReadFile(path)
		line = strings.TrimSpace(string(b))
		return err == nil && bytes.HasSuffix(b, []byte("\n"))
	})
	return line
}

// proves W-1, W-2, W-6, W-7: a command runs after its ACK, its logs and artifacts reach the control plane before its
// completion, and no files are left behind.
func TestCommandEndToEnd(t *testing.T) {
	f := newFabric(t)
	long := filepath.Join(t.TempDir(), strings.Repeat("x", 150)) // longer than the limit on socket paths
	n := f.startNode(Config{Exec: true, DataDir: long})
	spec := script(`echo hello; echo warn >&2; head -c 9000000 /dev/zero > "$ENTROPY_ARTIFACT_DIR/big"; mkdir out; echo x > out/r.txt; : > out/empty`)
	spec.Artifacts = []string{"out/*"}
	j := f.submit("a", spec)
	f.awaitDone(t, j)
	f.do(func() {
		if j.completion.Outcome != jobs.OutcomeSucceeded || len(j.completion.Artifacts) != 3 || !j.acked {
			t.Errorf("completion %+v", j.completion)
		}
		if out, errs := f.output(j, "stdout"), f.output(j, "stderr"); out != "hello\n" || errs != "warn\n" {
			t.Errorf("logs %q and %q", out, errs)
		}
	})
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	if s := n.Stats(); s.Delivered != 1 || s.Spooled != 0 || s.Running != 0 || s.Replayed != 0 {
		t.Errorf("stats %+v", s)
	}
	if f.calls["leave"] != 1 {
		t.Errorf("%d goodbyes", f.calls["leave"])
	}
	if _, err := supervisor.Dial(t.Context(), n.conf.DataDir); err == nil {
		t.Error("an idle supervisor was left running after a clean stop")
	}
}

// proves W-2: a claim whose reply was lost is repeated with the same number, and an ACK whose reply was lost is
// repeated too. Each assignment runs once, and only after its ACK was answered.
func TestLostRepliesAreRepeated(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.fault = func(op string, n int) fault {
			switch {
			case op == "claim" && n == 1, op == "ack" && n == 1, op == "complete" && n == 1, op == "register" && n == 1:
				return lostReply
			case op == "ack" && n == 2, op == "stage" && n == 1, op == "log" && n == 1:
				return refused
			}
			return fine
		}
		var runs atomic.Int32
		f.startNode(Config{Handlers: map[string]Handler{"count": func(_ context.Context, r *Run) (any, error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if !f.byID[r.AssignmentID].acked || f.calls["ack"] < 3 {
				t.Errorf("%s began before its ACK was answered", r.AssignmentID)
			}
			runs.Add(1)
			return nil, nil
		}}})
		a, b := f.submit("a", entropy.JobSpec{Handler: "count"}), f.submit("b", entropy.JobSpec{Handler: "count"})
		f.awaitDone(t, a, b)
		if runs.Load() != 2 || f.incarnation != 1 {
			t.Errorf("%d runs, %d incarnations", runs.Load(), f.incarnation)
		}
	})
}

// wrongInputs is a control plane whose inputs arrive damaged.
type wrongInputs struct{ *fabric }

func (wrongInputs) OpenBlob(context.Context, string, int64) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("y")), nil
}

// proves W-2: an assignment that cannot run here is refused before its ACK, with a message that
// suggests a fix. The worker keeps running.
func TestRefusedBeforeAck(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Service: wrongInputs{f}, Exec: true, Handlers: map[string]Handler{"h": func(context.Context, *Run) (any, error) { return nil, nil }}})
	plain := filepath.Join(t.TempDir(), "plain")
	if err := os.WriteFile(plain, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	gone := script("true")
	gone.Cwd = "/does/not/exist"
	blob := script("true")
	blob.Inputs = []entropy.Input{{Path: "x", SHA256: f.putBlob([]byte("x")), Size: 1}}
	for id, c := range map[string]struct {
		spec      entropy.JobSpec
		msg       string
		transient bool
	}{
		"a": {entropy.JobSpec{Command: []string{"no-such-program"}}, "was not found on this worker in PATH=", false},
		"b": {entropy.JobSpec{Command: []string{plain}}, "chmod +x", false},
		"c": {gone, "/does/not/exist does not exist on this worker", false},
		"d": {entropy.JobSpec{Handler: "unknown"}, `no handler "unknown"`, false},
		"e": {blob, "arrived as", false},
	} {
		j := f.submitEdited(id, script("true"), func(a *jobs.Assignment) { a.Spec = c.spec })
		f.awaitDone(t, j)
		f.do(func() {
			if j.refusal == nil || j.acked || !strings.Contains(j.refusal.Message, c.msg) || j.refusal.Transient != c.transient {
				t.Errorf("%s: %+v, acked %t", id, j.refusal, j.acked)
			}
		})
	}
	ok := f.submit("ok", script("true"))
	f.awaitDone(t, ok)
}

// proves J-15: before the process starts, its inputs are verified and copied, with their modes, to the input directory
// and the working directory. A relative command can therefore refer to an input. Changing one copy affects no other.
func TestInputs(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	content := []byte("#!/bin/sh\necho from-input\n")
	f.putBlob(content)
	for id, want := range map[string]string{"a": "from-input\nfrom-input\n", "b": "from-input\nfrom-input\n", "c": "from-input\n"} {
		spec := script(`dir/run.sh && echo spoiled > dir/run.sh && "$ENTROPY_INPUT_DIR/dir/run.sh" && rm -r dir && cp -r "$ENTROPY_INPUT_DIR/dir" . && chmod +w dir/run.sh "$ENTROPY_INPUT_DIR/dir/run.sh" &&
			echo spoiled > "$ENTROPY_INPUT_DIR/dir/run.sh"`)
		if id == "c" {
			spec.Command = []string{"./dir/run.sh"}
		}
		spec.Inputs = []entropy.Input{{Path: "dir/run.sh", SHA256: digest(content), Size: int64(len(content)), Mode: 0o555}}
		j := f.submit(id, spec)
		f.awaitDone(t, j)
		f.do(func() {
			if got := f.output(j, "stdout"); got != want || j.completion.Outcome != jobs.OutcomeSucceeded {
				t.Errorf("%s: %q, %+v", id, got, j.completion)
			}
		})
	}
	f.do(func() {
		if f.calls["blob"] != 1 {
			t.Errorf("the input was fetched %d times", f.calls["blob"])
		}
	})
}

// proves W-6: when a running job's log exceeds the size limit, the worker drops the middle but keeps uploading the
// newest output. The final log lacks only the dropped part.
func TestLongLogIsShippedLive(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true, MaxLog: 16 << 10})
	gate := filepath.Join(t.TempDir(), "gate")
	j := f.submit("a", script(`echo begin; head -c 300000 /dev/zero | tr '\0' x; echo; echo tick; while [ ! -e `+gate+` ]; do sleep 0.05; done; echo end`))
	log := func() string { return f.output(j, "stdout") }
	f.await(t, "the newest output of a running job", func() bool { return strings.HasSuffix(log(), "\ntick\n") })
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, j)
	f.do(func() {
		// How much of the middle is shipped before the worker drops it depends on the job's speed.
		want := "begin\n" + strings.Repeat("x", 300000) + "\ntick\nend\n"
		s := log()
		skipped := strings.Count(s, "\n") - strings.Count(want, "\n") // the store fills the gap with empty lines
		if len(s) != len(want) || s[:8<<10] != want[:8<<10] || !strings.HasSuffix(s, want[len(want)-6<<10:]) ||
			skipped <= 0 || strings.Count(s, "x")+skipped != 300000 {
			t.Errorf("%d bytes, %d left out, end %q", len(s), skipped, s[max(0, len(s)-20):])
		}
		if n := j.completion.Notes; len(n) != 1 || !strings.Contains(n[0], "standard output has 300016 bytes") {
			t.Errorf("notes %q", n)
		}
	})
}

// proves J-15: empty directories are inputs, too.
func TestEmptyInputDirectories(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	spec := script(`cd "$ENTROPY_INPUT_DIR" && find . -type d | sort && touch in/out/new`)
	spec.Inputs = []entropy.Input{{Path: "in/out", Dir: true}, {Path: "in/deep/est", Dir: true}}
	j := f.submit("a", spec)
	f.awaitDone(t, j)
	f.do(func() {
		if got := f.output(j, "stdout"); got != ".\n./in\n./in/deep\n./in/deep/est\n./in/out\n" || j.completion.Outcome != jobs.OutcomeSucceeded {
			t.Errorf("%q, %+v", got, j.completion)
		}
	})
}

// overruling is a control plane that answers a job's first completions with scripted verdicts.
type overruling struct {
	*fabric
	verdicts map[entropy.JobID][]jobs.Verdict // guarded by mu
}

func (o overruling) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	var scripted []jobs.CompletionReply
	o.do(func() {
		r.Items = slices.DeleteFunc(slices.Clone(r.Items), func(c jobs.Completion) bool {
			next := o.verdicts[c.JobID]
			if len(next) > 0 {
				o.byID[c.AssignmentID].completes++
				scripted, o.verdicts[c.JobID] = append(scripted, jobs.CompletionReply{AssignmentID: c.AssignmentID, Verdict: next[0]}), next[1:]
			}
			return len(next) > 0
		})
	})
	replies, err := o.fabric.Complete(ctx, r)
	return append(replies, scripted...), err
}

// proves W-4, W-7, H-11: the worker acts on each verdict that the control plane gives on a result. It tries again after
// "retry" and "reupload", and fails the attempt if the uploads keep being rejected. If the control plane does not know
// the assignment, the worker keeps the result, counts it in Stats.Parked, and resends it later.
func TestVerdicts(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		service := overruling{f, map[entropy.JobID][]jobs.Verdict{
			"retry": {jobs.VerdictRetry, jobs.VerdictRetry},
			"again": {jobs.VerdictReupload},
			"never": slices.Repeat([]jobs.Verdict{jobs.VerdictReupload}, 5), // the first only detaches the file
			"lost":  {jobs.VerdictNotFound},
		}}
		n := f.startNode(Config{Service: service, Slots: 10, Handlers: map[string]Handler{
			"plain": func(context.Context, *Run) (any, error) { return "ok", nil },
			"file": func(_ context.Context, r *Run) (any, error) {
				d, err := r.ArtifactDir()
				if err != nil {
					return nil, err
				}
				return nil, os.WriteFile(d+"/f", []byte(r.AssignmentID), 0o600)
			},
		}})
		retry := f.submit("retry", entropy.JobSpec{Handler: "plain"})
		again := f.submit("again", entropy.JobSpec{Handler: "file"})
		never := f.submit("never", entropy.JobSpec{Handler: "file"})
		f.awaitDone(t, retry, again, never)
		f.do(func() {
			if retry.completes != 3 || string(retry.completion.Result) != `"ok"` {
				t.Errorf("retry: %d completions, %+v", retry.completes, retry.completion)
			}
			if again.completes != 2 || again.completion.Outcome != jobs.OutcomeSucceeded {
				t.Errorf("reupload: %d completions, %+v", again.completes, again.completion)
			}
			if never.completion.Outcome != jobs.OutcomeFailed || never.completion.Reason != entropy.ReasonArtifact || never.completes != 6 {
				t.Errorf("wrong uploads: %d completions, %+v", never.completes, never.completion)
			}
		})
		lost := f.submit("lost", entropy.JobSpec{Handler: "plain"})
		f.await(t, "a parked result", func() bool { return n.Stats().Parked == 1 })
		if s := n.Stats(); s.Spooled != 1 {
			t.Errorf("stats %+v", s)
		}
		f.do(func() { f.fault = f.endFirstSession }) // as after a restore from a backup that has the job
		f.awaitDone(t, lost)
	})
}

// proves W-3, J-12, J-14: a stop directive ends a running job, and the result gives the reason. A directive for another
// assignment has no effect.
func TestStopDirective(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 4)
		late, slow := sleep(time.Hour), sleep(time.Hour)
		late.NotAfter, slow.RunTimeout = new(time.Now().Add(time.Minute)), entropy.Duration(2*time.Minute)
		a, b, c := f.submit("a", sleep(time.Hour)), f.submit("b", late), f.submit("c", slow)
		pass(time.Second)
		f.cancel(a)
		f.wantStopped(t, a, entropy.ReasonCancel)
		f.wantStopped(t, b, entropy.ReasonDeadline)
		if f.awaitDone(t, c); c.completion.Outcome != jobs.OutcomeFailed || c.completion.Reason != entropy.ReasonTimeout {
			t.Errorf("c: %+v", c.completion)
		}
	})
}

// proves W-6 (Go handlers): a panic, an error, a permanent error and an oversized result each fail the attempt with an
// explanation. The worker keeps running.
func TestHandlerFailures(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startNode(Config{Handlers: map[string]Handler{
			"panic":     func(context.Context, *Run) (any, error) { panic("boom") },
			"error":     func(context.Context, *Run) (any, error) { return nil, errors.New("no luck") },
			"permanent": func(context.Context, *Run) (any, error) { return nil, handler.Permanent(errors.New("never")) },
			"large":     func(context.Context, *Run) (any, error) { return strings.Repeat("x", jobs.MaxResult), nil },
			"nojson":    func(context.Context, *Run) (any, error) { return func() {}, nil },
			"echo": func(_ context.Context, r *Run) (any, error) {
				fmt.Fprintln(r.Stdout(), "out")
				r.Logger().Info("logged")
				return r.Payload, nil
			},
		}})
		for h, want := range map[string]struct {
			code int
			msg  string
		}{"panic": {1, "panicked: boom"}, "error": {1, "no luck"}, "permanent": {1, "never"}, "large": {1, "at most"}, "nojson": {1, "JSON"}} {
			j := f.submit(h, entropy.JobSpec{Handler: h})
			f.awaitDone(t, j)
			f.do(func() {
				c := j.completion
				if c.Outcome != jobs.OutcomeFailed || c.ExitCode == nil || *c.ExitCode != want.code || !strings.Contains(c.Message, want.msg) || c.Permanent == (h == "panic" || h == "error") {
					t.Errorf("%s: %+v", h, c)
				}
			})
		}
		j := f.submit("echo", entropy.JobSpec{Handler: "echo", Payload: []byte(`{"a":1}`)})
		f.awaitDone(t, j)
		f.do(func() {
			out, errs := f.output(j, "stdout"), f.output(j, "stderr")
			if string(j.completion.Result) != `{"a":1}` || out != "out\n" || !strings.Contains(errs, "logged") {
				t.Errorf("%+v, logs %q and %q", j.completion, out, errs)
			}
		})
	})
}

// proves W-6: a job does not inherit ignored signals from the supervisor.
func TestJobsInheritNoIgnoredSignals(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	own, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	j := f.submit("a", entropy.JobSpec{Command: []string{"cat", "/proc/self/status"}})
	f.awaitDone(t, j)
	ignored := func(status string) (mask uint64) {
		_, after, _ := strings.Cut(status, "SigIgn:")
		_, err := fmt.Sscanf(after, "%x", &mask)
		f.must(err)
		return mask
	}
	f.do(func() {
		if job, ours := ignored(f.output(j, "stdout")), ignored(string(own)); job&^ours != 0 { // a shell's background commands ignore SIGINT
			t.Errorf("signals ignored in the job: %#x, in this process: %#x", job, ours)
		}
	})
}
