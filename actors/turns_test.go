package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestTurnKeysOutliveTheActor(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		var callers sync.WaitGroup
		ask := func() {
			if r, err := l.askNamed("a", "7", "key", time.Minute); err != nil || r.Number != 1 || string(r.Reply) != "8" {
				t.Errorf("receipt %+v, error %v", r, err)
			}
		}
		for range 8 {
			callers.Go(ask)
		}
		synctest.Wait()
		finish := jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reply: []byte("8"), Finish: []byte("9")}}}
		loan := l.turns("a", finish, "")
		l.wantCode(l.commit(loan, finish), "")
		callers.Wait()
		l.w.restartControl()
		ask()
		_, err := l.askNamed("a", "6", "key", 0)
		l.wantCode(err, entropy.CodeConflict)
		reply, err := l.sys.AwaitReply(context.Background(), loan.JobID, 1, 0)
		if j := l.want(loan.JobID, entropy.Succeeded); string(j.Result) != "9" || string(reply.Body) != "8" || l.tellNamed("a", "1") == j.ID {
			t.Errorf("result %s, reply %s, error %v", j.Result, reply.Body, err)
		}
	})
}

// A caller who is waiting gets the error of a failed turn, and the same key runs the turn again. A rejection is remembered.
func TestFailedAskFreesItsKey(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		ask := func(c jobs.TurnCommit) (r jobs.NamedReceipt, err error) {
			var caller sync.WaitGroup
			caller.Go(func() { r, err = l.askNamed("a", "7", "key", time.Minute) })
			synctest.Wait()
			l.turns("a", c, "")
			caller.Wait()
			return r, err
		}
		l.tellNamed("a", "0")
		_, err := ask(jobs.TurnCommit{Turns: oneTurn(1).Turns, Error: "the database is down"})
		if l.wantCode(err, entropy.CodeTurnFailed); !strings.Contains(err.Error(), "the database is down") || !l.actor("a").Sleeping() {
			t.Errorf("the caller gets %v, and the actor is %s", err, l.actor("a").State)
		}
		l.w.restartControl()
		first, err := ask(jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 3, Reject: "no"}}})
		if again, _ := l.askNamed("a", "7", "key", time.Minute); err != nil || first.Rejected != "no" || again.Number != 3 || again.Rejected != "no" {
			t.Errorf("the ask gets %+v, %v, and its repeat %+v", first, err, again)
		}
	})
}

// Without a caller, an ask is retried like a send. So is one whose turn asks for a retry.
func TestFailedTurnWithoutACallerIsRetried(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		l.tellNamed("a", "1")
		_, err := l.askNamed("a", "2", "key", time.Second)
		l.wantCode(err, "")
		l.tellNamed("a", "3")
		failure := jobs.TurnCommit{Turns: oneTurn(1).Turns, Error: "broken"}
		l.wantCode(l.commit(l.turns("a", failure, ""), failure), "")
		for range 2 {
			l.pass(5 * time.Second)
			l.next("a", "2:2")
			l.turns("a", jobs.TurnCommit{Error: "broken"}, "")
		}
		r, err := l.askNamed("a", "2", "key", time.Millisecond)
		if j := l.want(r.JobID, entropy.Retrying); err != nil || !j.ActorHeld() || j.Failures != 3 || !strings.Contains(r.Obstacle, "held: broken") {
			t.Errorf("after %d failures, the caller gets %+v, %v", j.Failures, r, err)
		}
		l.revive(r.JobID) // it ends the backoff
		var caller sync.WaitGroup
		caller.Go(func() { r, err = l.askNamed("a", "2", "key", time.Minute) })
		synctest.Wait()
		l.turns("a", jobs.TurnCommit{Error: "later", RetryAfter: new(entropy.Duration(30 * time.Second))}, "")
		l.pass(29 * time.Second)
		l.want(l.actor("a").ID, entropy.Retrying)
		l.pass(time.Second)
		l.turns("a", oneTurn(2), "3:3")
		if caller.Wait(); err != nil || string(r.Reply) != "null" || l.actor("a").ActorHeld() || l.actor("a").Failures != 0 {
			t.Errorf("the caller gets %+v, %v; record %+v", r, err, l.actor("a").Actor)
		}
	})
}

