package planner

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// elapse lets time pass without a claim, and then runs the periodic work.
func (l *lab) elapse(d time.Duration) {
	l.now = l.now.Add(d)
	l.p.Reserve(l.now)
}

func (l *lab) commitTurn(id entropy.JobID) {
	l.change(id, func(j *entropy.Job) { j.Mailbox = &jobs.Mailbox{Done: j.Mail().Done + 1} })
}

func TestStalledWakeLeavesItsSlotToOtherKinds(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "hung", 3, time.Hour)
	l.wantClaim("w", 9, "hung0")
	l.addActors("other", "well", 2, time.Hour)
	l.elapse(4 * time.Second)
	l.wantClaim("w", 9, "")
	l.p.Settled()
	if l.elapse(time.Second); !l.p.Worthwhile("w") {
		t.Error("the waiting worker is not offered the slot")
	}
	l.wantClaim("w", 9, "well0")
	for range 5 { // an actor that commits never stalls
		l.elapse(4 * time.Second)
		l.commitTurn("well0")
		l.wantClaim("w", 9, "")
	}
	l.stop("well0")
	l.wantClaim("w", 9, "well1")
	l.stop("well1")
	l.wantClaim("w", 9, "")
	l.wantAdvice("hung1", "")
	l.stop("hung0")
	l.wantClaim("w", 9, "hung1")
}

func TestKindHasNoMoreWakesThanActorSlots(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "hung", 3, time.Hour)
	l.wantClaim("w", 9, "hung0")
	l.elapse(5 * time.Second)
	l.setActorSlots("w", 2)
	l.wantClaim("w", 9, "hung1")
	l.elapse(5 * time.Second)
	l.addActors("other", "well", 3, time.Hour)
	l.wantClaim("w", 9, "well0 well1")
}

func TestStalledWakeThatCommitsCountsAgain(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "slow", 1, time.Hour)
	l.wantClaim("w", 9, "slow0")
	l.elapse(5 * time.Second)
	l.addActors("other", "well", 2, time.Hour)
	l.wantClaim("w", 9, "well0")
	l.commitTurn("slow0")
	l.setActorSlots("w", 1)
	l.elapse(time.Second)
	l.stop("a")
	if free := l.p.workers["w"].slots; free != 1 {
		t.Errorf("%d ordinary slots are free, want 1", free)
	}
	l.wantClaim("w", 9, "well1")
	l.stop("well0")
	l.addActors("other", "late", 1, time.Hour)
	l.wantClaim("w", 9, "")
}

func TestLimitsCountAStalledWake(t *testing.T) {
	l := fullLab(t, entropy.Policy{Tenants: map[string]service.TenantPolicy{"other": {MaxRunning: 1}}})
	l.addActors("other", "hung", 1, time.Hour)
	l.wantClaim("w", 9, "hung0")
	l.elapse(5 * time.Second)
	l.addActors("other", "well", 1, time.Hour)
	l.wantClaim("w", 9, "")
}

func TestStalledWakeHoldsNoOrdinarySlotAfterARestart(t *testing.T) {
	for _, order := range [][]entropy.JobID{{"a", "b", "hung0", "well0"}, {"well0", "hung0", "b", "a"}} {
		l := fullLab(t, entropy.Policy{})
		l.addActors("other", "hung", 1, time.Hour)
		l.wantClaim("w", 9, "hung0")
		l.elapse(5 * time.Second)
		l.addActors("other", "well", 1, time.Hour)
		l.wantClaim("w", 9, "well0")
		w := l.p.workers["w"].worker
		l.p = New(&entropy.Policy{}, l.now)
		l.p.SetWorker(w)
		for _, id := range order {
			l.p.Sync(l.jobs[id], l.now)
		}
		l.elapse(time.Second)
		if n := l.p.workers["w"]; n.slots != 0 || n.actorSlots != 0 || len(n.barred) != 1 {
			t.Errorf("order %v: %d+%d slots are free, and %d kinds are barred", order, n.slots, n.actorSlots, len(n.barred))
		}
	}
}
