package actors_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func (l *lab) revive(id entropy.JobID) *entropy.Job {
	l.t.Helper()
	j, err := l.sys.Retry(context.Background(), id, entropy.Operation{})
	if err != nil {
		l.t.Fatal(err)
	}
	return j
}

func (l *lab) wantNoRevival(id entropy.JobID, why string) {
	l.t.Helper()
	if _, err := l.sys.Retry(context.Background(), id, entropy.Operation{}); err == nil || !strings.Contains(err.Error(), why) {
		l.t.Errorf("got error %v, want %q", err, why)
	}
}

// asleepWith creates an actor that handles one message, and then sleeps with the given state.
func (l *turnLab) asleepWith(name, state string, effects ...jobs.TurnEffect) entropy.JobID {
	l.t.Helper()
	l.tellNamed(name, "0")
	return l.handle(name, jobs.TurnCommit{Turns: oneTurn(1, effects...).Turns, State: []byte(state)}).JobID
}

func timer(name string, delay time.Duration) jobs.TurnEffect {
	return jobs.TurnEffect{Timer: name, Body: []byte("1"), Delay: entropy.Duration(delay)}
}

func TestReviveKeepsStateTimersAndKeys(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		old := l.asleepWith("a", "500", timer("due", time.Second), timer("later", time.Hour))
		l.pass(2 * time.Second)
		_, err := l.askNamed("a", "7", "key", 0)
		l.wantCode(err, "")
		l.cancel(old)
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"new"}}), "")
		l.w.restartControl()
		j := l.revive(old)
		l.w.restartControl()
		if again := l.revive(old); again.ID != j.ID || j.Spec.Command[0] != "new" {
			t.Errorf("the first retry gave %+v, and the second %s", j, again.ID)
		}
		if r, err := l.askNamed("a", "7", "key", time.Second); err != nil || r.JobID != old || r.Rejected == "" {
			t.Errorf("repeating a key gave %+v, %v", r, err)
		}
		l.pass(time.Second)
		if b := l.next("a", "1:due1"); string(b.State) != "500" {
			t.Errorf("the state is %s", b.State)
		}
		l.turns("a", oneTurn(1), "")
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"newer"}}), "")
		l.want(l.revive(old).ID, entropy.Scheduled)
		l.w.live(time.Hour)
		l.next("a", "2:later1")
	})
}

func TestRevivedActorSleepsAndNeedsNoQueue(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		ids := []entropy.JobID{l.asleepWith("a", "1"), l.asleepWith("b", "2")}
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 1})
		for _, id := range ids {
			if l.cancel(id); !l.revive(id).Sleeping() {
				t.Errorf("%s is awake", id)
			}
		}
		l.tellNamed("b", "5")
		if b := l.next("b", "1:5"); string(b.State) != "2" {
			t.Errorf("the state is %s", b.State)
		}
	})
}

// A payment is in the recipient's mailbox when both actors are canceled. It returns to the sender once, whether that is
// brought back before or after the return.
func TestReviveGetsReturnedSends(t *testing.T) {
	for _, order := range []string{"ba+", "ab+", "a+b", "a+ab+"} {
		inTurnLab(t, 1, func(l *turnLab) {
			a := l.asleepWith("a", "300", sendTo("b", "200"))
			b, err := l.sys.NamedActor(context.Background(), "", ofKindK("b"))
			l.wantCode(err, "")
			for _, step := range order {
				switch step {
				case 'a':
					l.cancel(a)
				case 'b':
					l.cancel(b.ID)
				default:
					a = l.revive(a).ID
				}
				synctest.Wait()
				l.w.restartControl()
				synctest.Wait()
			}
			l.next("a", "1:returned-200")
			l.turns("a", oneTurn(1), "")
		})
	}
}

func TestReviveGetsOwnSendsAndChildrenOnce(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		spec := &entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"no": "worker"}}
		id := l.asleepWith("a", "1", jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "open", Spec: spec}, sendTo("a", "9"))
		for range 2 {
			l.cancel(id)
			id = l.revive(id).ID
		}
		l.next("a", "1:bad-failed 2:returned-9 3:open-canceled")
	})
}

func TestReviveIsRefused(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		ctx, old := context.Background(), l.asleepWith("a", "500")
		l.cancel(old)
		next := l.asleepWith("a", "1")
		l.wantNoRevival(old, "has taken its name")
		l.wantNoRevival(next, "has taken its name")

		l.tellNamed("a", "2")
		l.failEvents(jobs.JobTurnsCommitted)
		l.cancel(next)
		l.wantNoRevival(next, "still being canceled")
		l.w.restartControl()
		l.wantCode(l.sys.DeleteKind(ctx, "", "k"), "")
		l.wantNoRevival(old, "its kind was deleted")
		l.wantCode(l.sys.DefineKind(ctx, "k", entropy.JobSpec{Command: []string{"true"}}), "")
		_, err := l.sys.Retry(tokenOf(l.runner), old, entropy.Operation{})
		l.wantCode(err, entropy.CodeForbidden)

		heir := l.revive(old) // the name is free again
		if state, err := l.sys.LoadState(ctx, heir.ID); err != nil || string(state.Value) != "500" {
			t.Errorf("the state is %s, %v", state.Value, err)
		}
		l.cancel(heir.ID)
		l.wantNoRevival(old, "already brought back")
	})
}

func TestReviveByFilter(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		twice, taken := l.asleepWith("twice", "1"), l.asleepWith("taken", "2")
		l.cancel(twice)
		l.cancel(l.revive(twice).ID)
		l.cancel(taken)
		l.asleepWith("taken", "3")
		for _, c := range []struct {
			filter          entropy.JobFilter
			revived, failed int
		}{{entropy.JobFilter{Queue: jobs.DefaultQueue}, 0, 2}, {entropy.JobFilter{Labels: map[string]string{jobs.LabelKind: "k"}}, 1, 1}} {
			r := entropy.BulkRequest{Verb: entropy.VerbRetry, Filter: c.filter, DryRun: true}
			counted, err := l.sys.Bulk(context.Background(), r)
			l.wantCode(err, "")
			r.DryRun = false
			reply, err := l.sys.Bulk(context.Background(), r)
			revived := 0
			for _, it := range reply.Items {
				if it.Error == nil {
					revived++
				}
			}
			if err != nil || revived != c.revived || counted.Matched != int64(revived) || len(reply.Items) != revived+c.failed {
				t.Errorf("%+v: counted %d, and got %+v, %v", c.filter, counted.Matched, reply.Items, err)
			}
		}
	})
}
