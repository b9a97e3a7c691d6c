package planner_test

import (
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// brake keeps one kind of job off the given workers for one minute, as if that kind kept failing there.
func (y *yard) brake(work string, workers ...entropy.WorkerID) {
	set := new(brake.Set)
	for _, w := range workers {
		set.Brakes = append(set.Brakes, brake.Brake{Worker: w, Tenant: jobs.DefaultTenant, User: brake.Hash(""),
			Works: brake.Scope{Only: []brake.ID{brake.Hash(work)}}, Until: y.now.Add(time.Minute), FragileUntil: y.now.Add(time.Hour)})
	}
	y.SetBrakes(set)
}

func TestABrakeRecallsGrants(t *testing.T) {
	y := provenYard(t, 200, time.Millisecond)
	y.SetWorker(twoCPUs("b"))
	grants := y.serve("a")
	y.brake("x", "a")
	if got := y.Recalls(slices.Values([]entropy.WorkerID{})); len(got) != 1 {
		t.Errorf("recalled %v", got)
	}
	for _, c := range grants {
		if y.end(c.ID, jobs.OutcomeSucceeded, time.Millisecond); len(y.serve("a")) > 0 {
			t.Fatal("it got a job during the pause")
		}
	}
	y.now = y.now.Add(time.Minute)
	if got := y.serve("a"); len(got) != 1 || got[0].Grant.Slots > 0 {
		t.Errorf("as a probe it got %v", got)
	}
}

func TestABrakeEndsClaimsAhead(t *testing.T) {
	y, newID := newYard(t, "a", "b"), func() entropy.AssignmentID { return "next" }
	y.submit(3, entropy.JobSpec{Name: "sweep"})
	mark := y.Earmark("a", 1, newID, y.now)[0]
	y.brake("sweep", "a")
	if _, ok := y.Confirm("a", entropy.Held{JobID: mark.ID, AssignmentID: mark.Assignment}, y.now); ok || len(y.Earmark("a", 1, newID, y.now)) > 0 {
		t.Error("it still claims ahead")
	}
}

func TestBrakesSpareMostWorkersAndKeepLimits(t *testing.T) {
	y := newYard(t, "a", "b", "c")
	y.submit(3, entropy.JobSpec{Name: "sweep", Array: &entropy.ArrayMember{Of: "s", MaxRunning: 1}})
	y.brake("sweep", "a", "b", "c")
	y.gets("a", false, "the first brake")
	y.gets("b", true, "the second brake among three workers")
	y.gets("c", false, "at the array's limit")
}
