package planner

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// aheadLab returns a lab with one single-slot worker, w1. Job "a" is running on it, w1 has prefetched jobs "b" and "c",
// and job "d" is only queued.
func aheadLab(t *testing.T, policy entropy.Policy) (l *lab, b, c Earmark) {
	l = newLab(t, policy)
	l.worker("w1", 1, entropy.Resources{"cpu": 2 * entropy.Unit})
	for _, id := range []string{"a", "b", "c", "d"} {
		l.submit(id, time.Second, entropy.JobSpec{})
	}
	l.claim("w1", 1)
	marks := l.earmark("w1", 2)
	if len(marks) != 2 || marks[0].ID != "b" || marks[1].ID != "c" || l.p.Len() != 3 {
		t.Fatalf("earmarked %+v, and %d jobs are queued", marks, l.p.Len())
	}
	return l, marks[0], marks[1]
}

func (l *lab) earmark(w entropy.WorkerID, n int) []Earmark {
	return l.p.Earmark(w, n, func() entropy.AssignmentID { l.seq++; return entropy.AssignmentID(fmt.Sprint("e", l.seq)) }, l.now)
}

// succeed reports that a running job on w1 has exited, and asks to start the prefetched job m in its slot. It returns
// whether the planner agreed.
func (l *lab) succeed(ended entropy.JobID, m Earmark) bool {
	l.p.Vacate("w1", []entropy.Held{{JobID: ended, AssignmentID: l.jobs[ended].Lease.AssignmentID}})
	_, ok := l.p.Confirm("w1", entropy.Held{JobID: m.ID, AssignmentID: m.Assignment}, l.now)
	if ok {
		l.change(m.ID, func(j *entropy.Job) {
			j.State, j.Lease = entropy.Running, &jobs.Lease{AssignmentID: m.Assignment, WorkerID: "w1", Acked: true, GrantedAt: l.now}
		})
	}
	return ok
}

func TestEarmarkedJobTakesTheRoomOfAnEndedOne(t *testing.T) {
	l, b, c := aheadLab(t, entropy.Policy{})
	if !l.succeed("a", b) {
		t.Fatal("b did not get the room of a")
	}
	l.change("a", func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
	if got := l.claim("w1", 1); got != nil {
		t.Errorf("the completion of a freed its slot again, for %v", got)
	}
	if _, ok := l.p.Confirm("w1", entropy.Held{JobID: c.ID, AssignmentID: c.Assignment}, l.now); ok {
		t.Error("c started while b has the only slot")
	}
}

func TestEarmarkGivesWay(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(*lab)
		next   []string // what w1 gets instead
	}{
		"urgent job":   {func(l *lab) { l.submit("u", 0, entropy.JobSpec{Priority: 10}) }, []string{"u"}},
		"other tenant": {func(l *lab) { l.submit("o", 0, entropy.JobSpec{Tenant: "other"}); l.now = l.now.Add(time.Second) }, []string{"o"}},
		"prioritized":  {func(l *lab) { l.change("d", func(j *entropy.Job) { j.PriorityNow = new(10) }) }, []string{"d"}},
		"urgent job, earmarked too": {func(l *lab) {
			l.submit("u", 0, entropy.JobSpec{Priority: 10})
			l.earmark("w1", 1)
		}, []string{"u"}},
		"older job that needs more": {func(l *lab) {
			l.now = l.now.Add(-time.Second)
			l.submit("big", 0, entropy.JobSpec{Resources: entropy.Resources{"cpu": 2 * entropy.Unit}})
			l.now = l.now.Add(time.Second)
		}, []string{"big"}},
		"held":     {func(l *lab) { l.change("b", func(j *entropy.Job) { j.Held = true }) }, []string{"c"}},
		"canceled": {func(l *lab) { l.change("b", func(j *entropy.Job) { j.State = entropy.Canceled }) }, []string{"c"}},
		"expired":  {func(l *lab) { l.now = l.now.Add(EarmarkTTL) }, []string{"b"}},
		"unsuited": {func(l *lab) { l.p.Unsuited("w1", l.now) }, []string{"b"}},
		"paused queue": {func(l *lab) {
			l.p.SetPolicy(&entropy.Policy{Queues: map[string]service.QueuePolicy{l.jobs["b"].QueueName(): {Paused: true}}}, l.now)
		}, nil},
		"drained": {func(l *lab) {
			l.p.SetWorker(&jobs.Worker{ID: "w1", State: jobs.WorkerAlive, Slots: 1, Draining: true})
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			l, b, _ := aheadLab(t, entropy.Policy{})
			if c.happen(l); l.succeed("a", b) {
				t.Fatal("b started")
			}
			l.change("a", func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
			if got := l.claim("w1", 1); !slices.Equal(got, c.next) {
				t.Errorf("w1 got %v, want %v", got, c.next)
			}
		})
	}
}

func TestFreeWorkerTakesEarmarkedJobs(t *testing.T) {
	l, b, _ := aheadLab(t, entropy.Policy{})
	l.worker("w2", 3, nil)
	if got := l.claim("w2", 3); !slices.Equal(got, []string{"d", "b", "c"}) {
		t.Errorf("w2 got %v, want the job without an earmark first", got)
	}
	if l.succeed("a", b) {
		t.Error("b started on both workers")
	}
}

func TestWhatIsNeverEarmarked(t *testing.T) {
	for name, spec := range map[string]entropy.JobSpec{
		"key":         {ConcurrencyKey: "k"},
		"array limit": {Array: &entropy.ArrayMember{Of: "x", MaxRunning: 2}},
		"GPU":         {Resources: entropy.Resources{"gpu": entropy.Unit}},
	} {
		l := newLab(t, entropy.Policy{})
		l.devices(l.worker("w1", 1, nil), "A100")
		l.submit("a", 0, spec)
		l.submit("b", 0, entropy.JobSpec{})
		if marks := l.earmark("w1", 2); len(marks) > 0 {
			t.Errorf("%s: earmarked %+v", name, marks)
		}
	}
}

// A worker that prefetches jobs reports its results later. A limit on running jobs must not leave slots idle because of
// that delay.
func TestEarmarksLeaveRoomBelowLimits(t *testing.T) {
	for name, policy := range map[string]entropy.Policy{
		"queue":        {Queues: map[string]service.QueuePolicy{"q": {MaxRunning: 6}}},
		"tenant jobs":  {Tenants: map[string]service.TenantPolicy{"t": {MaxRunning: 6}}},
		"tenant slots": {Tenants: map[string]service.TenantPolicy{"t": {MaxSlots: 6}}},
	} {
		l := newLab(t, policy)
		l.worker("w1", 2, nil)
		for i := range 10 {
			l.submit(fmt.Sprint("j", i), 0, entropy.JobSpec{Queue: "q", Tenant: "t"})
		}
		l.claim("w1", 2)
		if marks := l.earmark("w1", 8); len(marks) != 2 {
			t.Errorf("%s: with 2 of 6 jobs running, %d are earmarked, want 2", name, len(marks))
		}
	}
}

func TestRefusedWorkerLosesItsEarmarks(t *testing.T) {
	l, b, _ := aheadLab(t, entropy.Policy{})
	l.change("b", func(j *entropy.Job) { j.Held = true })
	if l.succeed("a", b) {
		t.Fatal("b started")
	}
	if marks := l.earmark("w1", 1); len(marks) != 1 || marks[0].ID != "c" {
		t.Errorf("earmarked %+v, want c again", marks)
	}
}
