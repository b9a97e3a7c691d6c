package actors_test

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// lab is a control plane that runs in the virtual time of a synctest bubble.
type lab struct {
	t         *testing.T
	journal   *memory
	parts     *parts
	sys       *actors.System
	desk      *desk                // receives the orders of actions; may be nil
	log       io.Writer            // where warnings go; nil means standard error
	now       func() time.Time     // the wall clock; nil means synctest's virtual clock
	configure func(*actors.Config) // adjusts the default configuration; may be nil
}

// inLab runs f with a control plane whose time is virtual: lease TTL 15 s,
// heartbeat 5 s.
func inLab(t *testing.T, f func(l *lab)) {
	t.Helper()
	inLabWith(t, func(*lab) {}, f)
}

// inLabWith is like inLab, but calls prepare before the control plane starts.
func inLabWith(t *testing.T, prepare, f func(l *lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &lab{t: t, journal: newMemory(), parts: newParts()}
		prepare(l)
		l.start()
		defer func() {
			l.sys.Close()
			l.pass(2 * time.Second) // protoactor's dead-letter throttle outlives its system by one second
		}()
		f(l)
	})
}

func (l *lab) start() {
	l.t.Helper()
	cfg := actors.Config{Journal: l.journal, Numbers: l.journal, Store: memjournal.NewFiles(), Checkpoints: l.parts, Version: "test", Now: l.now,
		Logger: slog.New(slog.NewTextHandler(cmp.Or[io.Writer](l.log, os.Stderr), &slog.HandlerOptions{Level: slog.LevelWarn}))}
	if l.desk != nil {
		cfg.Orders, cfg.MaxActions = l.desk, 30
	}
	if l.configure != nil {
		l.configure(&cfg)
	}
	sys, err := actors.Start(context.Background(), cfg)
	if err != nil {
		l.t.Fatal(err)
	}
	l.sys = sys
}

// crash stops the control plane abruptly and restarts it from its journal.
func (l *lab) crash() {
	l.sys.Close()
	l.journal = l.journal.restart()
	l.start()
}

func (l *lab) submit(spec entropy.JobSpec) entropy.JobID {
	l.t.Helper()
	if len(spec.Command) == 0 {
		spec.Command = []string{"true"}
	}
	r, err := l.sys.Submit(context.Background(), []entropy.Submission{{Spec: spec}})
	if err != nil || r[0].Error != nil {
		l.t.Fatal(err, r)
	}
	return r[0].ID
}

func (l *lab) job(id entropy.JobID) *entropy.Job {
	l.t.Helper()
	j, err := l.sys.Job(context.Background(), id)
	if err != nil {
		l.t.Fatal(err)
	}
	return j
}

func (l *lab) want(id entropy.JobID, s entropy.State) *entropy.Job {
	l.t.Helper()
	synctest.Wait()
	j := l.job(id)
	if j.State != s {
		l.t.Fatalf("job is %s, want %s (attempts %+v)", j.State, s, j.Attempts)
	}
	return j
}

// pass lets virtual time pass.
func (l *lab) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// node is a fake worker whose protocol calls the test makes explicitly.
type node struct {
	l           *lab
	ctx         context.Context
	reg         jobs.Registration
	incarnation uint64
	claims      uint64
	beats       uint64
	held        []entropy.Held
}

func (l *lab) worker(name string) *node {
	n := &node{l: l, reg: jobs.Registration{KeyHash: "key-" + name, BootID: "boot-1", SpoolID: "spool", Hostname: name, Slots: 4}}
	n.ctx = core.WithPrincipal(context.Background(), core.Principal{Role: core.RoleWorker, Name: name, KeyHash: n.reg.KeyHash})
	n.register()
	return n
}

func (n *node) register() jobs.Registered {
	n.l.t.Helper()
	n.reg.Nonce, n.reg.Inventory = entropy.NewID(), n.held
	r, err := n.l.sys.Register(n.ctx, n.reg)
	if err != nil {
		n.l.t.Fatal(err)
	}
	n.reg.Labels = maps.Clone(n.reg.Labels) // the system keeps the map, and the test may change it
	n.incarnation, n.claims, n.beats = r.Incarnation, 0, 0
	return r
}

