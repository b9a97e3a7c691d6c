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

// A send to a new actor waits for the tenant's quota, and its finished sender succeeds only after the delivery.
func TestTurnSendWaitsForQuota(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		l.submit(entropy.JobSpec{})
		h := l.w.run()
		_, err := l.sys.AppendLog(l.w.ctx, jobs.LogUpload{JobID: h.JobID, AssignmentID: h.AssignmentID, Stream: "stdout"}, []byte("output"))
		l.wantCode(err, "")
		l.w.complete(h, jobs.OutcomeSucceeded)
		id := l.tellNamed("a", "1")
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxStorage: entropy.Bytes(1)})
		l.turns("a", lastTurn(1, sendTo("b", "2")), "")
		l.pass(time.Minute)
		status, err := l.sys.Status(context.Background())
		if l.want(id, entropy.Scheduled); !strings.Contains(fmt.Sprint(status.Alarms), "wait for delivery") {
			t.Errorf("alarms: %s; error %v", status.Alarms, err)
		}
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 10})
		l.pass(time.Minute)
		l.next("b", "1:2")
		l.want(id, entropy.Succeeded)
	})
}

func TestTurnThatFinishesLearnsOfARefusedChild(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		l.tellNamed("a", "1")
		spec := &entropy.JobSpec{Command: []string{"true"}}
		l.failEvents(jobs.JobEffectsDelivered)
		l.turns("a", lastTurn(1, jobs.TurnEffect{Start: "bad", Spec: new(entropy.JobSpec)}, jobs.TurnEffect{Start: "good", Spec: spec}), "")
		l.w.complete(l.w.run(), jobs.OutcomeSucceeded)
		l.w.restartControl()
		l.next("a", "2:bad-failed")
	})
}

func TestTurnLimitsClearByThemselves(t *testing.T) {
	var timers []jobs.TurnEffect
	for i := range 1001 {
		timers = append(timers, jobs.TurnEffect{Timer: fmt.Sprint(i), Body: []byte("1"), Delay: entropy.Duration(time.Second)})
	}
	for _, effects := range [][]jobs.TurnEffect{timers, slices.Repeat([]jobs.TurnEffect{{Cancel: "child"}}, 10_001)} {
		inTurnLab(t, 1, func(l *turnLab) {
			l.tellNamed("a", "1", "2", "3")
			l.failEvents(jobs.JobEffectsDelivered)
			l.turns("a", oneTurn(1, effects[1:]...), "2:2 3:3")
			l.turns("a", oneTurn(2, effects[0]), "")
			l.journal.set(func(c core.Change) error { // one round of deliveries is enough
				if j, ok := c.State.(*entropy.Job); ok && len(j.ActorRecord().TurnRecord().Outbox) > 0 && len(j.Actor.Turns.Outbox) < 9900 {
					return entropy.Errorf(entropy.CodeDiskFull, "full")
				}
				return nil
			})
			l.pass(5 * time.Second)
			l.turns("a", oneTurn(2, effects[0]), "3:3")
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
		inTurnLab(t, 1, func(l *turnLab) {
			id := l.tellNamed("a", "1")
			l.borrow()
			l.failEvents(entropy.JobSubmitted)
			first := oneTurn(1, sendTo("b", "2"), jobs.TurnEffect{Start: "c", Spec: &entropy.JobSpec{Command: []string{"true"}}}, jobs.TurnEffect{Cancel: "c"})
			if l.turns("a", first, ""); canceled {
				l.cancel(id)
			}
			l.configure = func(c *actors.Config) { c.Journal = repairedMemory{l.journal} }
			l.w.restartControl()
			if l.pass(time.Second); len(l.job(id).Actor.Turns.Outbox)+len(l.job(id).Actor.Turns.Children) > 0 {
				t.Errorf("record %+v", l.job(id).Actor.Turns)
			}
			if !canceled {
				l.next("a", "2:returned-null 3:c-failed")
			}
		})
	}
}
