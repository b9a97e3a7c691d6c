package worker

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// waking is a control plane with two ways to make an idle worker resume polling: it can answer a waiting claim
// early, and it can report pending tunnels in a heartbeat reply.
type waking struct {
	*fabric
	withdraw chan struct{}
	tunnels  atomic.Bool
}

func (w *waking) Claim(ctx context.Context, _ jobs.ClaimRequest) (jobs.ClaimReply, error) {
	select {
	case <-w.withdraw:
	case <-ctx.Done():
	}
	return jobs.ClaimReply{}, ctx.Err()
}

func (w *waking) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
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
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				w := &waking{fabric: f, withdraw: make(chan struct{}, 1)}
				f.startNode(Config{Service: w, Handlers: sleepers})
				f.await(t, "two heartbeats without a poll", func() bool { return f.beats >= 2 && f.calls["directives"] == 0 })
				wake(w)
				f.await(t, "a poll", func() bool { return f.calls["directives"] > 0 })
			})
		})
	}
}

// An idle worker resumes polling for directives when it gets a job, so a cancel does not have to wait for a heartbeat.
func TestCancelAfterARest(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		f.startSleeper("w", 2)
		pass(time.Second)
		as := f.submitMany("a", 2, sleep(time.Hour))
		for _, a := range as { // the second needs another poll
			pass(time.Second)
			f.cancel(a)
			f.wantStopped(t, a, entropy.ReasonCancel)
		}
		f.do(func() {
			if f.beats != 1 {
				t.Errorf("the cancels waited for heartbeat %d", f.beats)
			}
		})
	})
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