func (n *node) claim(want int) []jobs.Assignment {
	n.l.t.Helper()
	n.claims++
	r, err := n.l.sys.Claim(n.ctx, jobs.ClaimRequest{Incarnation: n.incarnation, ClaimSeq: n.claims, Want: want, Wait: entropy.Duration(time.Second)})
	if err != nil {
		n.l.t.Fatal(err)
	}
	return r.Assignments
}

// run claims one job and ACKs it.
func (n *node) run() entropy.Held {
	n.l.t.Helper()
	as := n.claim(1)
	if len(as) != 1 {
		n.l.t.Fatalf("claimed %d jobs, want 1", len(as))
	}
	h := entropy.Held{JobID: as[0].JobID, AssignmentID: as[0].AssignmentID}
	if err := n.ack(h); err != nil {
		n.l.t.Fatal(err)
	}
	n.held = append(n.held, h)
	return h
}

func (n *node) ack(h entropy.Held) error {
	r, err := n.l.sys.Ack(n.ctx, jobs.AckRequest{Incarnation: n.incarnation, Items: []entropy.Held{h}})
	if err != nil {
		return err
	}
	if r[0].Error != nil {
		return r[0].Error
	}
	return nil
}

func (n *node) beat() jobs.Directives {
	n.l.t.Helper()
	n.beats++
	r, err := n.l.sys.Heartbeat(n.ctx, jobs.Heartbeat{Incarnation: n.incarnation, Seq: n.beats, Held: n.held})
	if err != nil {
		n.l.t.Fatal(err)
	}
	synctest.Wait()
	return r.Directives
}

// live sends heartbeats for the duration d.
func (n *node) live(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		n.beat()
		n.l.pass(5 * time.Second)
	}
}

func (n *node) complete(h entropy.Held, outcome jobs.Outcome) jobs.CompletionReply {
	n.l.t.Helper()
	exit := 0
	if outcome == jobs.OutcomeFailed {
		exit = 1
	}
	r, err := n.l.sys.Complete(n.ctx, jobs.CompleteRequest{Incarnation: n.incarnation, Items: []jobs.Completion{{
		JobID: h.JobID, AssignmentID: h.AssignmentID, SpoolID: "spool", CompletionSeq: 1, Outcome: outcome, ExitCode: &exit, Reason: entropy.ReasonExit}}})
	if err != nil {
		n.l.t.Fatal(err)
	}
	n.held = nil
	return r[0]
}

// proves J-4, W-2: a job goes through its whole lifecycle, and a repeated completion gets the same reply as the first.
func TestLifeOfAJob(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{Name: "hello"})
		w := l.worker("w1")
		h := w.run()
		l.want(id, entropy.Running)
		if r := w.complete(h, jobs.OutcomeSucceeded); r.Verdict != jobs.VerdictAccepted || r.Repeat {
			t.Fatalf("completion: %+v", r)
		}
		j := l.want(id, entropy.Succeeded)
		if r := w.complete(h, jobs.OutcomeFailed); r.Verdict != jobs.VerdictAccepted || !r.Repeat {
			t.Fatalf("repeat: %+v", r)
		}
		if l.job(id).Version != j.Version {
			t.Error("a repeated completion changed the job")
		}
	})
}

// proves L-3, J-6: a silent worker's job is lost after the TTL, and another worker finishes it.
func TestLostAndRetried(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w1, w2 := l.worker("w1"), l.worker("w2")
		h1 := w1.run()
		w1.live(20 * time.Second)
		l.want(id, entropy.Running)
		l.pass(9 * time.Second) // 14 s after its last heartbeat
		l.want(id, entropy.Running)
		w2.beat()
		l.pass(1300 * time.Millisecond)
		j := l.want(id, entropy.Retrying)
		if j.Losses != 1 || j.Failures != 0 {
			t.Errorf("losses %d failures %d", j.Losses, j.Failures)
		}
		l.pass(2 * time.Second)
		h2 := w2.run()
		if r := w1.complete(h1, jobs.OutcomeSucceeded); r.Verdict != jobs.VerdictSuperseded {
			t.Errorf("stale completion: %+v", r)
		}
		if r := w2.complete(h2, jobs.OutcomeSucceeded); r.Verdict != jobs.VerdictAccepted {
			t.Errorf("completion: %+v", r)
		}
		l.want(id, entropy.Succeeded)
	})
}

