package worker

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// staged is a link whose control plane can claim a lower level, and whose worker can register with other labels.
type staged struct {
	*link
	behind *atomic.Bool
	labels *atomic.Pointer[map[string]string]
}

func (f *fabric) staged(name entropy.WorkerID) staged {
	return staged{f.connect(name), new(atomic.Bool), new(atomic.Pointer[map[string]string])}
}

func (s staged) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	if labels := s.labels.Load(); labels != nil {
		r.Labels = *labels
	}
	reg, err := s.link.Register(ctx, r)
	if s.behind.Load() {
		reg.Level = core.Level - 1
	}
	return reg, err
}

func (s staged) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	reply, err := s.link.Heartbeat(ctx, h)
	if s.behind.Load() {
		reply.Level = core.Level - 1
	}
	return reply, err
}

// registerAgain answers one heartbeat as stale.
func (s staged) registerAgain() {
	var told atomic.Bool
	s.f.do(func() {
		s.fault = func(call string, _ int) fault {
			if call == "heartbeat" && !told.Swap(true) {
				return stale
			}
			return fine
		}
	})
}

func (f *fabric) alarmsOf(kind string) (texts []string) {
	status, err := f.sys.Status(f.t.Context())
	f.must(err)
	for _, a := range status.AlarmDetails {
		if a.Kind == kind {
			texts = append(texts, alarms.Line(a))
		}
	}
	return texts
}

// proves P-4 (upgrades): a worker that is ahead of its control plane takes no jobs and keeps its results, also past the
// job's time limit and through a lost lease. It delivers them once the control plane has been upgraded, and nothing runs twice.
func TestWorkerAheadOfItsControlPlane(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		link := f.staged("w")
		n := f.startNode(Config{Service: link, Handlers: sleepers, Slots: 2})
		spec := sleep(time.Minute)
		spec.RunTimeout = entropy.Duration(2 * time.Minute)
		running := f.submit("running", spec)
		pass(time.Second)
		link.behind.Store(true)
		pass(30 * time.Second)
		queued := f.submit("queued", sleep(time.Second))
		f.await(t, "the result", func() bool { return n.Stats().Spooled == 1 })
		f.cut()
		f.await(t, "the loss", func() bool { return f.job(running).Losses == 1 })
		pass(time.Minute)
		f.heal()
		pass(30 * time.Minute)
		if a, b := f.job(running), f.job(queued); a.State != entropy.Running || a.Losses != 0 || b.State != entropy.Pending || n.Stats().Spooled != 1 {
			t.Errorf("the jobs are %s (%d losses) and %s, and the worker has %+v", a.State, a.Losses, b.State, n.Stats())
		}
		if got := f.alarmsOf(alarms.Unfit); len(got) != 1 || !strings.Contains(got[0], "upgrade the control plane") {
			t.Errorf("the alarms are %q", got)
		}
		f.stopControl()
		link.behind.Store(false)
		f.startControl()
		f.awaitState(t, running, entropy.Succeeded)
		f.awaitState(t, queued, entropy.Succeeded)
		if j := f.job(running); len(j.Attempts) != 1 || len(f.alarmsOf(alarms.Unfit)) != 0 {
			t.Errorf("the attempts are %+v, and the alarms %q", j.Attempts, f.alarmsOf(alarms.Unfit))
		}
	})
}

// proves P-4 (upgrades): a worker that is too old finishes its jobs and gets no new ones, and one alarm says what to do.
func TestWorkerTooOld(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		link := f.staged("w")
		f.startNode(Config{Service: link, Handlers: sleepers, Slots: 2})
		running := f.submit("running", sleep(time.Minute))
		pass(time.Second)
		link.labels.Store(&map[string]string{"arch": "amd64", "secrets": "yes", "actors": "yes"}) // a Go worker of release 0.4.0
		link.registerAgain()
		pass(30 * time.Second)
		queued := f.submit("queued", sleep(time.Second))
		f.awaitState(t, running, entropy.Succeeded)
		pass(5 * time.Minute)
		x, err := f.sys.Explain(t.Context(), queued.job)
		if err != nil || x.State != entropy.Pending || !strings.Contains(x.Summary, "w needs an upgrade") {
			t.Errorf("the new job is explained as %+v, %v", x, err)
		}
		if got := f.alarmsOf(alarms.WorkersTooOld); len(got) != 1 || !strings.Contains(got[0], "install.sh") {
			t.Errorf("the alarms are %q", got)
		}
		link.labels.Store(nil)
		link.registerAgain()
		f.awaitState(t, queued, entropy.Succeeded)
		if got := f.alarmsOf(alarms.WorkersTooOld); got != nil {
			t.Errorf("after the upgrade, the alarms are %q", got)
		}
	})
}

// A worker with only Go handlers would refuse commands, and be quarantined for that.
func TestHandlerWorkerIsOfferedNoCommands(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		n := f.startSleeper("w", 1)
		a := f.submit("a", entropy.JobSpec{Command: []string{"true"}})
		pass(5 * time.Minute)
		x, err := f.sys.Explain(t.Context(), a.job)
		if err != nil || !strings.Contains(x.Summary, "no worker runs commands") || n.Stats().Claimed != 0 {
			t.Errorf("the job is explained as %+v, %v; the worker has %+v", x, err, n.Stats())
		}
	})
}
