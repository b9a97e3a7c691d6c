package planner

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// forest runs job trees in a lab. Each parent submits one child when it starts, and ends when that child has ended.
type forest struct {
	*lab
	spec    func(depth int) entropy.JobSpec
	running map[entropy.JobID]bool
	done    int // number of finished roots
}

const leafDepth = 3

func (f *forest) add(id string, ancestors []entropy.JobID) {
	at, spec := f.now, f.spec(len(ancestors))
	spec.Actor = len(ancestors) < leafDepth
	j := &entropy.Job{ID: entropy.JobID(id), Version: 1, State: entropy.Pending, EligibleAt: &at, Spec: spec}
	if n := len(ancestors); n > 0 {
		j.Lineage = &jobs.Lineage{Parent: ancestors[n-1], Ancestors: ancestors}
	}
	f.jobs[j.ID] = j
	f.p.Sync(j, f.now)
}

// step starts what it can, ends the leaves with their ancestors, and reports whether any job started.
func (f *forest) step(perDepth int) bool {
	f.now = f.now.Add(2 * time.Second)
	f.p.Reserve(f.now)
	var started []*entropy.Job
	f.onStart = func(j *entropy.Job) { started = append(started, j) }
	f.claimAll()
	for _, j := range started {
		f.running[j.ID] = true
	}
	var atDepth [leafDepth + 1]int
	for id := range f.running {
		depth := len(f.jobs[id].Ancestors())
		if atDepth[depth]++; atDepth[depth] > perDepth {
			f.tb.Fatalf("more than %d jobs run at depth %d", perDepth, depth)
		}
	}
	for _, j := range started {
		path := append(slices.Clone(j.Ancestors()), j.ID)
		if j.Spec.Actor {
			f.add(string(j.ID)+"c", path)
			f.p.SetLending(j.ID, true)
			continue
		}
		for _, id := range slices.Backward(path) {
			f.p.SetLending(id, false)
			f.change(id, func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
			delete(f.running, id)
		}
		f.done++
	}
	return len(started) > 0
}

// Trees with three levels of parents finish under each kind of limit, and the limit holds at each depth.
func TestTreesFinishUnderEveryLimit(t *testing.T) {
	cpus := func(n entropy.Amount) entropy.Resources {
		return entropy.Resources{entropy.ResourceCPU: n * entropy.Unit}
	}
	tenant := func(p service.TenantPolicy) entropy.Policy {
		return entropy.Policy{Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: p}}
	}
	for name, c := range map[string]struct {
		policy          entropy.Policy
		slots, perDepth int
		spec            func(depth int) entropy.JobSpec
	}{
		"one slot":           {slots: 1, perDepth: 1},
		"CPUs":               {slots: 8, perDepth: 2, spec: func(int) entropy.JobSpec { return entropy.JobSpec{Resources: cpus(2)} }},
		"queue max-running":  {policy: entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: 1}}}, slots: 8, perDepth: 1},
		"tenant max-running": {policy: tenant(service.TenantPolicy{MaxRunning: 2}), slots: 8, perDepth: 2},
		"tenant max-slots":   {policy: tenant(service.TenantPolicy{MaxSlots: 2}), slots: 8, perDepth: 2},
		"gate":               {policy: entropy.Policy{Gates: []service.Gate{{Slots: 7, Priority: 50}}}, slots: 8, perDepth: 1},
		"reservation": {policy: entropy.Policy{ReserveAfter: entropy.Duration(time.Second)}, slots: 8, perDepth: 4,
			spec: func(depth int) entropy.JobSpec {
				return entropy.JobSpec{Resources: cpus([]entropy.Amount{3, 1, 4, 1}[depth])}
			}},
		"another worker": {slots: 1, perDepth: 1, spec: func(depth int) entropy.JobSpec {
			return entropy.JobSpec{Require: map[string]string{"host": fmt.Sprint("w", depth%2)}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &forest{lab: newLab(t, c.policy), spec: c.spec, running: map[entropy.JobID]bool{}}
			if f.spec == nil {
				f.spec = func(int) entropy.JobSpec { return entropy.JobSpec{} }
			}
			if f.worker("w0", c.slots, cpus(4)); name == "another worker" {
				f.worker("w1", c.slots, cpus(4))
			}
			roots := testenv.Count(200, 1000)
			if name == "one slot" {
				roots = 1000
			}
			for i := range roots {
				f.add(fmt.Sprint("r", i), nil)
			}
			for f.step(c.perDepth) {
			}
			if f.done != roots {
				t.Fatalf("%d of %d trees finished; these jobs wait for their children: %v", f.done, roots, f.running)
			}
			f.check()
		})
	}
}

// A waiting parent lends its slot only to a job that is deeper in a job tree, and does not lend its memory.
func TestWhatIsLent(t *testing.T) {
	f := &forest{lab: newLab(t, entropy.Policy{}), spec: func(int) entropy.JobSpec { return entropy.JobSpec{} }}
	memory := entropy.Resources{"mem": entropy.Unit}
	f.worker("w", 1, memory)
	f.submit("parent", time.Hour, entropy.JobSpec{Actor: true, Resources: memory})
	f.claim("w", 1)
	f.submit("stranger", time.Hour, entropy.JobSpec{Priority: 100})
	f.add("cousin", []entropy.JobID{"other"})
	if got := f.claim("w", 1); got != nil {
		t.Fatalf("%v started beside an actor without children", got)
	}
	f.spec = func(int) entropy.JobSpec { return entropy.JobSpec{Priority: 50, Resources: memory} }
	f.add("hungry", []entropy.JobID{"parent"})
	f.p.SetLending("parent", true)
	if got := f.claim("w", 3); !slices.Equal(got, []string{"cousin"}) {
		t.Fatalf("the lent slot went to %v, want the deeper job that needs no memory", got)
	}
}
