package actors_test

import (
	"context"
	"fmt"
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
func (n *node) asleepWith(name, state string, effects ...jobs.TurnEffect) entropy.JobID {
	n.l.t.Helper()
	id, h := n.l.tellNamed(name, "0"), n.run()
	_, _ = n.l.tryTurns(h, jobs.TurnCommit{Turns: oneTurn(1, effects...).Turns, State: []byte(state)}) // it times out waiting for more
	n.complete(h, jobs.OutcomeSucceeded)
	return id
}

func timer(name string, delay time.Duration) jobs.TurnEffect {
	return jobs.TurnEffect{Timer: name, Body: []byte("1"), Delay: entropy.Duration(delay)}
}

func TestReviveKeepsStateTimersAndKeys(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		old := w.asleepWith("a", "500", timer("due", time.Second), timer("later", time.Hour))
		l.pass(2 * time.Second)
		_, err := l.askNamed("a", "7", "key", 0)
		l.wantCode(err, "")
		l.cancel(old)
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"new"}}), "")
		w.restartControl()
		j := l.revive(old)
		w.restartControl()
		if again := l.revive(old); again.ID != j.ID || j.Spec.Command[0] != "new" {
			t.Errorf("the first retry gave %+v, and the second %s", j, again.ID)
		}
		if r, err := l.askNamed("a", "7", "key", time.Second); err != nil || r.JobID != old || r.Rejected == "" {
			t.Errorf("repeating a key gave %+v, %v", r, err)
		}
		h := w.run()
		if b := l.turns(h, jobs.TurnCommit{}, "1:due1"); string(b.State) != "500" {
			t.Errorf("the state is %s", b.State)
		}
		l.turns(h, oneTurn(1), "")
		w.complete(h, jobs.OutcomeSucceeded)
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"newer"}}), "")
		l.want(l.revive(old).ID, entropy.Scheduled)
		w.live(time.Hour)
		l.turns(w.run(), jobs.TurnCommit{}, "2:later1")
	})
}

func TestRevivedActorSleepsAndNeedsNoQueue(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		ids := []entropy.JobID{w.asleepWith("a", "1"), w.asleepWith("b", "2")}
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 1})
		for _, id := range ids {
			if l.cancel(id); !l.revive(id).Sleeping() {
				t.Errorf("%s is awake", id)
			}
		}
		l.tellNamed("b", "5")
		if b := l.turns(w.run(), jobs.TurnCommit{}, "1:5"); string(b.State) != "2" {
			t.Errorf("the state is %s", b.State)
		}
	})
}

// A payment is in the recipient's mailbox when both actors are canceled. It returns to the sender once, whether that is
// brought back before or after the return.
func TestReviveGetsReturnedSends(t *testing.T) {
	for _, order := range []string{"ba+", "ab+", "a+b", "a+ab+"} {
		inTurnLab(t, 1, func(l *lab, w *node) {
			a := w.asleepWith("a", "300", sendTo("b", "200"))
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
				w.restartControl()
				synctest.Wait()
			}
			h := w.run()
			l.turns(h, jobs.TurnCommit{}, "1:returned-200")
			l.turns(h, oneTurn(1), "")
		})
	}
}

func TestReviveGetsOwnSendsAndChildrenOnce(t *testing.T) {
	inTurnLab(t, 2, func(l *lab, w *node) {
		spec := &entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"no": "worker"}}
		id := w.asleepWith("a", "1", jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "open", Spec: spec}, sendTo("a", "9"))
		for range 2 {
			l.cancel(id)
			id = l.revive(id).ID
		}
		b, err := l.sys.CommitTurns(tokenOf(w.run()), id, jobs.TurnCommit{})
		var got []string
		for _, m := range b.Messages {
			if m.Ended != nil {
				got = append(got, fmt.Sprint(m.Ended.ID, "-", m.Ended.State))
			} else {
				got = append(got, string(m.Returned.Body))
			}
		}
		if err != nil || strings.Join(got, " ") != "bad-failed 9 open-canceled" {
			t.Errorf("the actor got %q, %v", got, err)
		}
	})
}

func TestReviveIsRefused(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		ctx, old := context.Background(), w.asleepWith("a", "500")
		l.cancel(old)
		next := w.asleepWith("a", "1")
		l.wantNoRevival(old, "has taken its name")
		l.wantNoRevival(next, "has taken its name")

		l.tellNamed("a", "2")
		h := w.run()
		l.cancel(next)
		l.wantNoRevival(next, "still being canceled")
		w.complete(h, jobs.OutcomeFailed)
		l.wantCode(l.sys.DeleteKind(ctx, "", "k"), "")
		l.wantNoRevival(old, "its kind was deleted")
		l.wantCode(l.sys.DefineKind(ctx, "k", entropy.JobSpec{Command: []string{"true"}}), "")
		_, err := l.sys.Retry(tokenOf(h), old, entropy.Operation{})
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
	inTurnLab(t, 1, func(l *lab, w *node) {
		twice, taken := w.asleepWith("twice", "1"), w.asleepWith("taken", "2")
		l.cancel(twice)
		l.cancel(l.revive(twice).ID)
		l.cancel(taken)
		w.asleepWith("taken", "3")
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
