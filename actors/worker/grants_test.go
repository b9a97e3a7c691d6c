package worker

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// granting is a fake control plane that hands out grants: assignments that a worker may start without an ACK. It
// answers the first claim with the grants a, b and c, which share one slot. Each job logs its start, and runs until the
// test calls openGate.
type granting struct {
	*fabric
	dir    string
	grants []entropy.Assignment
	reply  func() error // runs before each reply to the first claim; an error simulates a lost reply
	obeyed uint64       // version of the directives that the worker has applied; guarded by mu
}

func newGranting(f *fabric, dir string, handlers bool) *granting {
	g := &granting{fabric: f, dir: dir, reply: func() error { return nil }}
	for _, id := range []entropy.AssignmentID{"a", "b", "c"} {
		spec := script(fmt.Sprintf(`echo %s >>%s/starts; until [ -e %[2]s/gate ]; do sleep 0.01; done`, id, dir))
		if handlers {
			spec = entropy.JobSpec{Handler: "gated"}
		}
		f.byID[id] = &fakeJob{job: entropy.JobID("job-" + id), id: id, granted: true}
		g.grants = append(g.grants, entropy.Assignment{JobID: f.byID[id].job, AssignmentID: id, Attempt: 1, Spec: spec,
			TTL: entropy.Duration(time.Hour), AckTimeout: entropy.Duration(time.Hour), Grant: entropy.Grant{Pool: 1, Slots: 1}})
	}
	return g
}

func (g *granting) config() Config {
	return Config{DataDir: g.dir + "/state", Name: "w", Service: g, Slots: 2, Exec: true, Handlers: map[string]Handler{"gated": g.gated}}
}

func (g *granting) gated(ctx context.Context, r *Run) (any, error) {
	err := os.WriteFile(g.dir+"/starts", []byte(strings.Join(append(g.starts(), string(r.AssignmentID)), "\n")), 0o600)
	for err == nil && unix.Access(g.dir+"/gate", unix.F_OK) != nil {
		err = retry.Sleep(ctx, 10*time.Millisecond)
	}
	return nil, err
}

func (g *granting) Register(ctx context.Context, r entropy.Registration) (entropy.Registered, error) {
	reg, err := g.fabric.Register(ctx, r)
	reg.Grants, reg.Rests = true, false
	return reg, err
}

func (g *granting) Claim(ctx context.Context, c entropy.ClaimRequest) (entropy.ClaimReply, error) {
	switch {
	case c.Grants && c.Incarnation == 1 && c.ClaimSeq == 1:
		return entropy.ClaimReply{Assignments: slices.Clone(g.grants)}, g.reply()
	case c.Wait == 0:
		return entropy.ClaimReply{}, nil
	}
	return g.fabric.Claim(ctx, c)
}

func (g *granting) Directives(ctx context.Context, q entropy.DirectivesRequest) (entropy.Directives, error) {
	g.do(func() { g.obeyed = q.Known })
	d, err := g.fabric.Directives(ctx, q)
	d.Recall = min(d.Version, 1)
	return d, err
}

func (g *granting) Heartbeat(ctx context.Context, h entropy.Heartbeat) (entropy.HeartbeatReply, error) {
	reply, err := g.fabric.Heartbeat(ctx, h)
	reply.Directives.Recall = min(reply.Directives.Version, 1)
	reply.Directives.Version = 0 // only the poll learns the version, because it finishes the recall before it reports that
	return reply, err
}

// recall tells the worker to give back the jobs of its first claim that it has not started. It waits until the worker
// has applied that directive.
func (g *granting) recall(t *testing.T) {
	g.do(func() { g.version++ })
	g.await(t, "the recall", func() bool { return g.obeyed == g.version })
}

func (g *granting) starts() []string {
	b, _ := os.ReadFile(g.dir + "/starts")
	return strings.Fields(string(b))
}

// start starts a worker, and waits until it runs the first job and has reported that.
func (g *granting) start(t *testing.T) *running {
	n := startNode(t, g.config())
	g.await(t, "the report of the start", func() bool { return g.byID["a"].acked })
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
	for _, a := range g.grants {
		j := g.byID[a.AssignmentID]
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
		for kind, handlers := range map[string]bool{"commands": false, "handlers": true} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				scenario(t, newGranting(newFabric(t), t.TempDir(), handlers))
			})
		}
	}
}

func recallOvertakesGrants(t *testing.T, g *granting) {
	claimed, recalled := make(chan struct{}, 1), make(chan struct{})
	g.reply = func() error { retry.Wake(claimed); <-recalled; return nil }
	startNode(t, g.config())
	<-claimed // recall after the registration, whose reply would otherwise have the new version without the recall
	g.recall(t)
	close(recalled)
	g.finish(t, 0)
}

// grantsArriveLate drops the replies to a claim until the deadline for starting its jobs has passed. No job may start,
// because the deadline counts from the first try of the claim, not from the try that is answered.
func grantsArriveLate(t *testing.T, g *granting) {
	for i := range g.grants {
		g.grants[i].AckTimeout = entropy.Duration(2 * time.Second) // leaves under 1 s after the worker's safety margin
	}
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
	startNode(t, g.config())
	g.finish(t, 0)
}

// stopWithGrants checks that a worker that shuts down gives back the jobs that it has not started. After a restart, it
// delivers the result of the one job that did run.
func stopWithGrants(t *testing.T, g *granting) {
	n, stopped := g.start(t), make(chan error)
	go func() { stopped <- n.stop() }()
	g.awaitDone(t, g.byID["b"], g.byID["c"])
	g.openGate(t)
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	startNode(t, g.config())
	g.await(t, "the next agent", func() bool { return g.incarnation > 1 })
	g.finish(t, 1)
}

// proves W-8: if the supervisor is killed, the jobs that were queued in it are given back to the control plane. The job
// that had already started is not given back.
func TestGrantsOfAKilledSupervisor(t *testing.T) {
	t.Parallel()
	g := newGranting(newFabric(t), t.TempDir(), false)
	g.grants[1].AckTimeout, g.grants[2].AckTimeout = entropy.Duration(2*time.Second), entropy.Duration(2*time.Second)
	g.start(t)
	if err := unix.Kill(supervisorPID(t, g.dir+"/state"), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	g.finish(t, 1)
}

// grantedAgent is a worker process that takes grants until it is killed.
func grantedAgent(dir string) {
	n, err := New(newGranting(newMemoryFabric(), dir, false).config())
	if err == nil {
		// Disable polling. A poll would give the queued jobs back to this process's fake if the kill came a second late.
		n.slots.grants.opened = nil
		err = n.Run(context.Background())
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// proves W-8, L-5: after an agent is killed, the next agent adopts the job that is running. A queued job that the new
// agent does not list when it registers never starts.
func TestGrantsOfAKilledAgent(t *testing.T) {
	t.Parallel()
	g := newGranting(newFabric(t), t.TempDir(), false)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "granted-agent", g.dir)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	awaitLine(t, g.dir+"/starts")
	_ = cmd.Process.Kill()
	_ = cmd.Wait()

	g.incarnation = 1
	startNode(t, g.config())
	g.await(t, "a heartbeat with the running job", func() bool { return len(g.lastHeld) == 1 })
	g.openGate(t)
	g.awaitDone(t, g.byID["a"])
	g.awaitDone(t, g.submit("later", script("true")))
	g.finish(t, 1)
	if c := g.byID["a"].completion; c == nil || c.Outcome != entropy.OutcomeSucceeded {
		t.Errorf("the running job ended with %+v", c)
	}
}
