package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// granting is a control plane that answers a worker's first claim with the grants a, b and c, which share one slot. A
// grant is an assignment that may start without an ACK. The scheduler makes grants only after a run of short jobs, so
// these are written to the journal, where the claim finds them. Each job logs its start, and runs until the test calls
// openGate.
type granting struct {
	*fabric
	dir      string
	spec     entropy.JobSpec
	grants   []*attempt
	reply    func() error // runs before each reply to the first claim; an error simulates a lost reply
	recalled bool         // a poll has delivered the recall; guarded by mu
	obeyed   bool         // the worker has applied the recall; guarded by mu
}

// newGranting grants Go handlers in virtual time, and otherwise commands.
func newGranting(f *fabric) *granting {
	g := &granting{fabric: f, dir: f.t.TempDir(), spec: entropy.JobSpec{Handler: "gated"}, reply: func() error { return nil }}
	for _, id := range []entropy.JobID{"a", "b", "c"} {
		f.upcoming[id] = &attempt{job: id}
		g.grants = append(g.grants, f.upcoming[id])
	}
	if !f.virtual {
		g.spec = script(fmt.Sprintf(`echo $ENTROPY_ASSIGNMENT_ID >>%s/starts; until [ -e %[1]s/gate ]; do sleep 0.01; done`, g.dir))
		startWithin(time.Hour, g.grants...)
	}
	return g
}

// startWithin changes the time within which the worker must start grants.
func startWithin(d time.Duration, grants ...*attempt) {
	for _, a := range grants {
		a.edit = func(a *jobs.Assignment) { a.AckTimeout = entropy.Duration(d) }
	}
}

// grant commits a new job together with its grant.
func (g *granting) grant(ctx context.Context, id entropy.JobID, ttl time.Duration) error {
	j := &entropy.Job{ID: id}
	change := core.Change{Entity: core.Entity(entropy.KindJob, string(id)), Before: j}
	for _, cmd := range []jobs.JobCommand{
		jobs.Submit{Spec: g.spec},
		jobs.Assign{AssignmentID: entropy.AssignmentID(id), WorkerID: "w", Incarnation: 1, ClaimSeq: 1, TTL: ttl, Grant: jobs.Grant{Pool: 1, Slots: 1}},
	} {
		d, err := j.Decide(cmd, time.Now())
		if err != nil {
			return err
		}
		if j, err = j.Next(d.Events); err != nil {
			return err
		}
		for _, e := range d.Events {
			event, err := e.Envelope()
			if err != nil {
				return err
			}
			change.Events, change.State = append(change.Events, event), j
		}
	}
	_, err := g.conf.Journal.Append(ctx, change)
	return err
}

func (g *granting) config() Config {
	return Config{DataDir: g.dir + "/state", Name: "w", Service: g, Slots: 2, Exec: !g.virtual, Handlers: map[string]Handler{"gated": g.gated}}
}

func (g *granting) gated(ctx context.Context, r *Run) (any, error) {
	log, err := os.OpenFile(g.dir+"/starts", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		_, err = fmt.Fprintln(log, r.AssignmentID)
		err = errors.Join(err, log.Close())
	}
	for err == nil && unix.Access(g.dir+"/gate", unix.F_OK) != nil {
		err = retry.Sleep(ctx, 10*time.Millisecond)
	}
	return nil, err
}

func (g *granting) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	reg, err := g.fabric.Register(ctx, r)
	for _, a := range g.grants {
		if err == nil && reg.Incarnation == 1 {
			err = g.grant(ctx, a.job, reg.LeaseTTL.D())
		}
	}
	return reg, err
}

func (g *granting) Claim(ctx context.Context, c jobs.ClaimRequest) (jobs.ClaimReply, error) {
	reply, err := g.fabric.Claim(ctx, c)
	if err == nil && c.Incarnation == 1 && c.ClaimSeq == 1 {
		err = g.reply()
	}
	return reply, err
}

func (g *granting) Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error) {
	g.do(func() { g.obeyed = g.recalled })
	d, err := g.fabric.Directives(ctx, q)
	g.do(func() { g.recalled = g.recalled || d.Recall > 0 })
	return d, err
}

func (g *granting) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	reply, err := g.fabric.Heartbeat(ctx, h)
	reply.Directives.Version = 0 // only the poll learns the version, because it finishes the recall before it reports that
	return reply, err
}

// recall holds the last job, so that the worker must give back the grants that it has not started. It waits until the
// worker has applied that directive. A worker also gives back grants that wait too long, and then no recall is sent.
func (g *granting) recall(t *testing.T) {
	held, back := make(chan struct{}), false
	t.Cleanup(func() { <-held })
	go func() { // the call blocks until the grant is back
		defer close(held)
		if _, err := g.sys.Hold(t.Context(), "c", entropy.Operation{ID: "hold"}); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
		g.do(func() { back = true })
	}()
	g.await(t, "the recall", func() bool { return g.obeyed || back })
}