func TestTurnAfterFinishKeepsItsState(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		id := l.tellNamed("a", "1", "2")
		l.turns("a", jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Finish: []byte("null")}}}, "2:2")
		l.turns("a", jobs.TurnCommit{Turns: oneTurn(2).Turns, State: []byte("5")}, "")
		l.want(id, entropy.Scheduled)
		l.w.restartControl()
		_, err := l.send(id, "3", "")
		l.wantCode(err, "")
		if loan := l.next("a", "3:3"); string(loan.State) != "5" || loan.JobID != id {
			t.Errorf("loan %+v", loan)
		}
	})
}

func TestTurnReplacesATimerThatHasFired(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		timer := func(name string, body json.RawMessage) jobs.TurnEffect {
			return jobs.TurnEffect{Timer: name, Body: body, Delay: entropy.Duration(time.Minute)}
		}
		id := l.tellNamed("a", "1", "2")
		first := oneTurn(1, timer("x", []byte("1")), timer("y", []byte("2")), timer("z", []byte("3")))
		loan := l.turns("a", first, "2:2")
		l.pass(2 * time.Minute)
		l.w.restartControl()
		l.wantCode(l.commit(loan, first), "")
		l.turns("a", oneTurn(2, timer("x", nil), timer("z", []byte("4"))), "4:y2")
		l.turns("a", oneTurn(4), "")
		l.pass(2 * time.Minute)
		l.next("a", "6:z4")
		l.turns("a", oneTurn(6), "")
		j := l.job(id)
		if needed, from := j.Actor.TurnEvents(); j.Actor.TurnBytes()+j.Mail().Bytes != 0 || len(needed) > 0 || from != 0 {
			t.Errorf("the actor still holds data: %+v", j.Actor.Turns)
		}
	})
}

func TestTurnChildrenAreReportedOnce(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		l.tellNamed("a", "1")
		spec := &entropy.JobSpec{Command: []string{"true"}}
		foreign := l.submit(entropy.JobSpec{Require: map[string]string{"no": "worker"}})
		l.failEvents(jobs.JobEffectsDelivered)
		first := oneTurn(1, jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "good", Spec: spec},
			jobs.TurnEffect{Start: "undone", Spec: spec}, jobs.TurnEffect{Cancel: "undone"}, jobs.TurnEffect{Cancel: foreign})
		loan := l.turns("a", first, "")
		l.w.restartControl()
		l.want(foreign, entropy.Pending)
		l.failEvents(jobs.JobMessageReceived)
		l.w.complete(l.w.run(), jobs.OutcomeSucceeded)
		for range 2 {
			l.w.restartControl()
			l.wantCode(l.commit(loan, first), "")
			l.next("a", "2:bad-failed 3:undone-canceled 4:good-succeeded")
		}
	})
}

// A deploy edits no actor, yet an actor's children are limited by the definition that its kind has now.
func TestChildrenHaveTheRightsOfTheCurrentDefinition(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		id := l.asleepWith("a", "1")
		version := l.job(id).Version
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"new"}, Priority: -5}), "")
		if j := l.job(id); j.Version != version || j.Spec.Command[0] != "new" {
			t.Errorf("version %d became %d, with the command %q", version, j.Version, j.Spec.Command)
		}
		l.tellNamed("a", "2")
		l.handle("a", oneTurn(2, jobs.TurnEffect{Start: "child", Spec: &entropy.JobSpec{Command: []string{"true"}}}))
		if got := l.job("child").Spec.Priority; got != -5 {
			t.Errorf("the child has the priority %d", got)
		}
	})
}

