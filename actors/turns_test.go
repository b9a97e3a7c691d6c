package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// inTurnLab runs f with a worker and the kind "k". The journal passes everything through its stored format.
func inTurnLab(t *testing.T, slots int, f func(l *lab, w *node)) {
	t.Helper()
	inLabWith(t, func(l *lab) {
		l.journal, l.log = openMemory(memjournal.NewEncoded()), io.Discard
		l.configure = func(c *actors.Config) { c.LeaseTTL = time.Hour }
	}, func(l *lab) {
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"true"}}), "")
		f(l, l.actorWorker(slots))
	})
}

// restartControl crashes the control plane, and registers the worker with the next one.
func (n *node) restartControl() {
	n.l.crash()
	var err error
	n.held, err = n.l.journal.Leases(n.ctx, entropy.WorkerID(n.reg.Hostname))
	n.l.wantCode(err, "")
	n.register()
}

func ofKindK(name string) jobs.ActorName { return jobs.ActorName{Kind: "k", Name: name} }

func (l *lab) askNamed(name, body, key string, wait time.Duration) (jobs.NamedReceipt, error) {
	return l.sys.SendNamed(context.Background(), jobs.NamedMessage{To: ofKindK(name), Body: []byte(body), Key: key, Wait: entropy.Duration(wait)})
}

func (l *lab) tellNamed(name string, bodies ...string) (id entropy.JobID) {
	l.t.Helper()
	for _, body := range bodies {
		r, err := l.askNamed(name, body, "", 0)
		l.wantCode(err, "")
		id = r.JobID
	}
	return id
}

// turns commits, and checks the next batch against its description.
func (l *lab) turns(h entropy.Held, c jobs.TurnCommit, want string) jobs.TurnBatch {
	l.t.Helper()
	batch, err := l.sys.CommitTurns(tokenOf(h), h.JobID, c)
	var got []string
	for _, m := range batch.Messages {
		text := m.Timer + string(m.Body)
		if m.Ended != nil {
			text = fmt.Sprint(m.Ended.ID, "-", m.Ended.State)
		} else if m.Returned != nil {
			text = "returned-" + string(m.Returned.Body)
		}
		got = append(got, fmt.Sprint(m.Number, ":", text))
	}
	if err != nil || strings.Join(got, " ") != want {
		l.t.Fatalf("the next batch is %q, want %q; error %v", got, want, err)
	}
	return batch
}

// tryTurns commits, but does not wait for messages.
func (l *lab) tryTurns(h entropy.Held, c jobs.TurnCommit) (jobs.TurnBatch, error) {
	ctx, cancel := context.WithTimeout(tokenOf(h), time.Millisecond)
	defer cancel()
	defer synctest.Wait()
	return l.sys.CommitTurns(ctx, h.JobID, c)
}

func oneTurn(number uint64, effects ...jobs.TurnEffect) jobs.TurnCommit {
	return jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: number, Effects: effects}}}
}

func sendTo(name, body string) jobs.TurnEffect {
	return jobs.TurnEffect{To: ofKindK(name), Body: []byte(body)}
}

// failEvents fails the appends that have an event of the given type.
func (l *lab) failEvents(typ string) {
	l.journal.set(func(c core.Change) error {
		if slices.ContainsFunc(c.Events, func(e entropy.Event) bool { return e.Type == typ }) {
			return entropy.Errorf(entropy.CodeDiskFull, "full")
		}
		return nil
	})
}

func TestTurnKeysOutliveTheActor(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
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
		h := w.run()
		l.turns(h, jobs.TurnCommit{}, "1:7")
		finish := jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reply: []byte("8"), Finish: []byte("9")}}}
		l.turns(h, finish, "")
		l.turns(h, finish, "")
		callers.Wait()
		w.complete(h, jobs.OutcomeSucceeded)
		w.restartControl()
		ask()
		_, err := l.askNamed("a", "6", "key", 0)
		l.wantCode(err, entropy.CodeConflict)
		reply, err := l.sys.AwaitReply(context.Background(), h.JobID, 1, 0)
		if j := l.want(h.JobID, entropy.Succeeded); string(j.Result) != "9" || string(reply.Body) != "8" || l.tellNamed("a", "1") == j.ID {
			t.Errorf("result %s, reply %s, error %v", j.Result, reply.Body, err)
		}
	})
}

