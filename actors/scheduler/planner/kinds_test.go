package planner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func ofKind(tenant, kind string) entropy.JobSpec {
	return entropy.JobSpec{Tenant: tenant, Actor: true, Named: &jobs.ActorName{Kind: kind, Name: "n"}, RunTimeout: entropy.Duration(time.Minute)}
}

// addActors queues n actors of a kind, named KIND0 and so on, whose wakes last for the given time.
func (l *lab) addActors(tenant, kind string, n int, wake time.Duration) {
	for i := range n {
		l.submit(fmt.Sprint(kind, i), wake, ofKind(tenant, kind))
	}
}

// requeue ends an actor's attempt and queues it again. It has slept if reason is "", and otherwise failed.
func (l *lab) requeue(id entropy.JobID, reason entropy.Reason) {
	l.change(id, func(j *entropy.Job) {
		t := entropy.Attempt{StartedAt: new(j.Lease.GrantedAt), EndedAt: new(l.now), End: jobs.EndFailed, Reason: reason, Counted: jobs.CountFailure,
			Edits: len(j.Edits)}
		if j.State, j.Lease, j.Message = entropy.Pending, nil, string(reason); reason == "" {
			t.End, t.Counted, j.EligibleAt = jobs.EndSnoozed, "", new(l.now)
		}
		j.Attempts = append(j.Attempts, t)
	})
}

// wakeNext runs the next actor on worker w for one wake, and returns its ID. The actor is then queued again.
func (l *lab) wakeNext(reason entropy.Reason) string {
	l.tb.Helper()
	got := l.claim("w", 1)
	if len(got) == 0 {
		l.tb.Fatal("no actor starts")
	}
	id := entropy.JobID(got[0])
	l.now = l.now.Add(l.length[id])
	l.requeue(id, reason)
	return got[0]
}

// shares runs actors for a while. It returns each kind's total time, and the longest time that any kind went without a wake.
func (l *lab) shares(d time.Duration) (total map[string]time.Duration, gap time.Duration) {
	total, last := map[string]time.Duration{}, map[string]time.Time{}
	for start := l.now; l.now.Sub(start) < d; {
		began, id := l.now, entropy.JobID(l.wakeNext(""))
		kind := l.jobs[id].Spec.Named.Kind
		if _, ran := last[kind]; !ran {
			last[kind] = start
		}
		gap = max(gap, began.Sub(last[kind]))
		total[kind], last[kind] = total[kind]+l.length[id], l.now
	}
	return total, gap
}

// The default tenant has used hours of ordinary slots, and its kinds were idle while the slow kind ran.
func TestKindsShareActorSlotsByTime(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "slow", 100, 2*time.Second)
	l.shares(time.Hour)
	l.addActors(jobs.DefaultTenant, "quick", 1, 100*time.Millisecond)
	l.addActors("other", "sibling", 4, 250*time.Millisecond)
	l.wantHurdle("slow0", "kinds that have had the actor slots for less time go first", "")
	total, gap := l.shares(5 * time.Minute)
	for _, kind := range []string{"slow", "quick", "sibling"} {
		if (total[kind] - 100*time.Second).Abs() > 3*time.Second {
			t.Errorf("the kinds' times are %v, want 100 s each", total)
		}
	}
	if gap > 7*time.Second { // the slow kind waits while each of the others catches up with its wake
		t.Errorf("a kind waited for %s", gap)
	}
}

func TestIdleKindIsNextForAnActorSlot(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "busy", 100, 2*time.Second)
	for i := range 20 {
		l.shares(10 * time.Second)
		id := l.submit(fmt.Sprint("ask", i), time.Second, actorWith(func(s *entropy.JobSpec) { s.Priority = -9 })).ID
		l.wantClaim("w", 1, string(id))
		l.now = l.now.Add(time.Second)
		l.stop(id)
	}
}

func TestLongWakeCostsItsKindAMinute(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "hung", 1, 5*time.Hour)
	l.wakeNext("")
	l.length["hung0"] = time.Second
	l.addActors("other", "busy", 1, time.Second)
	if total, _ := l.shares(2 * time.Minute); (total["hung"] - 30*time.Second).Abs() > 2*time.Second {
		t.Errorf("the kinds' times are %v, want 30 s for the one that hung", total)
	}
}

func TestActorInAnOrdinarySlotLeavesTheActorSlotToAnotherKind(t *testing.T) {
	for _, canceled := range []bool{false, true} {
		l := fullLab(t, entropy.Policy{})
		l.stop("a")
		l.addActors("other", "busy", 3, time.Second)
		l.wantClaim("w", 9, "busy0 busy1")
		l.now = l.now.Add(time.Second)
		l.submit("x", time.Hour, namedActor)
		if l.stop("busy0"); !canceled {
			l.wantClaim("w", 9, "x")
			continue
		}
		l.submit("job", time.Hour, entropy.JobSpec{})
		for _, id := range []entropy.JobID{"x", "busy2"} {
			l.change(id, func(j *entropy.Job) { j.State = entropy.Canceled })
		}
		l.p.Reserve(l.now)
		l.wantClaim("w", 9, "job")
	}
}

func TestFailingActorsGoBehindTheirSiblings(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.addActors("other", "k", 3, 2*time.Second)
	l.submit("urgent", time.Second, ofKind("other", "k"))
	l.change("urgent", func(j *entropy.Job) { j.Spec.Priority = 5 })
	l.wantClaim("w", 1, "urgent")
	l.stop("urgent")
	var order []string
	for range 4 {
		order = append(order, l.wakeNext(entropy.ReasonExit))
	}
	if got := strings.Join(order, " "); got != "k0 k1 k2 k0" {
		t.Errorf("the order is %s", got)
	}
}
