package actors_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

func TestAlarmForActorsThatWait(t *testing.T) {
	inTurnLab(t, 3, func(l *lab, w *node) {
		alarm := func(tenant string) (text string) {
			ctx := context.Background()
			if tenant != "" {
				ctx = core.WithPrincipal(ctx, core.Principal{Role: core.RolePerson, Level: core.RoleUser, Name: tenant, Tenant: tenant})
			}
			status, err := l.sys.Status(ctx)
			l.wantCode(err, "")
			for _, a := range status.AlarmDetails {
				if a.Kind == alarms.ActorsWaiting {
					text += alarms.Line(a)
				}
			}
			return text
		}
		l.submit(entropy.JobSpec{})
		l.submit(entropy.JobSpec{Tenant: "other"})
		l.wantCode(l.sys.DefineKind(context.Background(), "hung", entropy.JobSpec{Command: []string{"true"}}), "")
		l.tellKind("hung")
		held := []entropy.Held{w.run(), w.run(), w.run()}
		l.tellNamed("ann", "1")
		l.tellNamed("ben", "1")
		if w.live(50 * time.Second); alarm("") != "" {
			t.Errorf("before a minute has passed: %s", alarm(""))
		}
		w.live(15 * time.Second)
		for _, want := range []string{"2 actors of kind k", "such as job 4", "1 busy actor (3) and 1 long job (1) and 1 long job of other tenants",
			"a run_timeout", "entropy retry 3;", "ask an admin to restart worker", "with --actor-slots 1"} {
			if got := alarm(jobs.DefaultTenant); !strings.Contains(got, want) || got != alarm("") {
				t.Errorf("the alarm %q lacks %q", got, want)
			}
		}
		if got := alarm("other"); got != "" {
			t.Errorf("another tenant sees %q", got)
		}
		for _, h := range held {
			w.complete(h, jobs.OutcomeFailed)
		}
		if w.claim(3); alarm("") != "" {
			t.Errorf("after the actors have started: %s", alarm(""))
		}
	})
}

func (l *lab) tellKind(kind string) entropy.JobID {
	l.t.Helper()
	r, err := l.sys.SendNamed(context.Background(), jobs.NamedMessage{To: jobs.ActorName{Kind: kind, Name: "a"}, Body: []byte("1")})
	l.wantCode(err, "")
	return r.JobID
}

// wantBlame checks that both the alarm and the explanation of a waiting actor give a cause other than capacity.
func (l *lab) wantBlame(id entropy.JobID, cause string) {
	l.t.Helper()
	status, err := l.sys.Status(context.Background())
	l.wantCode(err, "")
	x, err := l.sys.Explain(context.Background(), id)
	l.wantCode(err, "")
	alarm := ""
	for _, a := range status.AlarmDetails {
		if a.Kind == alarms.ActorsWaiting {
			alarm += alarms.Line(a)
		}
	}
	for _, got := range []string{alarm, x.Summary + strings.Join(x.Notes, "; ")} {
		if !strings.Contains(got, cause) || !strings.Contains(got, "entropy logs ") ||
			strings.Contains(got, "--actor-slots") || strings.Contains(got, "capacity") || strings.Contains(got, "run_timeout") {
			l.t.Errorf("got %q, want the cause %q", got, cause)
		}
	}
}

func TestStalledWakes(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		define := func(kind string, pool *jobs.Pool, program string) {
			spec := entropy.JobSpec{Command: []string{"python3", program}, Pool: pool, RunTimeout: entropy.Duration(time.Hour)}
			l.wantCode(l.sys.DefineKind(context.Background(), kind, spec), "")
		}
		wantStopping := func(h entropy.Held, want bool) {
			t.Helper()
			if j := l.want(h.JobID, entropy.Running); j.PreemptRequested != want {
				t.Fatalf("%s is asked to stop: %t", j.Spec.Named, j.PreemptRequested)
			}
		}
		w.reg.Labels[actorslots.Label] = "1"
		w.register()
		define("k", &jobs.Pool{ID: "1"}, "old.py")
		define("plain", nil, "old.py")
		l.submit(entropy.JobSpec{})
		w.run()
		l.tellNamed("hung", "1")
		hung := w.run()
		l.tellNamed("ann", "1")
		l.tellNamed("ben", "1")
		l.tellNamed("bob", "1")
		l.pass(time.Millisecond)
		last, other := l.tellNamed("cat", "1"), l.tellKind("plain")
		w.live(5 * time.Second)
		plain := w.run()
		if plain.JobID != other {
			t.Fatalf("%s has started beside a stalled wake of its kind", plain.JobID)
		}
		w.live(time.Minute)
		l.wantBlame(last, "own wakes are stalled")

		define("plain", nil, "new.py")
		define("k", &jobs.Pool{ID: "2"}, "new.py")
		l.pass(time.Millisecond)
		wantStopping(plain, false)
		wantStopping(hung, true)
		_, err := l.sys.Complete(w.ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{{JobID: hung.JobID,
			AssignmentID: hung.AssignmentID, SpoolID: "spool", CompletionSeq: 1, Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonPreempt}}})
		if l.wantCode(err, ""); l.want(hung.JobID, entropy.Pending).Failures != 0 {
			t.Error("the stop counts as a failure")
		}

		w.complete(w.run(), jobs.OutcomeFailed)
		w.complete(w.run(), jobs.OutcomeFailed)
		young := w.run()
		l.wantBlame(last, "recent wakes have failed")
		define("k", &jobs.Pool{ID: "3"}, "newer.py")
		w.restartControl()
		wantStopping(young, false)
		w.live(5 * time.Second)
		wantStopping(young, true)
	})
}

func TestDeployLetsASlowTurnFinish(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		define := func(id string) {
			l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"python3"}, Pool: &jobs.Pool{ID: id}}), "")
		}
		define("1")
		l.tellNamed("slow", "1")
		slow := w.run()
		l.turns(slow, jobs.TurnCommit{}, "1:1")
		define("2")
		if w.live(20 * time.Second); l.want(slow.JobID, entropy.Running).PreemptRequested {
			t.Error("the deploy has stopped a turn")
		}
	})
}

func TestActorThatCommitsIsNotStalled(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		w.reg.Labels[actorslots.Label] = "1"
		w.register()
		l.wantCode(l.sys.DefineKind(context.Background(), "other", entropy.JobSpec{Command: []string{"true"}}), "")
		l.submit(entropy.JobSpec{})
		w.run()
		l.tellNamed("busy", "1", "2", "3", "4")
		busy := w.run()
		l.turns(busy, jobs.TurnCommit{}, "1:1 2:2 3:3 4:4")
		for n := range uint64(3) {
			l.pass(3 * time.Second)
			_, err := l.tryTurns(busy, oneTurn(n+1))
			l.wantCode(err, "")
		}
		if l.tellKind("other"); len(w.claim(1)) > 0 {
			t.Error("another kind has got the slot of a busy actor")
		}
	})
}
