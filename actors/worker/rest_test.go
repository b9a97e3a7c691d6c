package worker

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// waking is a fake control plane with two ways to make an idle worker resume polling: it can answer a waiting claim
// early, and it can report pending tunnels in a heartbeat reply.
type waking struct {
	*fabric
	withdraw chan struct{}
	tunnels  atomic.Bool
}

func (w *waking) Claim(ctx context.Context, _ entropy.ClaimRequest) (entropy.ClaimReply, error) {
	select {
	case <-w.withdraw:
	case <-ctx.Done():
	}
	return entropy.ClaimReply{}, ctx.Err()
}

func (w *waking) Heartbeat(ctx context.Context, h entropy.Heartbeat) (entropy.HeartbeatReply, error) {
	reply, err := w.fabric.Heartbeat(ctx, h)
	reply.Tunnels = w.tunnels.Load()
	return reply, err
}

func TestRestsUntilWoken(t *testing.T) {
	t.Parallel()
	for name, wake := range map[string]func(*waking){
		"the end of the claim": func(w *waking) { w.withdraw <- struct{}{} },
		"a heartbeat":          func(w *waking) { w.tunnels.Store(true) },
	} {
		f := &waking{fabric: newFabric(t), withdraw: make(chan struct{}, 1)}
		startNode(t, Config{Service: f, Handlers: map[string]Handler{"h": func(context.Context, *Run) (any, error) { return 0, nil }}})
		f.await(t, "two heartbeats without a poll", func() bool { return f.beats >= 2 && f.calls["directives"] == 0 })
		wake(f)
		f.await(t, "a poll after "+name, func() bool { return f.calls["directives"] > 0 })
	}
}

// An idle worker resumes polling for directives when it gets a job, so a cancel does not have to wait for a heartbeat.
func TestCancelAfterARest(t *testing.T) {
	t.Parallel()
	f := newFabric(t)
	f.ttl, f.interval = 3*time.Hour, time.Hour
	begun := make(chan bool, 1)
	startNode(t, Config{Service: f, Handlers: map[string]Handler{"h": func(ctx context.Context, _ *Run) (any, error) {
		begun <- true
		<-ctx.Done()
		return nil, ctx.Err()
	}}})
	f.await(t, "the only heartbeat", func() bool { return f.beats == 1 })
	j := f.submit("a", entropy.JobSpec{Handler: "h"})
	await.Value(t, "the job's start", begun)
	f.await(t, "a poll", func() bool { return f.calls["directives"] == 1 })
	f.stop("other", entropy.ReasonCancel)
	f.await(t, "the next poll", func() bool { return f.calls["directives"] >= 2 })
	f.stop("a", entropy.ReasonCancel)
	f.awaitDone(t, j)
}

func TestHeartbeatsFallTogetherAndNeverLate(t *testing.T) {
	const interval = 5 * time.Second
	for ms := int64(-6000); ms < 6000; ms += 125 {
		now := time.UnixMilli(ms)
		if d := untilBeat(now, interval); d > interval || d < interval*9/10 || now.Add(d).UnixMilli()%500 != 0 {
			t.Errorf("at %d ms the next heartbeat is in %s", ms, d)
		}
	}
}
