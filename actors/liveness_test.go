package actors_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves L-2, L-3: a worker that gets a heartbeat reply after being silent for most of its lease can rely on a full
// lease, even if the control plane crashes immediately. The restart must not count the silence that was saved before
// that heartbeat.
func TestHeardJustBeforeACrash(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		w.run()
		l.pass(13 * time.Second)
		w.beat()
		l.crash()
		l.pass(13 * time.Second)
		l.want(id, entropy.Running)
		l.pass(10 * time.Second) // a restart prolongs the lease by one heartbeat interval plus half a second
		if j := l.job(id); j.State == entropy.Running {
			t.Errorf("the lease of a silent worker does not end: %+v", j.Lease)
		}
	})
}

// proves H-3, L-2, L-3: a worker that was silent for most of its lease gets a heartbeat reply while the disk is full.
// The reply says how much of the lease would remain after a crash now. The lease lasts at least that long, and barely
// longer.
func TestHeardWhileTheDiskIsFull(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}, Retry: entropy.RetryPolicy{Backoff: entropy.Duration(time.Minute)}})
		w, regular := l.worker("w1"), l.worker("w2")
		w.run()
		regular.live(10 * time.Second)
		l.pass(2 * time.Second)
		regular.beat()
		l.pass(time.Second) // liveness is saved
		beat := func(n *node) time.Duration {
			n.beats++
			r, err := l.sys.Heartbeat(n.ctx, jobs.Heartbeat{Incarnation: n.incarnation, Seq: n.beats, Held: n.held})
			if err != nil {
				t.Fatal(err)
			}
			return r.Deduct.D()
		}
		l.full(true)
		if d := beat(regular); d != 0 {
			t.Errorf("a worker that was heard all the time is to deduct %s", d)
		}
		beat(w)
		l.pass(2 * time.Second)
		deduct := beat(w)
		if deduct < 7*time.Second || deduct > 8*time.Second {
			t.Errorf("deduct %s", deduct)
		}
		if _, err := l.sys.Ack(w.ctx, jobs.AckRequest{Incarnation: w.incarnation, Items: w.held}); entropy.ErrorCode(err) != entropy.CodeDiskFull {
			t.Errorf("an ACK that cannot be saved: %v", err)
		}
		l.crash()
		l.full(true)
		l.crash() // repeated restarts do not extend the lease further
		l.pass(actors.DefaultLeaseTTL - deduct - 200*time.Millisecond)
		l.want(id, entropy.Running)
		l.pass(time.Second)
		l.want(id, entropy.Retrying)
	})
}

// proves L-2, L-3: workers that reconnect together share one write of the liveness record. No worker gets a reply
// before a record with its own heartbeat is durable.
func TestReturningWorkersShareASave(t *testing.T) {
	inLab(t, func(l *lab) {
		workers := []*node{l.worker("w1"), l.worker("w2"), l.worker("w3"), l.worker("w4")}
		l.pass(13 * time.Second) // virtual time stops here, so no periodic save begins
		saves := make(chan struct{})
		defer close(saves)
		l.journal.mu.Lock()
		l.journal.saves = saves
		l.journal.mu.Unlock()
		var answered atomic.Int64
		for _, w := range workers {
			go func() {
				if _, err := l.sys.Heartbeat(w.ctx, jobs.Heartbeat{Incarnation: w.incarnation, Seq: 1}); err != nil {
					t.Error(err)
				}
				answered.Add(1)
			}()
			synctest.Wait()
		}
		for done, want := range []int64{0, 1, 4} { // the first save began before the other three were heard
			if done > 0 {
				saves <- struct{}{}
				synctest.Wait()
			}
			if got := answered.Load(); got != want {
				l.t.Fatalf("%d workers are answered after %d saves, want %d", got, done, want)
			}
		}
	})
}

// full sets whether the lab's simulated disk is full.
func (l *lab) full(full bool) {
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	l.journal.readOnly = full
}

// proves J-6: the only worker that can run a job is not excluded from it, even if the worker reports its own failure
// after the lease has expired. Otherwise the job would wait forever.
func TestLateWordOfTheOnlyWorker(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		h := w.run()
		l.pass(25 * time.Second)
		l.want(id, entropy.Pending)
		r, err := l.sys.Complete(w.ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{{JobID: h.JobID,
			AssignmentID: h.AssignmentID, SpoolID: "spool", CompletionSeq: 1, Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonWorkerError}}})
		if err != nil || r[0].Verdict != jobs.VerdictAccepted {
			t.Fatalf("%+v, %v", r, err)
		}
		w.held = nil
		w.beat()
		if got := w.claim(1); len(got) != 1 {
			t.Errorf("the job is not given to the only worker there is: excluded from %v", l.job(id).Excluded)
		}
	})
}

