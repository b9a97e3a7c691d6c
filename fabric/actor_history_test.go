package fabric_test

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/storagerows"
	"github.com/entropy-fabric/entropy/job"
)

// Filling the default allowance takes a quarter of an hour under the race detector.
func init() { storagerows.UnprunedAllowance = 8 << 20 }

// largeValue takes 120 KiB in the journal, whose encoding doubles bytes that are not ASCII.
var largeValue = strings.Repeat("é", 30<<10)

func (l *agingLab) limitDisk() {
	p, err := l.client.Policy(l.ctx)
	l.must(err)
	p.Tenants = map[string]service.TenantPolicy{jobs.DefaultTenant: {Weight: 1, MaxDisk: 8 << 20 * entropy.Unit}}
	l.ok(l.client.SetPolicy(l.ctx, p, entropy.Operation{}))
}

// wantUnpruned checks how many MiB await a prune, and that they use no quota.
func (l *agingLab) wantUnpruned(least, most int64) {
	l.t.Helper()
	if u, err := l.client.DiskUsage(l.ctx, ""); err != nil || u.Unpruned>>20 < least || u.Unpruned>>20 > most || u.Total > 1<<20 {
		l.t.Fatalf("want %d to %d MiB awaiting a prune: %+v, %v", least, most, u, err)
	}
}

func (l *agingLab) wantPruneAdvice(err error) {
	l.t.Helper()
	if entropy.ErrorCode(err) != entropy.CodeTooLarge || !strings.Contains(err.Error(), "prune") {
		l.t.Fatalf("want a refusal that asks for a prune, got %v", err)
	}
}

func TestOldStatesAwaitPrune(t *testing.T) {
	results, pruned := make(chan error, 4), make(chan struct{})
	l := newAgingLab(t, job.Define[any, any]("saver", job.Actor()).Handle(func(ctx context.Context, _ any) (any, error) {
		for m, err := range job.Receive[string](ctx) {
			for i := 0; i < 1200 && err == nil; i++ {
				err = job.Save(ctx, []any{i, largeValue})
			}
			results <- err
			results <- m.Reply(ctx, 1)
			select {
			case <-pruned:
				results <- job.Save(ctx, 0)
			case <-ctx.Done():
			}
		}
		return nil, ctx.Err()
	}))
	l.limitDisk()
	l.ok(l.client.Submit(l.ctx, []entropy.Submission{{ID: "a", Spec: job.Spec{Handler: "saver", Actor: true, Persistent: true}}}))
	l.ok(l.client.Submit(l.ctx, []entropy.Submission{{ID: "plain", Spec: job.Spec{Handler: "absent", Actor: true}}}))
	actor := entropy.Attach(l.client, "a")
	l.must(actor.Send(l.ctx, ""))
	l.wantPruneAdvice(<-results)
	l.wantPruneAdvice(<-results)
	l.wantPruneAdvice(actor.Send(l.ctx, ""))
	plain := core.WithPrincipal(l.ctx, core.Principal{Role: core.RoleJob, Name: "plain"})
	err := l.control.Service().SaveState(plain, "plain", jobs.ActorState{Value: []byte("1")})
	if entropy.ErrorCode(err) != entropy.CodeOverloaded {
		t.Errorf("an actor that is not persistent must be told to wait, got %v", err)
	}
	l.wantUnpruned(8, 8)
	l.pruneAfter(11, "a")
	close(pruned)
	l.must(<-results)
	l.wantUnpruned(0, 0)
	l.ok(l.client.Cancel(l.ctx, "a", entropy.Operation{}))
}

// The actor fills the journal with replaced timers, which no total in its record includes.
func TestNamedActorContinuesAfterPrune(t *testing.T) {
	const turns = 10
	kind := job.DefineActor[int, string]("watchdog", job.With(func(s *job.Spec) { s.Retry.MaxAttempts = 1 }))
	l := newAgingLab(t, kind.Handle(func(turn *job.Turn, n *int, _ string) (any, error) {
		for _, name := range "0123456789" {
			turn.Timer(string(name), oneDay, largeValue)
		}
		if *n++; *n < turns {
			turn.Timer("next", 0, "")
		}
		return *n, nil
	}))
	l.limitDisk()
	ann, n := kind.Named("ann"), 0
	l.must(ann.Ask(l.ctx, l.client, "", &n))
	j, err := l.client.NamedActor(l.ctx, "", jobs.ActorName{Kind: "watchdog", Name: "ann"})
	l.must(err)
	l.until(j.ID, (*entropy.Job).ActorHeld)
	l.ok(l.client.Hold(l.ctx, j.ID, entropy.Operation{})) // a retry that starts as its worker stops would keep its long lease
	l.until(j.ID, func(j *entropy.Job) bool { return j.Lease == nil })
	l.stopWorker()
	l.stop()
	l.start()
	l.connect()
	l.wantPruneAdvice(ann.Ask(l.ctx, l.client, "", &n))
	l.wantUnpruned(8, 11)
	l.pruneAfter(11, j.ID)
	l.reopen()
	l.ok(l.client.Release(l.ctx, j.ID, entropy.Operation{}))
	l.until(j.ID, func(j *entropy.Job) bool { return j.Mail().Done == turns })
	if l.must(ann.Ask(l.ctx, l.client, "", &n)); n != turns+1 {
		t.Errorf("the count is %d, want %d", n, turns+1)
	}
	l.wantUnpruned(1, 7)
}