func TestTurnSendsReturn(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		ctx := context.Background()
		l.tellNamed("a", "1")
		l.failEvents(jobs.JobEffectsDelivered)
		first := oneTurn(1, jobs.TurnEffect{To: jobs.ActorName{Kind: "late", Name: "x"}, Body: []byte("10")}, sendTo("b", "11"), sendTo("b", "12"), sendTo("b", "13"))
		l.turns("a", first, "2:returned-10")
		l.wantCode(l.sys.DefineKind(ctx, "late", entropy.JobSpec{Command: []string{"true"}}), "")
		l.w.restartControl()
		_, err := l.sys.NamedActor(ctx, "", jobs.ActorName{Kind: "late", Name: "x"})
		l.wantCode(err, entropy.CodeNotFound)

		l.handle("b", jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reject: "no"}}})
		b := l.next("b", "2:12 3:13")
		l.wantCode(l.sys.SkipMessage(ctx, b.JobID, 3), entropy.CodeConflict)
		l.wantCode(l.sys.SkipMessage(ctx, b.JobID, 2), "")
		l.wantCode(l.commit(b, oneTurn(2)), "") // it is ignored
		b = l.next("b", "3:13")
		l.failEvents(jobs.JobTurnsCommitted)
		l.cancel(b.JobID)
		l.w.restartControl()
		l.wantCode(l.commit(b, oneTurn(3)), "")
		l.next("a", "2:returned-10 3:returned-11 4:returned-12 5:returned-13")
	})
}

func TestTurnOutboxWaitsForAFullMailbox(t *testing.T) {
	inTurnLab(t, 4, func(l *turnLab) {
		a := l.tellNamed("a", "1")
		l.turns("a", oneTurn(1, append(slices.Repeat([]jobs.TurnEffect{sendTo("b", "0")}, 11_001), sendTo("a", "2"))...), "2:2")
		l.turns("a", oneTurn(2), "")
		_, err := l.askNamed("b", "1", "", 0)
		l.wantCode(err, entropy.CodeConflict)
		l.cancel(a)
		l.w.restartControl()
		alarmed := func() bool {
			l.pass(time.Minute)
			status, err := l.sys.Status(context.Background())
			return err == nil && strings.Contains(fmt.Sprint(status.Alarms), "mailboxes are full")
		}
		if !alarmed() {
			t.Error("no alarm")
		}
		if l.handle("b", oneTurn(1)); alarmed() || l.actor("b").Mail().Last != 11_001 || l.job(a).Actor.Unsettled() {
			t.Error("the last message was not delivered, or the alarm stays")
		}
	})
}

// restoredMemory is a journal that was restored from a backup.
type restoredMemory struct{ *memory }

func (restoredMemory) NumberJump() uint64 { return 1 }

// The restored actor is at the position of the runner's loan again, but that runner must not commit.
func TestTurnsAfterARestore(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		id := l.tellNamed("a", "1")
		loan, backup := l.next("a", "1:1"), l.journal.restart()
		l.tellNamed("a", "2")
		lost := l.tellNamed("b", "1")
		l.turns("a", oneTurn(1), "2:2")
		l.journal, l.configure = backup, func(c *actors.Config) {
			c.Journal, c.TakenOver = restoredMemory{l.journal}, map[entropy.AssignmentID]bool{l.runner.AssignmentID: true}
		}
		l.w.restartControl()
		l.tellNamed("a", "3")
		l.wantCode(l.commit(loan, oneTurn(1)), entropy.CodeSuperseded)
		_, err := l.sys.AwaitReply(context.Background(), id, 2, time.Second)
		l.wantCode(err, entropy.CodeNotFound)
		l.endRunner()
		l.next("a", "1:1 1001:3")
		l.turns("a", jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1}, {Number: 1001}}}, "")
		l.tellNamed("b", "2")
		_, err = l.sys.AwaitReply(context.Background(), lost, 1, 0)
		l.wantCode(err, entropy.CodeNotFound)
	})
}

