package fabric_test

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// agingLab is a control plane that keeps jobs for ten days, and a worker for some handlers.
type agingLab struct {
	*model
	ctx        context.Context
	client     *entropy.Client
	handlers   []job.Handler
	stopWorker func()
}

func newAgingLab(t *testing.T, handlers ...job.Handler) *agingLab {
	testenv.Integration(t)
	t.Parallel()
	ctx := await.Context(t, 4*await.Limit) // it covers a whole test, with several restarts and a repair of large events
	l := &agingLab{model: newModel(t, 1, t.TempDir(), ""), ctx: ctx, handlers: handlers}
	l.connect()
	return l
}

func (l *agingLab) connect() {
	token, err := os.ReadFile(filepath.Join(l.dir, "admin.token"))
	l.must(err)
	l.client, err = entropy.NewClient(entropy.ClientConfig{Server: l.control.URL(), Token: string(token)})
	l.must(err)
	conf := fabric.WorkerConfig{DataDir: l.t.TempDir(), Control: l.control, Name: entropy.WorkerID(entropy.NewID()), Slots: 1}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = fabric.Serve(ctx, conf, l.handlers...) })
	l.stopWorker = func() { cancel(); running.Wait(); l.client.CloseIdle() }
	l.t.Cleanup(l.stopWorker)
}

func (l *agingLab) ok(_ any, err error) {
	l.t.Helper()
	l.must(err)
}

func (l *agingLab) until(id entropy.JobID, ok func(*entropy.Job) bool) (j *entropy.Job) {
	l.t.Helper()
	await.Until(l.t, "the job is in the expected state", func() bool {
		j, _ = l.client.Job(l.ctx, id)
		return j != nil && ok(j)
	})
	return j
}

// pruneAfter prunes in the future, and returns the number of removed jobs other than runners, and the types of an actor's remaining events.
func (l *agingLab) pruneAfter(days int, id entropy.JobID) (int, map[string]int) {
	l.settle(70)
	reader, err := journal.OpenReader(l.ctx, filepath.Join(l.dir, "journal.db"))
	l.must(err)
	defer reader.Close()
	others := func() (n int) {
		l.must(reader.EachJob(l.ctx, func(_ int64, j *entropy.Job) {
			if j.RunnerOf() == "" {
				n++
			}
		}))
		return n
	}
	before := others()
	l.ok(fabric.PruneAt(l.ctx, l.control, time.Now().Add(time.Duration(days)*oneDay), false))
	events, err := reader.JobEvents(l.ctx, id, 1, 1<<40)
	l.must(err)
	types := map[string]int{}
	for _, e := range events {
		types[e.Type]++
	}
	return before - others(), types
}

// reopen restarts the control plane, and checks in between that its journal can be verified and repaired.
func (l *agingLab) reopen() {
	l.stopWorker()
	l.stop()
	path, repaired := filepath.Join(l.dir, "journal.db"), filepath.Join(l.t.TempDir(), "journal.db")
	if r, err := journal.Repair(l.ctx, path, repaired); err != nil || r.Lost > 0 {
		l.t.Fatalf("repair: %+v, %v", r, err)
	}
	for _, path := range []string{path, repaired} {
		if r, err := journal.VerifyFile(l.ctx, path); err != nil || r.ProblemCount > 0 {
			l.t.Fatalf("%s: %+v, %v", path, r.Problems, err)
		}
	}
	l.start()
	l.connect()
}

