package actors_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func lastTurn(number uint64, effects ...jobs.TurnEffect) jobs.TurnCommit {
	return jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: number, Effects: effects, Finish: []byte("9")}}}
}

func TestTurnBatchMarksAsks(t *testing.T) {
	inTurnLab(t, 1, func(l *lab, w *node) {
		l.tellNamed("a", "1")
		_, err := l.askNamed("a", "2", "", time.Millisecond)
		l.wantCode(err, "")
		w.restartControl()
		if b := l.turns(w.run(), jobs.TurnCommit{}, "1:1 2:2"); b.Messages[0].Asked || !b.Messages[1].Asked || b.Tenant != jobs.DefaultTenant {
			t.Errorf("batch %+v", b)
		}
	})
}

// A send to a new actor waits for the tenant's quota, and its finished sender succeeds only after the delivery.
func TestTurnSendWaitsForQuota(t *testing.T) {
	for _, limit := range []service.TenantPolicy{{MaxQueued: 1}, {MaxStorage: entropy.Bytes(1)}} {
		inTurnLab(t, 1, func(l *lab, w *node) {
			l.submit(entropy.JobSpec{})
			h := w.run()
			_, err := l.sys.AppendLog(w.ctx, jobs.LogUpload{JobID: h.JobID, AssignmentID: h.AssignmentID, Stream: "stdout"}, []byte("output"))
			l.wantCode(err, "")
			w.complete(h, jobs.OutcomeSucceeded)
			id, h := l.tellNamed("a", "1"), w.run()
			l.submit(entropy.JobSpec{Require: map[string]string{"no": "worker"}})
			l.limit(jobs.DefaultTenant, limit)
			l.turns(h, lastTurn(1, sendTo("b", "2")), "")
			w.complete(h, jobs.OutcomeSucceeded)
			l.pass(time.Minute)
			status, err := l.sys.Status(context.Background())
			if l.want(id, entropy.Scheduled); !strings.Contains(fmt.Sprint(status.Alarms), "wait for delivery") {
				t.Errorf("alarms: %s; error %v", status.Alarms, err)
			}
			l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 10})
			l.pass(time.Minute)
			for range 2 {
				if h = w.run(); h.JobID == id {
					l.turns(h, jobs.TurnCommit{}, "")
				} else {
					l.turns(h, jobs.TurnCommit{}, "1:2")
					l.turns(h, oneTurn(1), "")
				}
				w.complete(h, jobs.OutcomeSucceeded)
			}
			l.want(id, entropy.Succeeded)
		})
	}
}

func TestTurnThatFinishesLearnsOfARefusedChild(t *testing.T) {
	inTurnLab(t, 2, func(l *lab, w *node) {
		l.tellNamed("a", "1")
		h, spec := w.run(), &entropy.JobSpec{Command: []string{"true"}}
		last := lastTurn(1, jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "good", Spec: spec})
		l.failEvents(jobs.JobEffectsDelivered)
		l.turns(h, last, "")
		w.complete(w.run(), jobs.OutcomeSucceeded)
		w.restartControl()
		l.turns(h, last, "2:bad-failed")
	})
}

func TestTurnLimitsClearByThemselves(t *testing.T) {
	var timers []jobs.TurnEffect
	for i := range 1001 {
		timers = append(timers, jobs.TurnEffect{Timer: fmt.Sprint(i), Body: []byte("1"), Delay: entropy.Duration(time.Second)})
	}
	for _, effects := range [][]jobs.TurnEffect{timers, slices.Repeat([]jobs.TurnEffect{{Cancel: "child"}}, 10_001)} {
		inTurnLab(t, 1, func(l *lab, w *node) {
			l.tellNamed("a", "1", "2", "3")
			h := w.run()
			l.failEvents(jobs.JobEffectsDelivered)
			l.turns(h, oneTurn(1, effects[1:]...), "2:2 3:3")
			_, err := l.tryTurns(h, oneTurn(2, effects[0]))
			l.wantCode(err, entropy.CodeTooLarge)
			w.complete(h, jobs.OutcomeFailed)
			l.journal.set(func(c core.Change) error { // one round of deliveries is enough
				if j, ok := c.State.(*entropy.Job); ok && len(j.Actor.Turns.Outbox) > 0 && len(j.Actor.Turns.Outbox) < 9900 {
					return entropy.Errorf(entropy.CodeDiskFull, "full")
				}
				return nil
			})
			l.pass(5 * time.Second)
			l.turns(w.run(), oneTurn(2, effects[0]), "3:3")
		})
	}
}

// repairedMemory is a journal that has lost its commits of turns.
type repairedMemory struct{ *memory }

func (m repairedMemory) JobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	events, err := m.memory.JobEvents(ctx, id, first, last)
	return slices.DeleteFunc(events, func(e entropy.Event) bool { return e.Type == jobs.JobTurnsCommitted }), err
}

func TestTurnOutboxOutlivesALostCommit(t *testing.T) {
	for _, canceled := range []bool{false, true} {
		inTurnLab(t, 1, func(l *lab, w *node) {
			id, h := l.tellNamed("a", "1"), w.run()
			l.failEvents(entropy.JobSubmitted)
			first := oneTurn(1, sendTo("b", "2"), jobs.TurnEffect{Start: "c", Spec: &entropy.JobSpec{Command: []string{"true"}}}, jobs.TurnEffect{Cancel: "c"})
			l.turns(h, first, "")
			if w.complete(h, jobs.OutcomeSucceeded); canceled {
				l.cancel(id)
			}
			l.configure = func(c *actors.Config) { c.Journal = repairedMemory{l.journal} }
			w.restartControl()
			if l.pass(time.Second); l.job(id).Actor.Unsettled(canceled) {
				t.Errorf("record %+v", l.job(id).Actor.Turns)
			}
			if !canceled {
				l.turns(w.run(), jobs.TurnCommit{}, "2:returned-null 3:c-failed")
			}
		})
	}
}