func TestTurnAfterFinishKeepsItsState(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		id, h := l.tellNamed("a", "1", "2"), w.run()
		l.turns(h, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Finish: []byte("null")}}}, "2:2")
		l.turns(h, jobs.TurnCommit{Turns: oneTurn(2).Turns, State: []byte("5")}, "")
		w.complete(h, jobs.OutcomeSucceeded)
		l.want(id, entropy.Scheduled)
		w.restartControl()
		_, err := l.send(id, "3", "")
		l.wantCode(err, "")
		if b := l.turns(w.run(), jobs.TurnCommit{}, "3:3"); string(b.State) != "5" || b.Actor != ofKindK("a") {
			t.Errorf("batch %+v", b)
		}
	})
}

func TestTurnReplacesATimerThatHasFired(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		timer := func(name string, body json.RawMessage) jobs.TurnEffect {
			return jobs.TurnEffect{Timer: name, Body: body, Delay: entropy.Duration(time.Minute)}
		}
		id, h := l.tellNamed("a", "1", "2"), w.run()
		first := oneTurn(1, timer("x", []byte("1")), timer("y", []byte("2")), timer("z", []byte("3")))
		l.turns(h, first, "2:2")
		l.pass(2 * time.Minute)
		w.restartControl()
		l.turns(h, first, "2:2")
		l.turns(h, oneTurn(2, timer("x", nil), timer("z", []byte("4"))), "4:y2")
		l.turns(h, oneTurn(4), "")
		w.complete(h, jobs.OutcomeSucceeded)
		l.want(id, entropy.Scheduled)
		l.pass(time.Minute)
		h = w.run()
		l.turns(h, jobs.TurnCommit{}, "6:z4")
		l.turns(h, oneTurn(6), "")
		j := l.job(id)
		if needed, from := j.Actor.TurnEvents(); j.Actor.TurnBytes()+j.Mail().Bytes != 0 || len(needed) > 0 || from != 0 {
			t.Errorf("the actor still holds data: %+v", j.Actor.Turns)
		}
	})
}

func TestTurnChildrenAreReportedOnce(t *testing.T) {
	inTurnLab(t, 4, func(l *lab, w *node) {
		l.tellNamed("a", "1")
		h, spec := w.run(), &entropy.JobSpec{Command: []string{"true"}}
		foreign := l.submit(entropy.JobSpec{Require: map[string]string{"no": "worker"}})
		l.failEvents(jobs.JobEffectsDelivered)
		first := oneTurn(1, jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "good", Spec: spec},
			jobs.TurnEffect{Start: "undone", Spec: spec}, jobs.TurnEffect{Cancel: "undone"}, jobs.TurnEffect{Cancel: foreign})
		l.turns(h, first, "")
		w.restartControl()
		l.want(foreign, entropy.Pending)
		l.failEvents(jobs.JobMessageReceived)
		w.complete(w.run(), jobs.OutcomeSucceeded)
		for range 2 {
			w.restartControl()
			synctest.Wait()
			l.turns(h, first, "2:bad-failed 3:undone-canceled 4:good-succeeded")
		}
	})
}

