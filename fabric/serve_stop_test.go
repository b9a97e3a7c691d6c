package fabric_test

import (
	"context"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/job"
)

// stoppingWorker runs a worker for one handler, which calls outlast to wait until the worker has begun to stop.
type stoppingWorker struct {
	lab   *entropy.Client
	began chan struct{}
}

func (w *stoppingWorker) outlast(ctx context.Context) error {
	stopping := make(chan struct{})
	handler.OnWorkerStop(ctx, func() { close(stopping) })
	w.began <- struct{}{}
	<-stopping
	select {
	case <-time.After(100 * time.Millisecond): // the rest of its work
	case <-ctx.Done():
	}
	return ctx.Err()
}

// serve returns a function that stops the worker once the handler is running.
func (w *stoppingWorker) serve(t *testing.T, timeout time.Duration, h job.Handler) (stop func()) {
	t.Parallel()
	l := openAdmissionLab(t, 1, func(*fabric.ControlConfig) {})
	w.lab, w.began = l.root(), make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	conf, ended := fabric.WorkerConfig{Name: "app", Control: l.control, DataDir: t.TempDir(), StopTimeout: timeout}, make(chan error, 1)
	go func() { ended <- fabric.Serve(ctx, conf, h) }()
	return func() {
		await.Value(t, "the handler's start", w.began)
		cancel()
		l.must(await.Value(t, "the worker's end", ended))
	}
}

func TestStopLetsHandlersFinish(t *testing.T) {
	charge, w := job.Define[int, int]("charge", job.With(func(s *job.Spec) { s.Retry.NoRetry = true })), new(stoppingWorker)
	stop := w.serve(t, time.Hour, charge.Handle(func(ctx context.Context, n int) (int, error) { return n, w.outlast(ctx) }))
	call, err := charge.Start(t.Context(), w.lab, 5)
	if err != nil {
		t.Fatal(err)
	}
	stop()
	if n, err := call.Result(await.Context(t, await.Limit)); n != 5 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}
}

// The runner must also end by itself, long before the timeout.
func TestStopLetsTurnsFinish(t *testing.T) {
	accounts, w := job.DefineActor[int, int]("account"), new(stoppingWorker)
	stop := w.serve(t, time.Hour, accounts.Handle(func(turn *job.Turn, balance *int, n int) (any, error) {
		*balance += n
		return nil, w.outlast(turn.Context())
	}))
	if err := accounts.Named("ann").Send(t.Context(), w.lab, 5); err != nil {
		t.Fatal(err)
	}
	stop()
	j, err := w.lab.NamedActor(t.Context(), "", jobs.ActorName{Kind: "account", Name: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	if state, err := w.lab.LoadState(t.Context(), j.ID); string(state.Value) != "5" || err != nil {
		t.Errorf("the state is %s: %v", state.Value, err)
	}
}

func TestStopCancelsHandlersAfterItsTimeout(t *testing.T) {
	endless, w := job.Define[int, int]("endless"), new(stoppingWorker)
	stop := w.serve(t, time.Millisecond, endless.Handle(func(ctx context.Context, _ int) (int, error) {
		w.began <- struct{}{}
		<-ctx.Done()
		return 0, ctx.Err()
	}))
	call, err := endless.Start(t.Context(), w.lab, 0)
	if err != nil {
		t.Fatal(err)
	}
	stop()
	if j, err := w.lab.Job(t.Context(), call.ID()); err != nil || j.State.Terminal() || j.Failures > 0 {
		t.Errorf("the job must wait for another worker: %+v, %v", j, err)
	}
}
