package job_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

type scene struct {
	Name  string
	Tiles int
}

type frame struct{ Tiles []string }

var (
	render = job.Define[scene, frame]("render", job.With(func(s *job.Spec) { s.Priority = 7 }))
	tile   = job.Define[string, string]("tile")
)

// proves I-2: a handler can submit jobs. Its next attempt gets the jobs of the previous attempt instead of creating duplicates.
func TestJobsOfAHandler(t *testing.T) {
	var drawn, attempts atomic.Int32
	var lab job.Lab
	draw := tile.Handle(func(_ context.Context, s string) (string, error) {
		drawn.Add(1)
		return strings.ToUpper(s), nil
	})
	lab = entropytest.Serve(t, draw, render.Handle(func(ctx context.Context, s scene) (f frame, err error) {
		names := slices.Repeat([]string{s.Name}, s.Tiles) // identical inputs still get separate jobs
		calls, err := tile.StartAll(ctx, lab, names)
		if err != nil {
			return f, err
		}
		for d := range job.Each(ctx, lab, calls) {
			if d.Err != nil {
				return f, d.Err
			}
			f.Tiles = append(f.Tiles, d.Out)
		}
		if attempts.Add(1) == 1 {
			return f, job.RetryAfter(errors.New("not yet"), time.Millisecond)
		}
		return f, nil
	}))
	f, err := render.Run(t.Context(), lab, scene{"a", 3})
	if err != nil || !slices.Equal(f.Tiles, []string{"A", "A", "A"}) {
		t.Fatalf("%v, %v", f, err)
	}
	if drawn.Load() != 3 || attempts.Load() != 2 {
		t.Errorf("%d tiles were drawn in %d attempts", drawn.Load(), attempts.Load())
	}
	page, err := lab.Jobs(t.Context(), entropy.JobFilter{})
	if err != nil || len(page.Jobs) != 4 {
		t.Errorf("there are %d jobs: %v", len(page.Jobs), err)
	}
}

// proves I-2: a handler's logs and artifacts are stored with the job, and so is the stack trace of a panic.
func TestWhatAHandlerLeaves(t *testing.T) {
	var order []string
	around := func(name string) func(job.Func) job.Func {
		return func(next job.Func) job.Func {
			return func(ctx context.Context, run *job.Run) (any, error) {
				order = append(order, name)
				return next(ctx, run)
			}
		}
	}
	lab := entropytest.Serve(t, tile.Handle(func(ctx context.Context, s string) (string, error) {
		run := job.Current(ctx)
		fmt.Fprintln(run.Stdout(), "drawing", s)
		dir, err := run.ArtifactDir()
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "tile.txt"), []byte(s), 0o600)
		}
		if s == "bad" {
			panic("no ink")
		}
		return "", err
	}, around("outer"), around("inner")))

	good, err := tile.Start(t.Context(), lab, "sky")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := good.Result(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := read(t, good.Logs(t.Context())); got != "drawing sky\n" {
		t.Errorf("it wrote %q", got)
	}
	file, _, err := lab.OpenArtifact(t.Context(), good.ID(), "tile.txt")
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, file); got != "sky" {
		t.Errorf("it left %q", got)
	}
	if !slices.Equal(order, []string{"outer", "inner"}) {
		t.Errorf("middleware came in the order %v", order)
	}

	bad, err := tile.Start(t.Context(), lab, "bad", job.With(func(s *job.Spec) { s.Retry.MaxAttempts = 1 }))
	if err != nil {
		t.Fatal(err)
	}
	_, err = bad.Result(t.Context())
	if failed, ok := errors.AsType[*job.Failed](err); !ok || !strings.Contains(failed.Error(), "no ink") {
		t.Errorf("a panic gave %v", err)
	}
	if got := read(t, bad.Log(t.Context(), entropy.LogQuery{Stream: "stderr"})); !strings.Contains(got, "TestWhatAHandlerLeaves") {
		t.Errorf("the stack is not there: %q", got)
	}
}