// proves J-5: a group that several clients submit concurrently is not rejected, however often a client loses the race.
func TestGroupSubmittedByMany(t *testing.T) {
	inLab(t, func(l *lab) {
		first := 3
		l.journal.set(func(ch core.Change) error {
			if first--; first < 0 {
				return nil
			}
			return entropy.Errorf(entropy.CodeConflict, "%s exists already", ch.Entity)
		})
		spec := entropy.JobSpec{Command: []string{"true"}}
		after := spec
		after.After = []entropy.Dependency{{Job: "a"}}
		r, err := l.sys.Submit(context.Background(), []entropy.Submission{{ID: "a", Spec: spec}, {ID: "b", Spec: after}})
		if err != nil || r[0].Error != nil || r[1].Error != nil {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// A tunnel to a finished job wakes an idle worker: its claim returns immediately, and heartbeat replies report a
// pending order.
func TestTunnelWakesARestingWorker(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		w.register()
		w.complete(w.run(), jobs.OutcomeSucceeded)
		began := time.Now()
		time.AfterFunc(time.Millisecond, func() { _, _ = l.sys.OpenTunnel(context.Background(), jobs.TunnelRequest{JobID: id}) })
		if w.claim(1); time.Since(began) != time.Millisecond {
			t.Errorf("the claim ended after %s", time.Since(began))
		}
		for _, want := range []bool{true, false} { // an unanswered tunnel request expires after ten seconds
			l.pass(6 * time.Second)
			w.beats++
			if r, err := l.sys.Heartbeat(w.ctx, jobs.Heartbeat{Incarnation: w.incarnation, Seq: w.beats}); err != nil || r.Tunnels != want {
				t.Errorf("heartbeat %d: %+v, %v", w.beats, r, err)
			}
		}
	})
}

// proves L-2, L-3: with a failover pair of control planes, a job with a concurrency key gets a long lease. It keeps the
// lease and the key when the pairing ends.
func TestLeaseOutlastsAFailover(t *testing.T) {
	var paired atomic.Bool
	inLabWith(t, func(l *lab) { l.configure = func(c *actors.Config) { c.Paired = paired.Load } }, func(l *lab) {
		w := l.worker("w1")
		run := func(spec entropy.JobSpec, want time.Duration) entropy.JobID {
			id := l.submit(spec)
			if w.run(); l.job(id).Lease.TTL.D() != want {
				t.Errorf("%+v has a lease of %s, want %s", spec, l.job(id).Lease.TTL, want)
			}
			return id
		}
		explains := func(id entropy.JobID, want string) {
			if x, err := l.sys.Explain(context.Background(), id); err != nil || !strings.Contains(x.Summary, want) {
				t.Errorf("explain says %q, want %q: %v", x.Summary, want, err)
			}
		}
		stop := entropy.JobSpec{Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}, Retry: entropy.RetryPolicy{Backoff: entropy.Duration(time.Minute)}}
		early := run(stop, actors.DefaultLeaseTTL)
		paired.Store(true)
		explains(early, "a failover may stop it")
		run(entropy.JobSpec{}, actors.DefaultLeaseTTL)
		stop.ConcurrencyKey = "k"
		keyed := run(stop, time.Minute)

		paired.Store(false)
		l.crash()
		if held := w.register().Held; held[0].TTL.D() != actors.DefaultLeaseTTL || held[2].TTL.D() != time.Minute {
			t.Errorf("a restarted agent is told %+v", held)
		}
		w.beat()
		l.crash()
		l.pass(59 * time.Second)
		l.want(keyed, entropy.Running)
		explains(keyed, "w1 is not responding")
		l.pass(8 * time.Second)
		l.want(keyed, entropy.Retrying)
	})
}

// proves L-3: an idle control plane seldom writes, and a lease that begins just before a crash still lasts.
func TestIdleLivenessIsSavedSeldom(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w1")
		savesPerMinute := func() (n int) {
			for range 120 {
				before := l.journal.Store.Liveness().Listening
				w.beat()
				l.pass(500 * time.Millisecond)
				if l.journal.Store.Liveness().Listening != before {
					n++
				}
			}
			return n
		}
		if n := savesPerMinute(); n != 6 {
			t.Errorf("%d saves in an idle minute, want 6", n)
		}
		l.pass(4 * time.Second)
		id := l.submit(entropy.JobSpec{})
		w.run()
		l.crash()
		l.pass(l.job(id).Lease.TTL.D() - time.Second)
		l.want(id, entropy.Running)
		if n := savesPerMinute(); n != 120 {
			t.Errorf("%d saves in a minute with a lease, want 120", n)
		}
	})
}

func TestAMissingWorkerOutlastsARestart(t *testing.T) {
	inLab(t, func(l *lab) {
		want := func(missing bool) {
			l.t.Helper()
			synctest.Wait()
			st, err := l.sys.Status(context.Background())
			if err != nil || strings.Contains(strings.Join(st.Alarms, "\n"), "worker w1 has been missing since") != missing {
				l.t.Fatalf("alarms %q, %v; want missing = %t", st.Alarms, err, missing)
			}
		}
		restartAfter := func(d time.Duration) {
			l.sys.Close()
			l.pass(d)
			l.journal = l.journal.restart()
			l.start()
		}
		w := l.worker("w1")
		w.beat()
		l.pass(10 * time.Minute)
		restartAfter(23*time.Hour + 40*time.Minute)
		want(false)
		l.pass(20 * time.Minute)
		want(true)
		restartAfter(time.Minute)
		want(true)
		w.register()
		want(false)
	})
}