func TestTurnSendsReturn(t *testing.T) {
	inTurnLab(t, 4, func(l *lab, w *node) {
		ctx := context.Background()
		l.tellNamed("a", "1")
		a := w.run()
		l.failEvents(jobs.JobEffectsDelivered)
		first := oneTurn(1, jobs.TurnEffect{To: jobs.ActorName{Kind: "late", Name: "x"}, Body: []byte("10")}, sendTo("b", "11"), sendTo("b", "12"), sendTo("b", "13"))
		l.turns(a, first, "2:returned-10")
		l.wantCode(l.sys.DefineKind(ctx, "late", entropy.JobSpec{Command: []string{"true"}}), "")
		w.restartControl()
		synctest.Wait()
		_, err := l.sys.NamedActor(ctx, "", jobs.ActorName{Kind: "late", Name: "x"})
		l.wantCode(err, entropy.CodeNotFound)

		b := w.run()
		l.turns(b, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reject: "no"}}}, "2:12 3:13")
		l.wantCode(l.sys.SkipMessage(ctx, b.JobID, 3), entropy.CodeConflict)
		l.wantCode(l.sys.SkipMessage(ctx, b.JobID, 2), "")
		_, err = l.tryTurns(b, oneTurn(2))
		l.wantCode(err, entropy.CodeSuperseded)
		w.complete(b, jobs.OutcomeFailed)
		l.failEvents(jobs.JobTurnsCommitted)
		_, err = l.sys.Cancel(ctx, b.JobID, entropy.Operation{})
		l.wantCode(err, "")
		w.restartControl()
		synctest.Wait()
		l.turns(a, first, "2:returned-10 3:returned-11 4:returned-12 5:returned-13")
	})
}

func TestTurnOutboxWaitsForAFullMailbox(t *testing.T) {
	inTurnLab(t, 4, func(l *lab, w *node) {
		l.tellNamed("a", "1")
		a := w.run()
		l.turns(a, oneTurn(1, append(slices.Repeat([]jobs.TurnEffect{sendTo("b", "0")}, 11_001), sendTo("a", "2"))...), "2:2")
		l.turns(a, oneTurn(2), "")
		_, err := l.askNamed("b", "1", "", 0)
		l.wantCode(err, entropy.CodeConflict)
		w.complete(a, jobs.OutcomeSucceeded)
		_, err = l.sys.Cancel(context.Background(), a.JobID, entropy.Operation{})
		l.wantCode(err, "")
		w.restartControl()
		alarmed := func() bool {
			l.pass(time.Minute)
			status, err := l.sys.Status(context.Background())
			return err == nil && strings.Contains(fmt.Sprint(status.Alarms), "mailboxes are full")
		}
		if !alarmed() {
			t.Error("no alarm")
		}
		b := w.run()
		_, err = l.sys.Receive(context.Background(), jobs.MailQuery{JobID: b.JobID})
		l.wantCode(err, "")
		_, err = l.tryTurns(b, oneTurn(1))
		if alarmed() || l.job(b.JobID).Mail().Last != 11_001 || l.job(a.JobID).Actor.Unsettled(true) {
			t.Errorf("the last message was not delivered, or the alarm stays; error %v", err)
		}
	})
}

func TestTurnsRunSinglyAfterAFailure(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		id, h := l.tellNamed("a", "1", "2", "3"), w.run()
		w.complete(h, jobs.OutcomeSucceeded) // without a turn, so it has failed
		l.want(id, entropy.Retrying)
		l.pass(time.Minute)
		_, err := l.tryTurns(h, oneTurn(1))
		l.wantCode(err, entropy.CodeSuperseded)
		h = w.run()
		l.turns(h, jobs.TurnCommit{}, "1:1")
		l.turns(h, oneTurn(1), "2:2")
		l.turns(h, jobs.TurnCommit{Turns: oneTurn(2).Turns, Error: "broken"}, "")
		if j := l.job(id); j.Actor.LastError != "broken" || j.Mail().Done != 2 || j.Failures != 0 {
			t.Errorf("record %+v, %d failures", j.Actor, j.Failures)
		}
	})
}

func TestTurnsShareASlot(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		l.tellNamed("busy", "1", "2", "3")
		h := w.run()
		l.tellNamed("idle", "4")
		l.turns(h, oneTurn(1), "2:2 3:3")
		l.pass(3 * time.Second)
		w.restartControl()
		l.turns(h, oneTurn(2), "")
		w.complete(h, jobs.OutcomeSucceeded)
		h = w.run()
		l.turns(h, jobs.TurnCommit{}, "1:4")
		began := time.Now()
		if l.turns(h, oneTurn(1), ""); time.Since(began) > 0 {
			t.Errorf("an idle actor kept its slot for %s", time.Since(began))
		}
	})
}

