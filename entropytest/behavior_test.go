package entropytest_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

// slots is how many jobs the worker of entropytest.Serve runs at once.
const slots = 16

// serveFunc is entropytest.Serve, or its equivalent with a real control plane and worker.
type serveFunc func(testing.TB, ...job.Handler) job.Lab

// proves I-2: handlers behave in a test as they do in production (see TestBehaviorInProduction).
func TestBehavior(t *testing.T) { testBehavior(t, entropytest.Serve) }

// behaviors are tests as users write them, with the public API only.
var behaviors = map[string]func(*testing.T, serveFunc){
	"ConcurrencyKey": concurrencyKey, "Cancel": cancelReachesHandler, "RunTimeout": timeoutReachesHandler,
	"Failures": failures, "Backoff": backoff, "Snooze": snooze, "Slots": slotLimit, "Resources": resources,
	"Children": children, "CancelTree": cancelTree, "Mail": mail, "ProgressAndOutput": progressAndOutput,
	"Artifacts": artifacts, "InputsAndSecrets": inputsAndSecrets, "Validation": validation,
	"Dependencies": dependencies, "Array": array, "Schedule": schedule,
	"ManyCalls": manyCalls, "CanceledContext": canceledContext, "Copies": copies,
}

func testBehavior(t *testing.T, serve serveFunc) {
	for name, test := range behaviors {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, serve)
		})
	}
}

var (
	work   = job.Define[string, string]("work")
	parent = job.Define[int, string]("parent", job.Actor())

	once  = job.With(func(s *job.Spec) { s.Retry.MaxAttempts = 1 })
	twice = job.With(func(s *job.Spec) { s.Retry = job.Retry{MaxAttempts: 2, Backoff: job.Duration(time.Millisecond)} })
)

func echo(_ context.Context, s string) (string, error) { return s, nil }

// must returns v, and panics on an error.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

// gate is a handler that reports its start, and runs until it is released or stopped.
type gate struct {
	started chan string
	release chan struct{}
	stopped chan error
}

func newGate() *gate {
	return &gate{make(chan string, 100), make(chan struct{}), make(chan error, 100)}
}

func (g *gate) handle(ctx context.Context, name string) (string, error) {
	g.started <- name
	select {
	case <-g.release:
		return name, nil
	case <-ctx.Done():
		g.stopped <- context.Cause(ctx)
		return "", ctx.Err()
	}
}

func concurrencyKey(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	lab := serve(t, work.Handle(g.handle))
	key := job.With(func(s *job.Spec) { s.ConcurrencyKey, s.Disconnect.Worker = "db", jobs.DisconnectStop })
	must(work.Start(ctx, lab, "first", key))
	equal(t, "the first job", <-g.started, "first")
	second := must(work.Start(ctx, lab, "second", key))
	must(work.Start(ctx, lab, "later, without a key"))
	equal(t, "the next job", <-g.started, "later, without a key")
	equal(t, "the second job", must(second.Job(ctx)).State, entropy.Pending)
	close(g.release)
	equal(t, "the result", must(second.Result(ctx)), "second")
}

func cancelReachesHandler(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	call := must(work.Start(ctx, serve(t, work.Handle(g.handle)), ""))
	<-g.started
	must(call.Cancel(ctx))
	equal(t, "the cause", (<-g.stopped).Error(), "the job was asked to stop: "+string(entropy.ReasonCancel))
	equal(t, "the state", ended(call.Wait(ctx)).State, entropy.Canceled)
}

func timeoutReachesHandler(t *testing.T, serve serveFunc) {
	limit := job.With(func(s *job.Spec) { s.RunTimeout = job.Duration(20 * time.Millisecond) })
	call := must(work.Start(t.Context(), serve(t, work.Handle(newGate().handle)), "", limit, once))
	j := ended(call.Wait(t.Context())) // the handler returns only when its context ends
	equal(t, "the state", j.State, entropy.Failed)
	equal(t, "the end", j.Attempts[0].Reason, entropy.ReasonTimeout)
	equal(t, "the message", j.Attempts[0].Message, "it exceeded its run timeout of 20ms")
}