func read(t *testing.T, r io.ReadCloser) string {
	t.Helper()
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// proves I-2: a running job shows the progress that its handler reports.
func TestProgressOfAHandler(t *testing.T) {
	said, seen := make(chan struct{}), make(chan struct{})
	lab := entropytest.Serve(t, tile.Handle(func(ctx context.Context, s string) (string, error) {
		job.Progress(ctx, 1, 4, "sketch")
		job.Progress(ctx, 3, 4, "color")
		close(said)
		<-seen
		return s, nil
	}))
	call, err := tile.Start(t.Context(), lab, "sky")
	if err != nil {
		t.Fatal(err)
	}
	<-said
	j, err := lab.Job(t.Context(), call.ID())
	close(seen)
	if err != nil || j.Progress == nil || j.Progress.String() != "3 of 4 (75%), color" {
		t.Errorf("it is at %v: %v", j.Progress, err)
	}
	if _, err := call.Result(t.Context()); err != nil {
		t.Error(err)
	}
	job.Progress(t.Context(), 1, 2, "nobody hears it")
}

// proves I-2: submissions with the same key return the same job. Reusing the key for a different spec is an error.
func TestOnce(t *testing.T) {
	lab := entropytest.Serve(t, tile.Handle(func(_ context.Context, s string) (string, error) { return s, nil }))
	for range 3 {
		if out, err := tile.Run(t.Context(), lab, "x", job.Once("order-17")); out != "x" || err != nil {
			t.Fatalf("%q, %v", out, err)
		}
	}
	if _, err := tile.Run(t.Context(), lab, "y", job.Once("order-17")); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("other work under the key gave %v", err)
	}
	page, err := lab.Jobs(t.Context(), entropy.JobFilter{})
	if err != nil || len(page.Jobs) != 1 {
		t.Errorf("there are %d jobs: %v", len(page.Jobs), err)
	}
}

// proves I-2: Each yields an outcome for every call, even after its context is canceled.
func TestEachIsComplete(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	lab := entropytest.Serve(t, tile.Handle(func(ctx context.Context, s string) (string, error) {
		if s == "never" {
			<-ctx.Done()
		}
		return s, ctx.Err()
	}))
	calls, err := tile.StartAll(ctx, lab, []string{"a", "never", "never"})
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int]error{}
	for d := range job.Each(ctx, lab, calls) {
		seen[d.Index] = d.Err
		cancel() // cancel after the first outcome
	}
	if len(seen) != 3 || seen[0] != nil || seen[1] == nil || seen[2] == nil {
		t.Errorf("the ends are %v", seen)
	}
}

// proves I-4: Connect takes the server and the token from environment variables.
func TestConnect(t *testing.T) {
	t.Setenv("ENTROPY_SERVER", "http://127.0.0.1:1")
	t.Setenv("ENTROPY_TOKEN", "")
	t.Setenv("ENTROPY_TOKEN_FILE", filepath.Join(t.TempDir(), "none"))
	if _, err := job.Connect(); err == nil || !strings.Contains(err.Error(), "ENTROPY_TOKEN_FILE") {
		t.Errorf("a token file that is not there gave %v", err)
	}
	t.Setenv("ENTROPY_TOKEN", "ent_x")
	t.Setenv("ENTROPY_TOKEN_FILE", "")
	c, err := job.Connect()
	if err != nil || c.Server() != "http://127.0.0.1:1" {
		t.Errorf("%v, %v", c, err)
	}
}