func TestTurnsEndBeforeANewDefinitionOrTimeout(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		l.tellNamed("a", "1", "2", "3")
		h := w.run()
		l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{"new"}, RunTimeout: entropy.Duration(time.Minute)}), "")
		l.turns(h, oneTurn(1), "")
		w.complete(h, jobs.OutcomeSucceeded)
		h = w.run()
		l.turns(h, jobs.TurnCommit{}, "2:2 3:3")
		l.pass(31 * time.Second)
		l.turns(h, oneTurn(2), "")
	})
}

func reusing(id string) entropy.JobSpec {
	return entropy.JobSpec{Command: []string{"true"}, Pool: &jobs.Pool{ID: id}}
}

func TestReuseIsRefusedWhereItCannotWork(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, _ *node) {
		gpu := entropy.Resources{jobs.ResourceGPU: entropy.Unit}
		for _, c := range []struct {
			want   string
			change func(*entropy.JobSpec)
		}{
			{"with GPUs", func(s *entropy.JobSpec) { s.Resources = gpu }},
			{"with GPUs", func(s *entropy.JobSpec) {
				s.AnyOf = []entropy.Need{{Require: map[string]string{"a": "b"}}, {Resources: gpu}}
			}},
			{"with an image", func(s *entropy.JobSpec) { s.Image = "python" }},
			{"with a handler", func(s *entropy.JobSpec) { s.Command, s.Handler = nil, "h" }},
			{"with artifacts", func(s *entropy.JobSpec) { s.Artifacts = []string{"out"} }},
		} {
			spec := reusing("p")
			c.change(&spec)
			if err := l.sys.DefineKind(context.Background(), "k", spec); entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), c.want) {
				t.Errorf("a kind %s: %v", c.want, err)
			}
		}
		unnamed := reusing("p")
		unnamed.Actor, unnamed.Persistent = true, true
		results, err := l.sys.Submit(context.Background(), []entropy.Submission{{Spec: unnamed}})
		if err == nil {
			err = results[0].Err()
		}
		if err == nil || !strings.Contains(err.Error(), "only a kind of named actors") {
			t.Errorf("an actor job with a pool: %v", err)
		}
	})
}

func TestAReusedActorSleepsBeforeItsTimeout(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		l.wantCode(l.sys.DefineKind(context.Background(), "k", reusing("p")), "")
		id := l.tellNamed("a", "1", "2", "3")
		synctest.Wait()
		if j := l.want(id, entropy.Pending); j.Grantable() || j.Spec.RunTimeout.D() != time.Minute {
			t.Errorf("grantable: %t, run timeout %s", j.Grantable(), j.Spec.RunTimeout)
		}
		h := w.run()
		l.pass(5 * time.Minute) // slow imports
		l.turns(h, jobs.TurnCommit{}, "1:1 2:2 3:3")
		l.turns(h, oneTurn(1), "")
	})
}

func TestAKindThatMostlyStartsIsReportedOnce(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		var number uint64
		check := func(wakes int, start time.Duration, want int) {
			t.Helper()
			for range wakes {
				l.tellNamed("a", "0")
				h := w.run()
				l.pass(start)
				number++
				l.turns(h, jobs.TurnCommit{}, fmt.Sprint(number, ":0"))
				l.pass(2 * time.Second)
				l.turns(h, oneTurn(number), "") // the five idle seconds do not count
				w.complete(h, jobs.OutcomeSucceeded)
			}
			if got := l.sys.SlowStarts(); len(got) != want {
				t.Fatalf("after %d wakes: %+v", number, got)
			}
		}
		check(32, time.Second, 0)
		check(31, 3*time.Second, 0)
		check(1, 3*time.Second, 1)
		first := *l.sys.SlowStarts()[0].At
		if check(32, 3*time.Second, 1); !l.sys.SlowStarts()[0].At.Equal(first) {
			t.Error("it was reported again, which would undo a dismissal")
		}
		l.wantCode(l.sys.DefineKind(context.Background(), "k", reusing("p")), "")
		check(0, 0, 0)
	})
}