// starts returns the grants that have started. It omits later assignments of their jobs, which have longer IDs.
func (g *granting) starts() []string {
	b, _ := os.ReadFile(g.dir + "/starts")
	return slices.DeleteFunc(strings.Fields(string(b)), func(id string) bool { return len(id) > 1 })
}

// start starts a worker, and waits until it runs the first job and has reported that.
func (g *granting) start(t *testing.T) *running {
	n := g.startNode(g.config())
	g.await(t, "the report of the start", func() bool { return g.grants[0].acked })
	eventually(t, "the start", func() bool { return len(g.starts()) > 0 })
	return n
}

func (g *granting) openGate(t *testing.T) {
	if err := os.WriteFile(g.dir+"/gate", nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// finish lets the jobs end, and checks that each either ran once or was given back to the control plane. The last
// argument is the maximum number of jobs that may have run.
func (g *granting) finish(t *testing.T, most int) {
	t.Helper()
	g.openGate(t)
	var completed []string
	for _, j := range g.grants {
		g.awaitDone(t, j)
		g.do(func() {
			if j.refusal == nil {
				completed = append(completed, string(j.id))
			}
		})
	}
	if starts := g.starts(); !slices.Equal(starts, completed) || len(starts) > most {
		t.Errorf("%q started and %q were not returned; want the same, and at most %d", starts, completed, most)
	}
}

// proves J-14, W-8: a grant (an assignment that needs no ACK before it starts) either starts once or is given back to
// the control plane. This holds for commands and for Go handlers.
func TestGrantStartsOrReturns(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(*testing.T, *granting){
		"in turn":     func(t *testing.T, g *granting) { g.start(t); g.finish(t, 3) },
		"recalled":    func(t *testing.T, g *granting) { g.start(t); g.recall(t); g.finish(t, 1) },
		"overtaken":   recallOvertakesGrants,
		"late answer": grantsArriveLate,
		"stopped":     stopWithGrants,
	} {
		t.Run(name+"/handlers", func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) { scenario(t, newGranting(f)) })
		})
		t.Run(name+"/commands", func(t *testing.T) {
			t.Parallel()
			scenario(t, newGranting(newFabric(t)))
		})
	}
}

func recallOvertakesGrants(t *testing.T, g *granting) {
	claimed, recalled := make(chan struct{}, 1), make(chan struct{})
	g.reply = func() error { retry.Wake(claimed); <-recalled; return nil }
	g.startNode(g.config())
	<-claimed // recall after the registration, whose reply would otherwise have the new version without the recall
	g.recall(t)
	close(recalled)
	g.finish(t, 0)
}

// grantsArriveLate drops the replies to a claim until the deadline for starting its jobs has passed. No job may start,
// because the deadline counts from the first try of the claim, not from the try that is answered.
func grantsArriveLate(t *testing.T, g *granting) {
	startWithin(2*time.Second, g.grants...) // leaves under 1 s after the worker's safety margin
	var first time.Time
	g.reply = func() error {
		if first.IsZero() {
			first = time.Now()
		}
		if time.Since(first) < time.Second {
			return errLost
		}
		return nil
	}
	g.startNode(g.config())
	g.finish(t, 0)
}

// stopWithGrants checks that a worker that shuts down gives back the jobs that it has not started. After a restart, it
// delivers the result of the one job that did run.
func stopWithGrants(t *testing.T, g *granting) {
	n, stopped := g.start(t), make(chan error)
	go func() { stopped <- n.stop() }()
	g.awaitDone(t, g.grants[1:]...)
	g.openGate(t)
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	g.startNode(g.config())
	g.await(t, "the next agent", func() bool { return g.incarnation > 1 })
	g.finish(t, 1)
}

// proves W-8: if the supervisor is killed, the jobs that were queued in it are given back to the control plane. The job
// that had already started is not given back.
func TestGrantsOfAKilledSupervisor(t *testing.T) {
	t.Parallel()
	g := newGranting(newFabric(t))
	startWithin(2*time.Second, g.grants[1:]...)
	g.start(t)
	if err := unix.Kill(supervisorPID(t, g.dir+"/state"), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	g.finish(t, 1)
}

// proves W-8, L-5: after an agent is killed, the next agent adopts the job that is running. A queued job that the new
// agent does not list when it registers never starts.
func TestGrantsOfAKilledAgent(t *testing.T) {
	t.Parallel()
	g := newGranting(newFabric(t))
	kill := startAgent(t, g, g.dir+"/state", "")
	awaitLine(t, g.dir+"/starts")
	kill()

	g.do(func() { g.lastHeld = nil })
	g.startNode(g.config())
	g.await(t, "a heartbeat with the running job", func() bool {
		return slices.ContainsFunc(g.lastHeld, func(h entropy.Held) bool { return h.AssignmentID == "a" })
	})
	g.openGate(t)
	g.awaitDone(t, g.grants[0])
	g.awaitDone(t, g.submit("later", script("true")))
	g.finish(t, 1)
	if c := g.grants[0].completion; c == nil || c.Outcome != jobs.OutcomeSucceeded {
		t.Errorf("the running job ended with %+v", c)
	}
}