// proves P-4 (retention)
func TestPruneNamedActor(t *testing.T) {
	counter, children := job.DefineActor[int, string]("counter"), make(chan job.ID, 2)
	l := newAgingLab(t, counter.Handle(func(turn *job.Turn, n *int, m string) (any, error) {
		if turn.Ended() == nil && m == "start" {
			turn.Timer("later", oneDay, "tick")
			children <- turn.Start(job.Spec{Handler: "absent"})
		}
		*n++
		return *n, nil
	}))
	ann, n := counter.Named("ann"), 0
	for _, m := range append([]string{"start", "start"}, make([]string, 300)...) {
		l.must(ann.Ask(l.ctx, l.client, m, &n, job.Key(fmt.Sprint(n))))
	}
	j, err := l.client.NamedActor(l.ctx, "", jobs.ActorName{Kind: "counter", Name: "ann"})
	l.must(err)
	l.ok(l.client.Cancel(l.ctx, l.until(<-children, func(*entropy.Job) bool { return true }).ID, entropy.Operation{}))
	l.until(j.ID, func(j *entropy.Job) bool { return j.Sleeping() && j.Mail().Done == 303 })
	if u, err := l.client.DiskUsage(l.ctx, ""); err != nil || u.Messages != int64(len(`303"tick"`)) {
		t.Errorf("the state and the timer count as %d bytes, %v", u.Messages, err)
	}
	l.stopWorker()
	l.ok(l.client.Cancel(l.ctx, l.until(<-children, func(*entropy.Job) bool { return true }).ID, entropy.Operation{}))
	l.until(j.ID, func(j *entropy.Job) bool { return j.Mail().Last == 304 })

	if gone, left := l.pruneAfter(9, j.ID); gone != 0 || left[jobs.JobMessageReceived] != 304 {
		t.Errorf("before anything expired, %d jobs were pruned, and these events are left: %v", gone, left)
	}
	l.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{j.ID} })
	if gone, left := l.pruneAfter(11, j.ID); gone != 1 || left[jobs.JobMessageReceived] != 304 {
		t.Errorf("want only the pinned actor's consumed child pruned: %d jobs, and these events are left: %v", gone, left)
	}
	l.changeRetention(func(r *service.Retention) { r.Pinned = nil })
	if gone, left := l.pruneAfter(11, j.ID); gone != 0 || left[jobs.JobMessageReceived] != 1 || left[jobs.JobTurnsCommitted] != 2 {
		t.Errorf("want the state, the timer and the waiting message left: %d jobs were pruned, and these events are left: %v", gone, left)
	}
	l.reopen()
	if err := ann.Ask(l.ctx, l.client, "", &n, job.Key("7")); entropy.ErrorCode(err) != entropy.CodeConflict && entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("asking again for a pruned reply gave %d, %v", n, err)
	}
	if l.must(ann.Ask(l.ctx, l.client, "", &n)); n != 305 {
		t.Errorf("the count is %d, want 305", n)
	}
}

