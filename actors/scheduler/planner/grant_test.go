package planner_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

var oneCPU = entropy.JobSpec{Resources: entropy.Resources{"cpu": entropy.Unit}}

func twoCPUs(id entropy.WorkerID) *jobs.Worker {
	return &jobs.Worker{ID: id, State: jobs.WorkerAlive, Slots: 4, Resources: entropy.Resources{"cpu": 2 * entropy.Unit}}
}

// provenYard returns a yard whose worker "a" has room for two jobs and has just run four successfully.
func provenYard(t *testing.T, queued int, took time.Duration) *yard {
	y := newYard(t)
	y.SetWorker(twoCPUs("a"))
	y.SetGrants("a", true)
	y.submit(4+queued, oneCPU)
	for range 2 {
		for _, c := range y.serve("a") {
			if y.end(c.ID, jobs.OutcomeSucceeded, took); c.Grant.Slots > 0 {
				t.Fatalf("%s was granted before four successes", c.ID)
			}
		}
	}
	return y
}

// serve assigns jobs to a worker as the scheduler would: first for its free slots, and then for its local queue.
func (y *yard) serve(w entropy.WorkerID) []planner.Choice {
	all := append(y.Pick(w, 4, y.now), y.Grant(w, 1000, y.now)...)
	for _, c := range all {
		y.do(y.jobs[c.ID], jobs.Assign{AssignmentID: entropy.AssignmentID(entropy.NewID()), WorkerID: w, TTL: time.Minute, Resources: c.Resources, Grant: c.Grant})
	}
	return all
}

func (y *yard) end(id entropy.JobID, outcome jobs.Outcome, took time.Duration) {
	l := y.jobs[id].Lease
	y.do(y.jobs[id], jobs.Complete{WorkerID: l.WorkerID,
		AssignmentID: l.AssignmentID, Outcome: outcome, Usage: &jobs.Usage{Wall: entropy.Duration(took)}})
}

func TestGrantsGrowWithSuccesses(t *testing.T) {
	for took, want := range map[time.Duration][]int{time.Millisecond: {10, 30, 90}, 250 * time.Millisecond: {6, 6, 6}, 2 * time.Second: {2, 2, 2}} {
		y := provenYard(t, 200, took)
		for _, n := range want {
			got := y.serve("a")
			if len(got) != n || n > 2 && got[n-1].Grant.Slots != 2 || len(y.Earmark("a", 1, nil, y.now)) > 0 {
				t.Fatalf("jobs of %s: got %v, want %d that share two CPUs", took, got, n)
			}
			for _, c := range got {
				y.end(c.ID, jobs.OutcomeSucceeded, took)
			}
		}
		for range 2 {
			for _, c := range y.serve("a") {
				y.end(c.ID, jobs.OutcomeFailed, took)
			}
		}
		if y.submit(9, oneCPU); y.serve("a")[0].Grant.Slots > 0 {
			t.Errorf("jobs of %s: a failing worker gets grants", took)
		}
	}
}

func TestGrantsKeepTheirRoom(t *testing.T) {
	for _, restart := range []bool{false, true} {
		y := provenYard(t, 6, time.Millisecond)
		grants := y.serve("a")
		if restart {
			y.Planner = planner.New(new(entropy.Policy), y.now)
			y.SetWorker(twoCPUs("a"))
			for _, id := range slices.Backward(slices.Sorted(maps.Keys(y.jobs))) {
				y.Sync(y.jobs[id], y.now)
			}
		}
		y.submit(2, entropy.JobSpec{Resources: oneCPU.Resources, Retry: entropy.RetryPolicy{NoRetry: true}})
		for n, i := range []int{3, 0, 5, 1, 4, 2} {
			y.end(grants[i].ID, jobs.OutcomeSucceeded, time.Millisecond)
			y.gets("a", n >= 4, "after the end of "+string(grants[i].ID))
		}
	}
}

func TestNoGrantsWaitNearALimit(t *testing.T) {
	y := newYard(t, "a")
	y.SetPolicy(&entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: 3}}}, y.now)
	y.SetGrants("a", true)
	y.submit(50, entropy.JobSpec{})
	for y.Len() > 0 {
		got := y.serve("a")
		if len(got) == 0 || len(got) > 3 {
			t.Fatalf("got %v at a limit of 3", got)
		}
		for _, c := range got {
			y.end(c.ID, jobs.OutcomeSucceeded, time.Millisecond)
		}
	}
}