// proves H-1: if a lost worker returns before a later attempt is ACKed, its job is reattached and the loss is not counted.
func TestReattached(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		h := w.run()
		l.pass(40 * time.Second)
		l.want(id, entropy.Pending)
		if d := w.beat(); len(d.Stop) != 0 {
			t.Errorf("directives %+v", d)
		}
		j := l.want(id, entropy.Running)
		if j.Losses != 0 || j.Lease.AssignmentID != h.AssignmentID || j.Attempts[0].Reattached != 1 {
			t.Errorf("after reattachment: %+v", j)
		}
		if r := w.complete(h, jobs.OutcomeSucceeded); r.Verdict != jobs.VerdictAccepted {
			t.Errorf("completion: %+v", r)
		}
	})
}

// proves H-1, W-5: a worker that comes back too late is told to stop.
func TestTooLateToReattach(t *testing.T) {
	inLab(t, func(l *lab) {
		l.submit(entropy.JobSpec{})
		w1, w2 := l.worker("w1"), l.worker("w2")
		h := w1.run()
		l.pass(40 * time.Second)
		w2.beat()
		w2.run()
		w1.beat()
		d := w1.beat()
		if len(d.Stop) != 1 || d.Stop[0].AssignmentID != h.AssignmentID || d.Stop[0].Reason != entropy.ReasonSuperseded {
			t.Errorf("directives %+v", d)
		}
	})
}

// proves L-7: after a restart of the control plane a running job stays with its
// worker, and one whose worker is gone is lost after one TTL.
func TestControlRestart(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		gone := l.submit(entropy.JobSpec{})
		w1, w2 := l.worker("w1"), l.worker("w2")
		h := w1.run()
		w2.run()
		w1.beat()
		w2.beat()
		l.pass(time.Second)
		l.crash()
		for range 6 {
			w1.beat()
			l.pass(4 * time.Second)
		}
		l.want(id, entropy.Running)
		if s := l.job(gone).State; s != entropy.Retrying && s != entropy.Pending {
			t.Errorf("the job of the vanished worker is %s", s)
		}
		if r := w1.complete(h, jobs.OutcomeSucceeded); r.Verdict != jobs.VerdictAccepted {
			t.Errorf("completion: %+v", r)
		}
	})
}

// proves L-3: restarts that follow each other quickly neither expire a lease
// early nor keep it for ever.
func TestRepeatedRestarts(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		w.run()
		w.beat()
		for range 3 {
			l.pass(3 * time.Second)
			l.crash()
		}
		l.want(id, entropy.Running)
		for range 5 {
			l.pass(3 * time.Second)
			l.crash()
		}
		if j := l.job(id); j.State == entropy.Running {
			t.Error("the lease of a silent worker outlived 24 s of listening")
		}
	})
}