// Each item of a batch has its own child, and a second attempt gets them in the same order.
func TestBatchOfAnActor(t *testing.T) {
	square, sum := job.Define[int, int]("square"), job.Define[int, int]("sum", job.Actor())
	for name, keys := range map[string]job.Option{"one key": job.Once("k"), "four keys": job.Keys("a", "b", "c", "d")} {
		var runs atomic.Int32
		var orders [2][]int
		lab := entropytest.Serve(t, square.Handle(func(_ context.Context, n int) (int, error) { runs.Add(1); return n * n, nil }),
			sum.Handle(func(ctx context.Context, _ int) (total int, _ error) {
				r := job.Current(ctx)
				calls, err := square.StartAll(ctx, r.Lab(), []int{2, 3, 4, 5}, keys)
				for done := range job.Each(ctx, r.Lab(), calls) {
					total, orders[r.Attempt%2] = total+done.Out, append(orders[r.Attempt%2], done.Index)
				}
				if r.Attempt == 1 {
					err = job.Snooze(0)
				}
				return total, err
			}))
		if got, err := sum.Run(t.Context(), lab, 0); got != 54 || err != nil || runs.Load() != 4 || !slices.Equal(orders[0], orders[1]) {
			t.Errorf("%s: %d, %v from %d runs in the orders %v", name, got, err, runs.Load(), orders)
		}
	}
}

func TestKeyedChildrenOfARetry(t *testing.T) {
	echo, driver := job.Define[int, int]("echo"), job.Define[int, int]("driver", job.Actor())
	retry := &job.Verdict{Err: errors.New("crash"), After: time.Millisecond}
	for name, c := range map[string]struct {
		key     job.Option
		end     error
		batches [][]int
		runs    int32
	}{
		"a batch changes":       {job.Once("k"), retry, [][]int{{1}, {2}, {1, 2, 3}}, 3},
		"unique":                {job.Unique(0), retry, [][]int{{1, 1}, {1, 1}, {2, 1}}, 2},
		"unique in each period": {job.Unique(time.Second), retry, [][]int{{1}, {1}}, 1},
		"unique after a snooze": {job.Unique(0), job.Snooze(0), [][]int{{1}, {1}}, 2},
	} {
		var runs atomic.Int32
		lab := entropytest.Serve(t, echo.Handle(func(_ context.Context, n int) (int, error) { runs.Add(1); return n, nil }),
			driver.Handle(func(ctx context.Context, _ int) (int, error) {
				r := job.Current(ctx)
				batch := c.batches[r.Attempt-1]
				calls, err := echo.StartAll(ctx, r.Lab(), batch, c.key, job.With(func(s *job.Spec) { s.Retry.MaxAttempts = r.Attempt }))
				for done := range job.Each(ctx, r.Lab(), calls) {
					if done.Out != batch[done.Index] {
						t.Errorf("%s: %v gives %+v", name, batch, done)
					}
				}
				if r.Attempt < len(c.batches) {
					err = c.end
				}
				return 0, err
			}))
		if _, err := driver.Run(t.Context(), lab, 0); err != nil || runs.Load() != c.runs {
			t.Errorf("%s: %d runs, want %d: %v", name, runs.Load(), c.runs, err)
		}
	}
}

func TestSleepCoversDeferredChildren(t *testing.T) {
	var runs atomic.Int32
	release, driver := job.Define[any, any]("release"), job.Define[any, any]("driver", job.Actor())
	lab := entropytest.Serve(t, release.Handle(func(context.Context, any) (any, error) { runs.Add(1); return nil, nil }),
		driver.Handle(func(ctx context.Context, _ any) (any, error) {
			r := job.Current(ctx)
			defer release.Run(ctx, r.Lab(), nil) // the actor wakes when this job ends
			defer job.Save(ctx, 0)
			if r.Attempt == 4 {
				return nil, nil
			}
			return nil, job.Sleep(ctx, 0)
		}))
	call, err := driver.Start(t.Context(), lab, nil)
	if err != nil {
		t.Fatal(err)
	}
	if j, err := call.Wait(t.Context()); err != nil || runs.Load() != 4 || j.Actor.Unclaimed+j.Actor.Abandoned != 0 {
		t.Errorf("%d runs of %+v: %v", runs.Load(), j, err)
	}
}