func failures(t *testing.T, serve serveFunc) {
	ctx, broken := t.Context(), job.Define[string, any]("broken")
	lab := serve(t, broken.Handle(func(_ context.Context, how string) (any, error) {
		switch how {
		case "large result":
			return strings.Repeat("x", 100<<10), nil
		case "not JSON":
			return make(chan int), nil
		case "panic":
			panic("oops")
		case "goexit":
			runtime.Goexit()
		case "permanent":
			return nil, job.Permanent(errors.New("for good"))
		}
		return nil, errors.New(how)
	}))
	for _, c := range []struct {
		how, message, stderr string
		attempts             int
	}{
		{"large result", "the handler's result has 102402 bytes, at most 65536 are allowed; write an artifact instead", "", 1},
		{"not JSON", "cannot encode the handler's result as JSON: json: unsupported type: chan int", "", 1},
		{"panic", "the handler panicked: oops (the stack trace is in its standard error)", "panic: oops", 2},
		{"goexit", "the handler did not return: it called runtime.Goexit, as t.Fatal does", "", 2},
		{"permanent", "for good", "", 1},
		{strings.Repeat("e", 10_000), strings.Repeat("e", jobs.MaxMessage-3) + "...", "", 2},
	} {
		call := must(broken.Start(ctx, lab, c.how, twice))
		j := ended(call.Wait(ctx))
		equal(t, "the state", j.State, entropy.Failed)
		equal(t, "the number of attempts", len(j.Attempts), c.attempts)
		equal(t, "the message", j.Attempts[0].Message, c.message)
		first, _, _ := bytes.Cut(must(io.ReadAll(call.Log(ctx, entropy.LogQuery{Stream: "stderr"}))), []byte("\n"))
		equal(t, "standard error", string(first), c.stderr)
	}
}

func backoff(t *testing.T, serve serveFunc) {
	const delay = 50 * time.Millisecond
	var failedAt atomic.Pointer[time.Time]
	lab := serve(t, work.Handle(func(ctx context.Context, _ string) (string, error) {
		if job.Current(ctx).Attempt == 1 {
			failedAt.Store(new(time.Now()))
			return "", job.RetryAfter(errors.New("busy"), delay)
		}
		return fmt.Sprint(time.Since(*failedAt.Load()) >= delay-time.Millisecond), nil // stored times are rounded
	}))
	equal(t, "whether it waited", must(work.Run(t.Context(), lab, "")), "true")
}

func snooze(t *testing.T, serve serveFunc) {
	lab := serve(t, work.Handle(func(ctx context.Context, _ string) (string, error) {
		if job.Current(ctx).Attempt < 3 {
			return "", job.Snooze(time.Millisecond)
		}
		return "awake", nil
	}))
	call := must(work.Start(t.Context(), lab, "", once))
	equal(t, "the result", must(call.Result(t.Context())), "awake")
	j := ended(must(work.Start(t.Context(), lab, "", job.With(func(s *job.Spec) { s.Retry.NoRetry = true }))).Wait(t.Context()))
	equal(t, "a job that may not run again", j.State, entropy.Failed)
	equal(t, "its exit code", *j.Attempts[0].ExitCode, jobs.ExitSnooze)
}

func slotLimit(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	lab := serve(t, work.Handle(g.handle))
	calls := must(work.StartAll(ctx, lab, make([]string, slots+4)))
	for range slots {
		<-g.started
	}
	pending := must(lab.Jobs(ctx, entropy.JobFilter{States: []entropy.State{entropy.Pending}}))
	equal(t, "the number of pending jobs", len(pending.Jobs), 4)
	close(g.release)
	for done := range job.Each(ctx, lab, calls) {
		equal(t, "the error", done.Err, nil)
	}
}

func resources(t *testing.T, serve serveFunc) {
	needs := job.With(func(s *job.Spec) { s.Resources = job.Resources{"cpu": job.CPUs(1), "mem": job.Bytes(1 << 20)} })
	equal(t, "the result", must(work.Run(t.Context(), serve(t, work.Handle(echo)), "ran", needs)), "ran")
}