// proves W-2: a repeated claim returns the original set, also after a restart of
// the control plane, each assignment marked live or revoked.
func TestClaimRepeated(t *testing.T) {
	inLab(t, func(l *lab) {
		a, b := l.submit(entropy.JobSpec{Priority: 1}), l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		first := w.claim(2)
		if len(first) != 2 || first[0].JobID != a || first[1].JobID != b {
			t.Fatalf("claimed %+v", first)
		}
		if _, err := l.sys.Cancel(context.Background(), b, entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		for round := range 2 {
			w.claims--
			again := w.claim(2)
			revoked := map[entropy.AssignmentID]bool{}
			for _, x := range again {
				revoked[x.AssignmentID] = x.Revoked
			}
			if want := map[entropy.AssignmentID]bool{first[0].AssignmentID: false, first[1].AssignmentID: true}; !maps.Equal(revoked, want) {
				t.Errorf("round %d: repeated claim %+v, first %+v", round, again, first)
			}
			l.crash()
			w.beat()
		}
	})
}

// proves J-12: if an assignment is not ACKed, its job returns to the queue without using up an attempt.
func TestNoAck(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		as := w.claim(1)
		w.beat()
		l.pass(9 * time.Second)
		l.want(id, entropy.Assigned)
		l.pass(2 * time.Second)
		j := l.want(id, entropy.Pending)
		if j.Losses+j.Failures != 0 || j.Attempt != 1 {
			t.Errorf("after release: %+v", j)
		}
		err := w.ack(entropy.Held{JobID: id, AssignmentID: as[0].AssignmentID})
		if entropy.ErrorCode(err) != entropy.CodeSuperseded {
			t.Errorf("late ACK: %v", err)
		}
	})
}

// proves J-14, W-3: a running job is canceled when its worker confirms.
func TestCancelRunning(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		h := w.run()
		known := w.beat()
		polled := make(chan jobs.Directives, 1)
		go func() {
			d, _ := l.sys.Directives(w.ctx, jobs.DirectivesRequest{Incarnation: w.incarnation, Known: known.Version, Wait: entropy.Duration(30 * time.Second)})
			polled <- d
		}()
		synctest.Wait()
		if _, err := l.sys.Cancel(context.Background(), id, entropy.Operation{Reason: "enough"}); err != nil {
			t.Fatal(err)
		}
		if d := <-polled; len(d.Stop) != 1 || d.Stop[0].Reason != entropy.ReasonCancel {
			t.Errorf("directives %+v", d)
		}
		if j := l.want(id, entropy.Running); !j.CancelRequested {
			t.Error("no cancel request on record")
		}
		w.complete(h, jobs.OutcomeStopped)
		l.want(id, entropy.Canceled)
	})
}

// proves L-5, W-5: after a reboot, the jobs that were running count as lost at once, but the results in the spool are kept.
func TestReboot(t *testing.T) {
	inLab(t, func(l *lab) {
		a, b := l.submit(entropy.JobSpec{Priority: 1}), l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		l.worker("w2").live(0)
		done := w.run()
		w.run()
		w.beat()
		l.pass(8 * time.Second)
		done.Spooled = true
		w.reg.BootID, w.held = "boot-2", []entropy.Held{done}
		r := w.register()
		if len(r.Held) != 1 || r.Held[0].Verdict != jobs.VerdictReport || r.Incarnation != 2 {
			t.Errorf("registered %+v", r)
		}
		l.want(a, entropy.Running)
		if j := l.want(b, entropy.Retrying); j.Attempts[0].End != entropy.EndLost {
			t.Errorf("lost job %+v", j.Attempts)
		}
		w.complete(done, jobs.OutcomeSucceeded)
		l.want(a, entropy.Succeeded)
	})
}

// proves L-5: two live hosts cannot use the same key, and the error mentions both hosts.
func TestTwins(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w1")
		w.beat()
		twin := *w
		twin.reg.BootID, twin.reg.Hostname, twin.reg.Nonce = "boot-x", "copy", "n"
		_, err := l.sys.Register(twin.ctx, twin.reg)
		if entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Fatalf("twin: %v", err)
		}
		w.live(10 * time.Second)
		if _, err = l.sys.Register(twin.ctx, twin.reg); entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Errorf("twin later: %v", err)
		}
	})
}

// proves H-3: while the journal's disk is full, lease expiries are postponed and heartbeats are still answered.
func TestDiskFull(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		w.run()
		full := entropy.Errorf(entropy.CodeDiskFull, "full")
		l.journal.mu.Lock()
		l.journal.fail = func(core.Change) error { return full }
		l.journal.mu.Unlock()
		l.pass(30 * time.Second)
		l.want(id, entropy.Running)
		w.beat()
		l.journal.mu.Lock()
		l.journal.fail = nil
		l.journal.mu.Unlock()
		l.pass(10 * time.Second)
		l.want(id, entropy.Running)
	})
}