func TestGrantsAreRecalled(t *testing.T) {
	for name, happen := range map[string]func(*yard){
		"":              func(y *yard) { y.submit(1, entropy.JobSpec{Priority: -1}) },
		"canceled":      func(y *yard) { y.do(y.jobs["j008"], jobs.Cancel{}) },
		"held":          func(y *yard) { y.do(y.jobs["j008"], jobs.Hold{}) },
		"reprioritized": func(y *yard) { y.do(y.jobs["j008"], jobs.Reprioritize{Priority: 1}) },
		"urgent job":    func(y *yard) { y.submit(1, entropy.JobSpec{Priority: 1}) },
		"other tenant":  func(y *yard) { y.submit(1, entropy.JobSpec{Tenant: "other"}) },
		"idle worker":   func(y *yard) { y.SetWorker(twoCPUs("b")) },
		"policy":        func(y *yard) { y.SetPolicy(new(entropy.Policy), y.now) },
		"drained":       func(y *yard) { y.SetWorker(&jobs.Worker{ID: "a", Draining: true}) },
	} {
		y := provenYard(t, 6, time.Millisecond)
		y.serve("a")
		happen(y)
		if got := y.Recalls(slices.Values([]entropy.WorkerID{"a", "b"})); slices.Contains(got, "a") != (name != "") {
			t.Errorf("%q: recalled from %v", name, got)
		}
	}
}

func TestWakeRecallsGrants(t *testing.T) {
	y := provenYard(t, 200, time.Millisecond)
	w := twoCPUs("a")
	y.SetWorker(w)
	nobody := slices.Values([]entropy.WorkerID{})
	for range 4 {
		for _, c := range y.serve("a") {
			y.end(c.ID, jobs.OutcomeSucceeded, time.Millisecond)
		}
		y.submit(200, oneCPU)
	}
	if y.Recalls(nobody); len(y.serve("a")) <= 2 || len(y.Recalls(nobody)) > 0 {
		t.Fatal("the worker has no waiting grants")
	}
	y.now = y.now.Add(time.Millisecond)
	y.Sync(&entropy.Job{ID: entropy.JobID(runnerid.New("x")), Version: 1, State: entropy.Pending, EligibleAt: new(y.now),
		Spec: entropy.JobSpec{Resources: oneCPU.Resources, Actor: true, Name: "k/"}}, y.now)
	if len(y.Recalls(nobody)) != 1 {
		t.Error("a runner waits behind the grants")
	}
}

func TestGrantsKeepToTheLimitOfAPythonPool(t *testing.T) {
	y := newYard(t)
	for _, w := range []entropy.WorkerID{"a", "b"} {
		y.SetWorker(&jobs.Worker{ID: w, State: jobs.WorkerAlive, Slots: 4})
		y.SetGrants(w, true)
	}
	y.submit(60, entropy.JobSpec{Pool: &jobs.Pool{ID: "p", MaxRunning: 1}})
	most := 0
	for left := 60; left > 0; {
		got := y.serve("a")
		if len(got) == 0 || len(y.serve("b")) > 0 || len(y.Recalls(slices.Values([]entropy.WorkerID{"b"}))) > 0 {
			t.Fatalf("with %d calls left, a got %d, and b must get none", left, len(got))
		}
		for _, c := range got {
			if y.end(c.ID, jobs.OutcomeSucceeded, time.Millisecond); len(got) > 1 && c.Grant.Slots != 1 {
				t.Fatalf("got %v, want grants that share one slot", got)
			}
		}
		left, most = left-len(got), max(most, len(got))
	}
	if most == 1 {
		t.Error("no call waited at the worker")
	}
}

// prove runs enough jobs on worker "a" for the next ones of their kind to be granted.
func (y *yard) prove(spec entropy.JobSpec) {
	for range 4 {
		y.submit(1, spec)
		y.end(y.serve("a")[0].ID, jobs.OutcomeSucceeded, time.Millisecond)
	}
}

func poolYard(t *testing.T) *yard {
	y, w := newYard(t), twoCPUs("a")
	y.SetWorker(w)
	y.SetGrants("a", true)
	return y
}

func TestEachPythonPoolEarnsItsGrants(t *testing.T) {
	for id, want := range map[string]bool{"warm": true, "cold": false} {
		y := poolYard(t)
		y.prove(entropy.JobSpec{Pool: &jobs.Pool{ID: "warm"}})
		y.submit(9, entropy.JobSpec{Pool: &jobs.Pool{ID: id}})
		if got := y.serve("a"); (got[0].Grant.Slots > 0) != want {
			t.Errorf("the %s pool got %v", id, got)
		}
	}
}

func TestACappedPoolBlocksNoOtherGrants(t *testing.T) {
	y, call := poolYard(t), entropy.JobSpec{Pool: &jobs.Pool{ID: "p", MaxRunning: 1}}
	y.prove(call)
	y.prove(entropy.JobSpec{})
	y.submit(1, call)
	call.Retry.NoRetry = true
	y.submit(1, call)
	y.now = y.now.Add(time.Millisecond)
	y.submit(6, entropy.JobSpec{})
	if got := y.serve("a"); len(got) != 7 {
		t.Errorf("got %v, want one call and six other jobs", got)
	}
}