// children runs more waiting parent jobs than there are slots. Each parent fails once.
func children(t *testing.T, serve serveFunc) {
	var runs atomic.Int32
	lab := serve(t, work.Handle(func(context.Context, string) (string, error) {
		runs.Add(1)
		return "child", nil
	}), parent.Handle(func(ctx context.Context, _ int) (string, error) {
		out, err := work.Run(ctx, job.Current(ctx).Lab(), "")
		if job.Current(ctx).Attempt == 1 {
			err = errors.New("once more")
		}
		return out, err
	}))
	for _, call := range must(parent.StartAll(t.Context(), lab, make([]int, slots+2), twice)) {
		equal(t, "the result", must(call.Result(t.Context())), "child")
	}
	equal(t, "the number of children that ran", runs.Load(), slots+2)
}

func cancelTree(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	lab := serve(t, work.Handle(g.handle), parent.Handle(func(ctx context.Context, _ int) (string, error) {
		return work.Run(ctx, job.Current(ctx).Lab(), "")
	}))
	call := must(parent.Start(ctx, lab, 0))
	<-g.started
	must(call.Cancel(ctx))
	<-g.stopped
	equal(t, "the state", ended(call.Wait(ctx)).State, entropy.Canceled)
}

func mail(t *testing.T, serve serveFunc) {
	lab := serve(t, parent.Handle(func(ctx context.Context, _ int) (string, error) {
		for m, err := range job.Receive[string](ctx) {
			if err != nil || m.Body == "bye" {
				return m.Body, err
			}
			if err := errors.Join(m.Reply(ctx, "re: "+m.Body), job.Current(ctx).Done(ctx, m.Number)); err != nil {
				return "", job.Permanent(err)
			}
		}
		return "", nil
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // Ask needs a deadline
	defer cancel()
	call := must(parent.Start(ctx, lab, 0))
	var reply string
	equal(t, "the error of Ask", call.Ask(ctx, "hello", &reply), nil)
	equal(t, "the reply", reply, "re: hello")
	equal(t, "the error of Send", call.Send(ctx, "bye"), nil)
	equal(t, "the result", must(call.Result(ctx)), "bye")
	equal(t, "the error of a late message", entropy.ErrorCode(call.Send(ctx, "late")), entropy.CodeConflict)
}

func progressAndOutput(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	lab := serve(t, work.Handle(func(ctx context.Context, s string) (string, error) {
		job.Progress(ctx, 1, 2, "half")
		fmt.Fprint(job.Current(ctx).Stdout(), "output")
		return g.handle(ctx, s)
	}))
	call := must(work.Start(ctx, lab, ""))
	j := must(call.Job(ctx))
	for tick := time.Tick(10 * time.Millisecond); j.Progress == nil; j = must(call.Job(ctx)) {
		<-tick // poll, because progress updates produce no event
	}
	equal(t, "the progress", j.Progress.Note, "half")
	equal(t, "the output of a running handler", string(must(lab.Log(ctx, entropy.LogQuery{JobID: j.ID, Stream: "stdout"})).Data), "")
	close(g.release)
	equal(t, "the output", string(must(io.ReadAll(call.Logs(ctx)))), "output")
}

func artifacts(t *testing.T, serve serveFunc) {
	ctx := t.Context()
	lab := serve(t, work.Handle(func(ctx context.Context, fail string) (string, error) {
		dir := must(job.Current(ctx).ArtifactDir())
		err := errors.Join(os.WriteFile(filepath.Join(dir, "out.txt"), []byte("kept"), 0o600), os.WriteFile(filepath.Join(dir, "empty"), nil, 0o600))
		if fail != "" {
			err = errors.New(fail)
		}
		return "", err
	}))
	r, _, err := lab.OpenArtifact(ctx, must(must(work.Start(ctx, lab, "")).Wait(ctx)).ID, "out.txt")
	equal(t, "the artifact", string(must(io.ReadAll(must(r, err)))), "kept")
	r.Close()
	j := ended(must(work.Start(ctx, lab, "it fails", once)).Wait(ctx))
	equal(t, "the number of files of a failed attempt", len(j.Attempts[0].Artifacts), 2)
	j = ended(must(work.Start(ctx, lab, "", job.With(func(s *job.Spec) { s.Artifacts = []string{"model.pt"} }))).Wait(ctx))
	equal(t, "a job without a requested artifact", j.State, entropy.Failed)
	equal(t, "its reason", j.Attempts[0].Reason, entropy.ReasonArtifact)
}

func inputsAndSecrets(t *testing.T, serve serveFunc) {
	ctx, secret := t.Context(), filepath.Join(t.TempDir(), "secret")
	lab := serve(t, work.Handle(func(ctx context.Context, name string) (string, error) {
		b, err := os.ReadFile(filepath.Join(job.Current(ctx).InputDir(), name))
		return string(b) + " " + job.Current(ctx).Env["PASSWORD"], err
	}))
	in := entropy.Input{Path: "data/in.txt", SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte("input"))), Size: 5}
	given := job.With(func(s *job.Spec) {
		s.Inputs, s.Secrets = []entropy.Input{in}, map[string]string{"PASSWORD": jobs.SecretFile + secret}
	})
	_, err := work.Start(ctx, lab, in.Path, given)
	equal(t, "the error before the upload", entropy.ErrorCode(err), entropy.CodeInvalid)
	equal(t, "the error of the upload", lab.PutBlob(ctx, in.SHA256, in.Size, strings.NewReader("input")), nil)
	equal(t, "a job whose secret is missing", ended(must(work.Start(ctx, lab, in.Path, given)).Wait(ctx)).State, entropy.Failed)
	equal(t, "the error of writing the secret", os.WriteFile(secret, []byte("sesame\n"), 0o600), nil)
	equal(t, "the result", must(work.Run(ctx, lab, in.Path, given)), "input sesame")
}

func validation(t *testing.T, serve serveFunc) {
	ctx, lab := t.Context(), serve(t, work.Handle(echo))
	for name, change := range map[string]func(*job.Spec){
		"a key without disconnect.worker": func(s *job.Spec) { s.ConcurrencyKey, s.Disconnect.Worker = "db", jobs.DisconnectContinue },
		"a grace beyond the lease":        func(s *job.Spec) { s.Grace, s.Disconnect.Worker = job.Duration(time.Hour), jobs.DisconnectStop },
		"a negative timeout":              func(s *job.Spec) { s.RunTimeout = -1 },
	} {
		_, err := work.Start(ctx, lab, "", job.With(change))
		equal(t, "the error of "+name, entropy.ErrorCode(err), entropy.CodeInvalid)
	}
	must(work.Run(ctx, lab, "one", job.Once("key")))
	_, err := work.Run(ctx, lab, "other", job.Once("key"))
	equal(t, "the error of a reused key", entropy.ErrorCode(err), entropy.CodeConflict)
}

// A real cluster would keep the job for a worker that runs commands. None can join here, so the test must not hang.
func TestServeFailsACommand(t *testing.T) {
	h := must(job.Start(t.Context(), entropytest.Serve(t, work.Handle(echo)), job.Spec{Command: []string{"true"}}))
	j := ended(h.Wait(t.Context()))
	equal(t, "the state", j.State, entropy.Failed)
	equal(t, "the message names the refusal", strings.Contains(j.Message, "this worker does not run jobs of this kind"), true)
}

func dependencies(t *testing.T, serve serveFunc) {
	ctx, g := t.Context(), newGate()
	lab := serve(t, work.Handle(g.handle))
	first := must(work.Start(ctx, lab, "first"))
	after := func(on string) job.Option {
		return job.With(func(s *job.Spec) { s.After = []entropy.Dependency{{Job: first.ID(), On: on}} })
	}
	next, rescue := must(work.Start(ctx, lab, "next", after(jobs.OnSuccess))), must(work.Start(ctx, lab, "", after(jobs.OnFailure)))
	equal(t, "the first job", <-g.started, "first")
	equal(t, "whether the next is blocked", must(next.Job(ctx)).Blocked, true)
	close(g.release)
	equal(t, "the result", must(next.Result(ctx)), "next")
	equal(t, "the number of attempts after a success", len(ended(rescue.Wait(ctx)).Attempts), 0)
}

func array(t *testing.T, serve serveFunc) {
	ctx, ran := t.Context(), make(chan string, 5)
	var running atomic.Int32
	lab := serve(t, work.Handle(func(ctx context.Context, _ string) (string, error) {
		defer running.Add(-1)
		ran <- fmt.Sprint(job.Current(ctx).JobID, " ", running.Add(1))
		return "", nil
	}))
	members := entropy.Submission{ID: "a", Spec: job.Spec{Handler: "work"}, Array: &entropy.ArraySpec{Last: 2, MaxRunning: 1}}
	equal(t, "the state", must(must(entropy.SpawnAll(ctx, lab, []entropy.Submission{members}))[0].Wait(ctx)).State, entropy.Succeeded)
	equal(t, "the members", strings.Join(slices.Sorted(slices.Values([]string{<-ran, <-ran, <-ran})), ", "), "a.0 1, a.1 1, a.2 1")
}

func schedule(t *testing.T, serve serveFunc) {
	ctx, lab := t.Context(), serve(t, work.Handle(echo))
	must(lab.CreateSchedule(ctx, entropy.ScheduleSpec{Name: "yearly", Cron: "@yearly", Job: job.Spec{Handler: "work"}}, entropy.Operation{}))
	fired := must(lab.FireSchedule(ctx, "yearly", entropy.Operation{}))
	equal(t, "the state", must(entropy.Attach(lab, fired.ID).Wait(ctx)).State, entropy.Succeeded)
}

// manyCalls waits for more jobs than one request can list.
func manyCalls(t *testing.T, serve serveFunc) {
	lab := serve(t, work.Handle(echo))
	calls, done := must(work.StartAll(t.Context(), lab, make([]string, entropy.MaxBatch+1))), 0
	for d := range job.Each(t.Context(), lab, calls) {
		if done++; d.Err != nil {
			t.Fatal(d.Err)
		}
	}
	equal(t, "the number of results", done, len(calls))
}

func canceledContext(t *testing.T, serve serveFunc) {
	lab := serve(t, work.Handle(echo))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := work.Start(ctx, lab, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
	equal(t, "the number of jobs", len(must(lab.Jobs(t.Context(), entropy.JobFilter{})).Jobs), 0)

	h := must(job.Start(t.Context(), lab, job.Spec{Handler: "unserved", Actor: true}))
	if _, err := lab.Cancel(ctx, h.ID(), entropy.Operation{}); err == nil {
		t.Error("Cancel succeeded")
	}
	if _, err := lab.(jobs.ActorService).Send(ctx, h.ID(), jobs.Outgoing{Body: []byte("1")}); err == nil {
		t.Error("Send succeeded")
	}
	j := must(h.Job(t.Context()))
	equal(t, "the job's state and version", fmt.Sprint(j.State, " ", j.Version), "pending 1")
}

// copies checks that modifying a returned job does not change the stored one.
func copies(t *testing.T, serve serveFunc) {
	lab := serve(t, work.Handle(echo))
	call := must(work.Start(t.Context(), lab, "x", job.With(func(s *job.Spec) { s.Labels = map[string]string{"a": "1"} })))
	must(call.Result(t.Context()))
	j := must(call.Job(t.Context()))
	j.Spec.Labels["a"], j.Result[1] = "2", 'y'
	must(lab.Jobs(t.Context(), entropy.JobFilter{})).Jobs[0].Spec.Labels["a"] = "3"
	j = must(call.Job(t.Context()))
	equal(t, "the label and the result", j.Spec.Labels["a"]+string(j.Result), `1"x"`)
}

// ended returns the job of a call to Wait, whether or not it has succeeded.
func ended(j *entropy.Job, err error) *entropy.Job {
	if j == nil {
		panic(err)
	}
	return j
}