// countMail counts messages and ends, and sleeps in between. For the message "start", it starts a child,
// and for "once" a child with a key.
func countMail(ctx context.Context, _ any) (any, error) {
	n, err := job.Load[int](ctx)
	if err != nil {
		return nil, err
	}
	run := job.Current(ctx)
	for m, err := range job.Receive[string](ctx, job.Idle(0), job.Ends) {
		if err == nil && m.Body == "start" {
			_, err = job.Start(ctx, run.Lab(), job.Spec{Handler: "absent"})
		} else if err == nil && m.Body == "once" {
			_, err = job.Start(ctx, run.Lab(), job.Spec{Handler: "absent"}, job.Once("key"))
		}
		if n++; err == nil && m.Ended == "" {
			err = m.Reply(ctx, n)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, job.Sleep(ctx, n)
}

// proves P-4 (retention)
func TestPruneMailboxActor(t *testing.T) {
	counter := job.Define[any, any]("counter", job.Actor())
	l := newAgingLab(t, counter.Handle(countMail))
	l.ok(l.client.Submit(l.ctx, []entropy.Submission{{ID: "a", Spec: job.Spec{Handler: "counter", Actor: true}}}))
	actor, n := entropy.Attach(l.client, "a"), 0
	for _, m := range slices.Concat([]string{"start", "start"}, make([]string, 40)) {
		l.must(actor.Ask(l.ctx, m, &n, job.Key(fmt.Sprint(n))))
		l.until("a", (*entropy.Job).Sleeping)
	}
	children, err := l.client.Jobs(l.ctx, entropy.JobFilter{Parent: "a"})
	l.must(err)
	l.ok(l.client.Cancel(l.ctx, children.Jobs[0].ID, entropy.Operation{}))
	l.until("a", func(j *entropy.Job) bool { return j.Sleeping() && j.Actor.Ends > 0 })
	l.stopWorker()
	l.ok(l.client.Cancel(l.ctx, children.Jobs[1].ID, entropy.Operation{}))
	l.must(actor.Send(l.ctx, "timer", job.Delay(time.Millisecond)))
	l.until("a", func(j *entropy.Job) bool { return j.Mail().Last == 43 })

	if gone, left := l.pruneAfter(11, "a"); gone != 1 || left[jobs.JobStateSaved] != 1 || left[jobs.JobSlept] != 0 {
		t.Errorf("want the consumed child and the old wakes pruned: %d jobs, and these events are left: %v", gone, left)
	}
	l.reopen()
	for key, want := range map[string]int{"7": 8, "new": 46} {
		if l.must(entropy.Attach(l.client, "a").Ask(l.ctx, "", &n, job.Key(key))); n != want {
			t.Errorf("the reply for key %s is %d, want %d", key, n, want)
		}
	}
}

func TestPruneKeepsKeyedChildren(t *testing.T) {
	l := newAgingLab(t, job.Define[any, any]("counter", job.Actor()).Handle(countMail))
	l.ok(l.client.Submit(l.ctx, []entropy.Submission{{ID: "a", Spec: job.Spec{Handler: "counter", Actor: true}}}))
	for _, m := range append([]string{"once"}, make([]string, 20)...) {
		l.must(entropy.Attach(l.client, "a").Ask(l.ctx, m, new(int)))
		l.until("a", (*entropy.Job).Sleeping)
	}
	children, err := l.client.Jobs(l.ctx, entropy.JobFilter{Parent: "a"})
	l.must(err)
	l.ok(l.client.Cancel(l.ctx, children.Jobs[0].ID, entropy.Operation{}))
	l.until("a", func(j *entropy.Job) bool { return j.Sleeping() && j.Actor.Ends > 0 })
	for range 2 { // the second prune sees the shortened history
		if gone, left := l.pruneAfter(11, "a"); gone != 0 || left[jobs.JobStateSaved] != 1 {
			t.Errorf("%d jobs were pruned, and these events are left: %v", gone, left)
		}
	}
}

// An attempt takes over the connections of an earlier one, unless they carry that attempt's client certificate.
func TestWakesShareConnections(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, mtls := range []bool{false, true} {
		c, _ := startControl(t, fabric.ControlConfig{TLS: true, MTLS: mtls, Bus: fabric.BusConfig{Off: true}})
		ctx, stop := context.WithCancel(await.Context(t, await.Limit))
		loader := job.Define[any, bool]("loader", job.Actor())
		handler := loader.Handle(func(ctx context.Context, _ any) (bool, error) {
			var dialed atomic.Bool
			_, err := job.Load[int](httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{ConnectStart: func(string, string) { dialed.Store(true) }}))
			return dialed.Load(), err
		})
		conf := fabric.WorkerConfig{DataDir: t.TempDir(), Server: c.URL(), Name: "w", TokenFile: filepath.Join(c.DataDir(), fabric.WorkerTokenFile),
			NoDiscovery: true, Gossip: fabric.GossipConfig{Off: true}}
		var running sync.WaitGroup
		running.Go(func() { _ = fabric.Serve(ctx, conf, handler) })
		for _, want := range []bool{true, mtls} {
			if dialed, err := loader.Run(ctx, provenAdmin(t, c), nil); err != nil || dialed != want {
				t.Errorf("with mutual TLS %t, the attempt dialed: %t, %v", mtls, dialed, err)
			}
		}
		stop()
		running.Wait()
	}
}