// A commit that is refused fails its own actor, and the others in the call take effect.
func TestRefusedCommitFailsOnlyItsActor(t *testing.T) {
	var timers []jobs.TurnEffect
	for i := range 1001 {
		timers = append(timers, jobs.TurnEffect{Timer: fmt.Sprint(i), Body: []byte("1")})
	}
	bad := []jobs.TurnCommit{oneTurn(2), oneTurn(9), oneTurn(1, timers...), oneTurn(1, sendTo("b", strings.Repeat("1", jobs.MaxMailBody+1))),
		oneTurn(0), oneTurn(1, jobs.TurnEffect{}), oneTurn(1, jobs.TurnEffect{Start: "c"}), oneTurn(1, sendTo("", "1")), oneTurn(1, sendTo("b", "{")),
		{Turns: []jobs.TurnResult{{Number: 1, Finish: []byte("1")}, {Number: 2}}}}
	inTurnLab(t, 1, func(l *turnLab) {
		var call jobs.LoanRequest
		for i, c := range append(bad, oneTurn(1)) {
			l.tellNamed(fmt.Sprint(i), "1", "2")
			call.Commits = append(call.Commits, jobs.LoanCommit{Loan: l.next(fmt.Sprint(i), "1:1 2:2").ID, Commit: c})
		}
		_, err := l.exchange(l.runner, call)
		l.wantCode(err, "")
		for i := range bad {
			if j := l.actor(fmt.Sprint(i)); j.State != entropy.Retrying || j.Mail().Done != 0 || j.Actor.LastError == "" {
				t.Errorf("actor %d is %s; record %+v", i, j.State, j.Actor)
			}
		}
		l.next(fmt.Sprint(len(bad)), "2:2")
	})
}

func TestRunnerActsOnlyThroughTheTurnsOfItsKind(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		ctx, id := context.Background(), l.tellNamed("a", "1")
		loan := l.next("a", "1:1")
		self, token := l.runner.JobID, tokenOf(l.runner)
		_, receive := l.sys.Receive(token, jobs.MailQuery{JobID: self})
		_, send := l.sys.SendNamed(token, jobs.NamedMessage{To: ofKindK("b"), Body: []byte("1")})
		_, delay := l.sys.Send(ctx, id, jobs.Outgoing{Body: []byte("1"), Delay: 1})
		_, submit := l.spawn(token, entropy.JobSpec{})
		_, reserved := l.sys.Submit(ctx, []entropy.Submission{{ID: self, Spec: entropy.JobSpec{Command: []string{"true"}}}})
		for _, err := range []error{receive, send, delay, submit, reserved, l.sys.SaveState(token, self, jobs.ActorState{Value: []byte("1")}),
			l.commit(jobs.Loan{ID: "nonsense"}, oneTurn(1))} {
			l.wantCode(err, entropy.CodeInvalid)
		}
		_, err := l.sys.ExchangeLoans(ctx, self, jobs.LoanRequest{Want: 1})
		l.wantCode(err, entropy.CodeForbidden)

		l.wantCode(l.sys.DefineKind(ctx, "other", entropy.JobSpec{Command: []string{"true"}}), "")
		_, err = l.sys.SendNamed(ctx, jobs.NamedMessage{To: jobs.ActorName{Kind: "other", Name: "a"}, Body: []byte("1")})
		l.wantCode(err, "")
		version, stranger := l.job(id).Version, l.w.run()
		for _, c := range []jobs.TurnCommit{oneTurn(1), {Error: "failed"}, oneTurn(0)} {
			_, err = l.exchange(stranger, jobs.LoanRequest{Want: 1, Commits: []jobs.LoanCommit{{Loan: loan.ID, Commit: c}}})
			if l.wantCode(err, ""); l.job(id).Version != version {
				t.Errorf("the runner of another kind has committed %+v", c)
			}
		}
		l.endRunner()
		_, err = l.sys.Retry(ctx, self, entropy.Operation{})
		l.wantCode(err, entropy.CodeInvalid)
	})
}