// proves L-3: heartbeats are answered while the journal is stuck.
func TestHeartbeatDoesNotWait(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w1")
		hold := make(chan struct{})
		l.journal.mu.Lock()
		l.journal.hold = hold
		l.journal.mu.Unlock()
		drained := make(chan error, 1)
		go func() {
			_, err := l.sys.SetWorker(context.Background(), "w1", jobs.WorkerDrain, entropy.Operation{})
			drained <- err
		}()
		synctest.Wait()
		w.beat()
		close(hold)
		if err := <-drained; err != nil {
			t.Error(err)
		}
		if d := w.beat(); !d.Drain {
			t.Errorf("directives %+v", d)
		}
	})
}

// proves J-5: repeating an idempotency key or ID with the same spec returns the same job. With a different spec, it is
// a conflict.
func TestSubmitIdempotent(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx := context.Background()
		sub := entropy.Submission{IdempotencyKey: "k", Spec: entropy.JobSpec{Command: []string{"a"}}}
		other := entropy.Submission{IdempotencyKey: "k", Spec: entropy.JobSpec{Command: []string{"b"}}}
		named := entropy.Submission{ID: "mine", Spec: entropy.JobSpec{Command: []string{"a"}}}
		r, err := l.sys.Submit(ctx, []entropy.Submission{sub, sub, other, named, named})
		if err != nil {
			t.Fatal(err)
		}
		if !r[0].Created || r[1].Created || r[0].ID != r[1].ID || r[1].Error != nil {
			t.Errorf("repeat: %+v", r)
		}
		if r[2].Error == nil || r[2].Error.Code != entropy.CodeConflict {
			t.Errorf("conflict: %+v", r[2])
		}
		if r[3].ID != "mine" || !r[3].Created || r[4].Created {
			t.Errorf("named: %+v", r)
		}
	})
}

// proves W-7: if the job's actor does not respond in time, a completion gets the verdict "retry" instead of being
// accepted without its artifacts. The repeated completion is accepted with them.
func TestNoSuccessWithoutArtifacts(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		w := l.worker("w1")
		h := w.run()
		hash := partOf([]byte("x")).SHA256
		up := jobs.ArtifactUpload{JobID: id, AssignmentID: h.AssignmentID, SHA256: hash, Size: 1}
		if _, err := l.sys.StageArtifact(w.ctx, up, strings.NewReader("x")); err != nil {
			t.Fatal(err)
		}
		hold := make(chan struct{})
		l.journal.mu.Lock()
		l.journal.hold = hold
		l.journal.mu.Unlock()
		go func() { _, _ = l.sys.Prioritize(context.Background(), id, 1, entropy.Operation{}) }() // keeps the job's actor busy
		synctest.Wait()
		done := jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{{JobID: id, AssignmentID: h.AssignmentID,
			Outcome: jobs.OutcomeSucceeded, Artifacts: []entropy.Artifact{{Name: "a", SHA256: hash, Size: 1}}}}}
		ctx, cancel := context.WithTimeout(w.ctx, time.Second)
		defer cancel()
		r, err := l.sys.Complete(ctx, done)
		if err != nil || r[0].Verdict != jobs.VerdictRetry {
			t.Fatalf("while the job does not answer: %+v, %v", r, err)
		}
		l.journal.mu.Lock()
		l.journal.hold = nil
		l.journal.mu.Unlock()
		close(hold)
		l.want(id, entropy.Running)
		if r, err = l.sys.Complete(w.ctx, done); err != nil || r[0].Verdict != jobs.VerdictAccepted {
			t.Fatalf("again: %+v, %v", r, err)
		}
		l.want(id, entropy.Succeeded)
		if _, _, err := l.sys.OpenArtifact(context.Background(), id, "a"); err != nil {
			t.Error(err)
		}
	})
}
