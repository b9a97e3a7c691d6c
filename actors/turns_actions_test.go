package actors_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func request(id entropy.JobID, attrs string) jobs.TurnEffect {
	return jobs.TurnEffect{Start: id, Action: &jobs.TurnAction{Attrs: []byte(attrs)}}
}

const needsApproval = `{"command":"publish","approval":true}`

func (l *turnLab) wantAction(id entropy.ActionID, want actions.ActionState) {
	l.t.Helper()
	if a, err := l.sys.Action(context.Background(), id); err != nil || a.State != want {
		l.t.Fatalf("action %s is %s, want %s: %v", id, a.State, want, err)
	}
}

func TestTurnActionsAreRequestedAndReportedOnce(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		ctx := context.Background()
		_, err := l.sys.RequestAction(ctx, entropy.ActionRequest{Envelope: []byte(`{"id":"foreign","event_type":"action.requested","attrs":` + needsApproval + `}`)})
		l.wantCode(err, "")
		l.tellNamed("a", "1")
		l.failEvents(jobs.JobEffectsDelivered)
		first := oneTurn(1, request("bad", `{"command":"no.dots"}`), request("foreign", needsApproval), request("asked", needsApproval),
			request("undone", needsApproval), jobs.TurnEffect{Cancel: "undone"}, jobs.TurnEffect{Cancel: "foreign"})
		loan := l.turns("a", first, "")
		l.w.restartControl()
		l.failEvents(jobs.JobMessageReceived)
		_, err = l.sys.SetAction(ctx, "asked", actions.ActionReject, entropy.Operation{})
		l.wantCode(err, "")
		synctest.Wait()
		for range 2 {
			l.w.restartControl()
			l.wantCode(l.commit(loan, first), "")
			l.next("a", "2:bad-failed 3:foreign-failed 4:undone-canceled 5:asked-failed")
		}
		l.wantAction("foreign", actions.ActionAwaiting)
		if page, err := l.sys.Actions(ctx, entropy.ActionFilter{}); err != nil || len(page.Actions) != 3 {
			t.Errorf("there are %d actions: %v", len(page.Actions), err)
		}
	})
}

func TestCanceledActorCancelsItsActions(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		inTurnLab(t, 4, func(l *turnLab) {
			id := l.tellNamed("a", "1")
			l.turns("a", oneTurn(1, request("asked", needsApproval)), "")
			if crashes {
				l.failEvents(actions.ActionCanceledType)
			}
			l.cancel(id)
			if synctest.Wait(); crashes {
				l.wantAction("asked", actions.ActionAwaiting)
				l.w.restartControl()
			}
			l.wantAction("asked", actions.ActionCanceled)
			_, err := l.sys.Retry(context.Background(), id, entropy.Operation{})
			l.wantCode(err, "")
			l.next("a", "1:asked-canceled")
		})
	}
}

func TestKindDefinedByAJobRequestsNoActions(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		l.submit(entropy.JobSpec{Persistent: true})
		token := tokenOf(l.w.run())
		own := jobs.ActorName{Kind: "own", Name: "a"}
		r, err := l.sys.SendNamed(token, jobs.NamedMessage{To: own, Body: []byte("1"), Define: &entropy.JobSpec{Command: []string{"true"}}})
		l.wantCode(err, "")
		l.handle("a", oneTurn(1, request("asked", needsApproval)))
		if end := l.borrow()[0].Messages[0].Ended; !strings.Contains(end.Message, "was defined by a job") {
			t.Errorf("the action ended as %+v", end)
		}

		// The owner's definition gives no rights to a turn of the job's program that is still running.
		l.wantCode(l.sys.SkipMessage(context.Background(), r.JobID, 2), "")
		_, err = l.sys.SendNamed(context.Background(), jobs.NamedMessage{To: own, Body: []byte("2")})
		l.wantCode(err, "")
		loan := l.borrow()[0]
		l.pass(time.Second)
		l.wantCode(l.sys.DefineKind(context.Background(), "own", entropy.JobSpec{Command: []string{"true"}}), "")
		l.wantCode(l.commit(loan, oneTurn(3, request("late", needsApproval))), "")
		_, err = l.sys.Action(context.Background(), "late")
		l.wantCode(err, entropy.CodeNotFound)
		l.handle("a", oneTurn(3, request("allowed", needsApproval)))
		l.wantAction("allowed", actions.ActionAwaiting)
	})
}

func TestFinishedActorLeavesItsActions(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		id := l.tellNamed("a", "1")
		last := oneTurn(1, request("asked", needsApproval))
		last.Turns[0].Finish = []byte("null")
		l.handle("a", last)
		l.w.restartControl()
		l.want(id, entropy.Succeeded)
		l.wantAction("asked", actions.ActionAwaiting)
	})
}