func TestMessageAfterSleepKeepsItsChild(t *testing.T) {
	var runs atomic.Int32
	child, driver := job.Define[any, any]("child"), job.Define[any, any]("driver", job.Actor())
	lab := entropytest.Serve(t, child.Handle(func(context.Context, any) (any, error) { runs.Add(1); return nil, nil }),
		driver.Handle(func(ctx context.Context, _ any) (_ any, err error) {
			r := job.Current(ctx)
			if r.Attempt == 1 {
				r.Self().Send(ctx, 1)
				err = job.Sleep(ctx, 0)
			}
			for range job.Receive[int](ctx, job.Idle(0)) {
				child.Run(ctx, r.Lab(), nil)
			}
			return nil, err
		}))
	if _, err := driver.Run(t.Context(), lab, nil); err != nil || runs.Load() != 1 {
		t.Errorf("%d runs: %v", runs.Load(), err)
	}
}

// A message that an inner Receive loop has consumed is not delivered again to the outer loop.
func TestNestedReceives(t *testing.T) {
	pairs := job.Define[bool, []int]("pairs", job.Actor())
	lab := entropytest.Serve(t, pairs.Handle(func(ctx context.Context, save bool) (got []int, err error) {
		for n := 1; n <= 6; n++ {
			err = errors.Join(err, job.Current(ctx).Self().Send(ctx, n))
		}
		for request, outer := range job.Receive[int](ctx, job.Idle(0)) {
			for answer, inner := range job.Receive[int](ctx, job.Idle(0)) {
				got, err = append(got, request.Body, -answer.Body), errors.Join(err, inner)
				break
			}
			if err = errors.Join(err, outer); save {
				err = errors.Join(err, job.Save(ctx, got))
			}
		}
		return got, err
	}))
	for _, save := range []bool{false, true} {
		if got, err := pairs.Run(t.Context(), lab, save); err != nil || !slices.Equal(got, []int{1, -2, 3, -4, 5, -6}) {
			t.Errorf("save %t: %v, %v", save, got, err)
		}
	}
}

func TestConcurrentReceives(t *testing.T) {
	sum := job.Define[int64, int64]("sum", job.Actor())
	lab := entropytest.Serve(t, sum.Handle(func(ctx context.Context, count int64) (_ int64, err error) {
		for n := range count {
			err = errors.Join(err, job.Current(ctx).Self().Send(ctx, n))
		}
		var total atomic.Int64
		var loops sync.WaitGroup
		for range 3 {
			loops.Go(func() {
				for m := range job.Receive[int64](ctx, job.Idle(0)) {
					total.Add(m.Body)
				}
			})
		}
		loops.Wait()
		return total.Load(), err
	}))
	if got, err := sum.Run(t.Context(), lab, 200); err != nil || got != 199*100 {
		t.Errorf("got %d, %v", got, err)
	}
}

// Spawn behaves as Start does: the next attempt of a handler gets the same job, and Wait reports its failure.
func TestSpawnInARetry(t *testing.T) {
	broken, driver := job.Define[int, int]("broken"), job.Define[int, int]("driver")
	refusal := &job.Error{Code: "refused"}
	var runs atomic.Int32
	var lab job.Lab
	lab = entropytest.Serve(t, broken.Handle(func(context.Context, int) (int, error) { runs.Add(1); return 0, job.Permanent(refusal) }),
		driver.Handle(func(ctx context.Context, _ int) (int, error) {
			h, err := entropy.Spawn(ctx, lab, job.Spec{Handler: "broken", Payload: []byte("1")})
			if err != nil {
				return 0, job.Permanent(err)
			}
			if j, err := h.Wait(ctx); !errors.Is(err, refusal) || j.State != entropy.Failed {
				t.Errorf("Wait: %v", err)
			}
			if job.Current(ctx).Attempt == 1 {
				return 0, job.RetryAfter(errors.New("crash"), time.Millisecond)
			}
			return 0, nil
		}))
	if _, err := driver.Run(t.Context(), lab, 0); err != nil || runs.Load() != 1 {
		t.Errorf("%d runs: %v", runs.Load(), err)
	}
}