// restoredMemory is a journal that was restored from a backup.
type restoredMemory struct{ *memory }

func (restoredMemory) NumberJump() uint64 { return 1 }

func TestTurnsAfterARestore(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		id, h, backup := l.tellNamed("a", "1"), w.run(), l.journal.restart()
		l.tellNamed("a", "2")
		lost := l.tellNamed("b", "1")
		l.turns(h, oneTurn(1), "2:2")
		l.journal, l.configure = backup, func(c *actors.Config) {
			c.Journal, c.TakenOver = restoredMemory{l.journal}, map[entropy.AssignmentID]bool{h.AssignmentID: true}
		}
		w.restartControl()
		l.tellNamed("a", "3")
		_, err := l.tryTurns(h, oneTurn(2))
		l.wantCode(err, entropy.CodeSuperseded)
		_, err = l.sys.AwaitReply(context.Background(), id, 2, time.Second)
		l.wantCode(err, entropy.CodeNotFound)
		w.complete(h, jobs.OutcomeFailed)
		h = w.run()
		l.turns(h, jobs.TurnCommit{}, "1:1 1001:3")
		l.turns(h, jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1}, {Number: 1001}}}, "")
		l.tellNamed("b", "2")
		_, err = l.sys.AwaitReply(context.Background(), lost, 1, 0)
		l.wantCode(err, entropy.CodeNotFound)
	})
}

func TestTurnsRefuseBadCalls(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		id, h := l.tellNamed("a", "1", "2"), w.run()
		version, token := l.job(id).Version, tokenOf(h)
		var timers []jobs.TurnEffect
		for i := range 1001 {
			timers = append(timers, jobs.TurnEffect{Timer: fmt.Sprint(i), Body: []byte("1")})
		}
		for code, commits := range map[entropy.Code][]jobs.TurnCommit{
			entropy.CodeConflict: {oneTurn(2), oneTurn(9)},
			entropy.CodeTooLarge: {oneTurn(1, timers...), oneTurn(1, sendTo("b", strings.Repeat("1", jobs.MaxMailBody+1)))},
			entropy.CodeInvalid: {oneTurn(0), {State: []byte("1")}, oneTurn(1, jobs.TurnEffect{}), oneTurn(1, jobs.TurnEffect{Start: "c"}),
				oneTurn(1, sendTo("", "1")), oneTurn(1, sendTo("b", "{")), {Turns: []jobs.TurnResult{{Number: 1, Finish: []byte("1")}, {Number: 2}}}},
		} {
			for _, c := range commits {
				_, err := l.tryTurns(h, c)
				l.wantCode(err, code)
			}
		}
		_, receive := l.sys.Receive(token, jobs.MailQuery{JobID: id})
		_, send := l.sys.SendNamed(token, jobs.NamedMessage{To: ofKindK("b"), Body: []byte("1")})
		_, delay := l.sys.Send(context.Background(), id, jobs.Outgoing{Body: []byte("1"), Delay: 1})
		_, submit := l.spawn(token, entropy.JobSpec{})
		for _, err := range []error{receive, send, delay, submit, l.sys.SaveState(token, id, jobs.ActorState{Value: []byte("1")}),
			l.sys.Reply(token, id, 1, jobs.MailReply{Body: []byte("1")}), l.sys.DoneWithMail(token, id, jobs.MailDone{Through: 1})} {
			l.wantCode(err, entropy.CodeInvalid)
		}
		_, err := l.sys.CommitTurns(context.Background(), id, oneTurn(1))
		if l.wantCode(err, entropy.CodeForbidden); l.job(id).Version != version {
			t.Error("a refused call changed the job")
		}
	})
}
