package actors_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// delayedClaims is a journal that holds a worker's first claim between its session and the scheduler.
type delayedClaims struct {
	*memory
	release chan struct{}
}

func (d delayedClaims) LastClaim(ctx context.Context, w entropy.WorkerID) (uint64, uint64, []entropy.Held, error) {
	<-d.release
	return d.memory.LastClaim(ctx, w)
}

// A worker's state changes while its claim is on the way to the scheduler. The outdated claim must end at once, so that
// the worker's next claim gets a new job without delay.
func TestAStateChangeOvertakesAClaim(t *testing.T) {
	drain := func(w *node) {
		if _, err := w.l.sys.SetWorker(context.Background(), "w1", jobs.WorkerDrain, entropy.Operation{}); err != nil {
			w.l.t.Error(err)
		}
	}
	resume := func(w *node) {
		if _, err := w.l.sys.SetWorker(context.Background(), "w1", jobs.WorkerResume, entropy.Operation{}); err != nil {
			w.l.t.Error(err)
		}
	}
	nothing := func(*node) {}
	for name, c := range map[string]struct{ before, change, after func(*node) }{
		"returned":  {func(w *node) { w.l.pass(time.Minute) }, func(w *node) { w.beat() }, nothing},
		"resumed":   {drain, resume, nothing},
		"drained":   {nothing, drain, resume},
		"restarted": {nothing, func(w *node) { w.register() }, nothing},
	} {
		t.Run(name, func(t *testing.T) {
			var release chan struct{}
			inLabWith(t, func(l *lab) {
				release = make(chan struct{})
				l.configure = func(cfg *actors.Config) { cfg.Journal = delayedClaims{l.journal, release} }
			}, func(l *lab) {
				w := l.worker("w1")
				c.before(w)
				w.claims++
				r := jobs.ClaimRequest{Incarnation: w.incarnation, ClaimSeq: w.claims, Want: 1, Wait: entropy.Duration(30 * time.Second)}
				answered := make(chan struct{})
				go func() {
					l.sys.Claim(w.ctx, r)
					close(answered)
				}()
				synctest.Wait()
				c.change(w)
				synctest.Wait()
				close(release)
				synctest.Wait()
				id, began := l.submit(entropy.JobSpec{}), time.Now()
				if <-answered; time.Since(began) > 0 {
					l.t.Fatalf("the outdated claim waited for %s", time.Since(began))
				}
				l.want(id, entropy.Pending)
				c.after(w)
				w.run()
			})
		})
	}
}
