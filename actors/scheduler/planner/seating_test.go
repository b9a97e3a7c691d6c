package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// host adds a worker that can run members of multi-host jobs.
func (l *lab) host(id string, slots int, r entropy.Resources) *jobs.Worker {
	w := l.worker(id, slots, r)
	l.p.SetWorker(w)
	return w
}

// seatable reports, by brute force, whether each member can be placed on a different worker.
func seatable(members []entropy.Need, workers []*jobs.Worker) bool {
	if len(members) == 0 {
		return true
	}
	for i, w := range workers {
		if w.Resources.Fits(members[0].Resources) && seatable(members[1:], slices.Delete(slices.Clone(workers), i, i+1)) {
			return true
		}
	}
	return false
}

// proves J-16: members with different requirements start if and only if some placement on workers exists, and each gets
// the resources that it requested.
func TestSeatingAgainstAllWays(t *testing.T) {
	const labs = 400
	started := 0
	for seed := range uint64(labs) {
		r, l := rand.New(rand.NewPCG(seed, 2)), newLab(t, entropy.Policy{})
		draw := func(most int) entropy.Resources {
			return entropy.Resources{"cpu": entropy.Amount(1+r.IntN(most)) * entropy.Unit, "gpu": entropy.Amount(1+r.IntN(most)) * entropy.Unit}
		}
		spec := onHosts(4+r.IntN(2), 0)
		for range spec.Nodes.Most {
			spec.Nodes.Members = append(spec.Nodes.Members, entropy.Need{Resources: draw(3)})
		}
		var workers []*jobs.Worker
		for i := range 5 {
			workers = append(workers, l.host(fmt.Sprint("w", i), 2, draw(4)))
		}
		j, want := l.submit("j", time.Hour, spec), seatable(spec.Nodes.Members, workers)
		if _, never := l.p.Explain("j", l.now); never == want || l.claimSeveral() != want || want && j.NobodyLeft(slices.Values(workers), "") {
			t.Fatalf("seed %d: there is a seating: %t; never: %t; members: %+v", seed, want, never, l.jobs["j"].Members())
		}
		for rank, m := range l.jobs["j"].Members() {
			n, asked := l.p.workers[m.WorkerID], spec.Nodes.Members[rank].Resources
			if len(n.leases) != 1 || !n.worker.Resources.Fits(asked) || m.Resources.String() != asked.String() || len(m.GPUs) != int(asked["gpu"]/entropy.Unit) {
				t.Fatalf("seed %d: member %d asked for %s and is %+v", seed, rank, asked, m)
			}
		}
		if want {
			started++
		}
	}
	if started < labs/5 || started > labs*4/5 {
		t.Errorf("%d of %d started: the labs are too much alike", started, labs)
	}
}

// proves J-8: a reservation holds the resources that each member placed on the worker needs. Small jobs are not
// backfilled into them on the assumption that a long job will eventually end.
func TestReservationKeepsAllSeats(t *testing.T) {
	shared, unequal := onHosts(6, 0), onHosts(2, 0)
	shared.Nodes.Share = true
	unequal.Nodes.Members = []entropy.Need{{}, {Resources: entropy.Resources{"cpu": 3 * entropy.Unit}, Require: map[string]string{"host": "w1"}}}
	small := entropy.JobSpec{Resources: entropy.Resources{"cpu": entropy.Unit}}
	for name, spec := range map[string]entropy.JobSpec{"shared": shared, "unequal": unequal, "plain": onHosts(2, 0)} {
		l := newLab(t, entropy.Policy{ReserveAfter: entropy.Duration(5 * time.Second)})
		for _, w := range []string{"w1", "w2"} {
			l.host(w, 4, entropy.Resources{"cpu": 4 * entropy.Unit})
			l.submit("long on "+w, time.Hour, small)
			l.claim(entropy.WorkerID(w), 1)
		}
		for i := range 100 {
			l.submit(fmt.Sprint("small", i), 5*time.Second+time.Duration(i*i%97)*51*time.Millisecond, small)
		}
		l.claimAll()
		l.submit("large", time.Second, spec)
		l.run(l.now.Add(17 * time.Second)) // reserve_after, the longest small job, and two reservation passes
		if _, ok := l.started["large"]; !ok {
			t.Errorf("%s: it still waits", name)
		}
	}
}

// A multi-node job is stopped to restart on more hosts only if its limits allow another member. When it restarts, it
// does not wait for its full number of hosts again.
func TestGrowthIsWorthIt(t *testing.T) {
	l := newLab(t, entropy.Policy{Tenants: map[string]service.TenantPolicy{"default": {MaxGPUs: 2 * entropy.Unit}}})
	spec := onHosts(4, 2)
	spec.Resources, spec.Nodes.Wait = entropy.Resources{"gpu": entropy.Unit}, entropy.Duration(time.Minute)
	for i := range 3 {
		l.host(fmt.Sprint("w", i), 1, spec.Resources)
	}
	l.submit("j", time.Hour, spec)
	l.run(l.now.Add(2 * time.Minute))
	grows := func() bool {
		l.change("j", func(j *entropy.Job) { j.Checkpoints = []jobs.Checkpoint{{AssignmentID: j.Lease.AssignmentID}} })
		return len(l.p.Growths(l.now)) > 0
	}
	if l.wait("j") < time.Minute || grows() {
		t.Fatalf("it waited %s, or it is stopped for a GPU that its tenant may not have", l.wait("j"))
	}
	l.p.SetPolicy(&entropy.Policy{}, l.now)
	l.jobs["j"].Held = true
	if grows() {
		t.Fatal("it is stopped though it is held")
	}
	l.jobs["j"].Held = false
	if !grows() {
		t.Fatal("it does not grow without the limit")
	}
	l.change("j", func(j *entropy.Job) { j.State, j.Lease = entropy.Pending, nil })
	l.claimAll()
	if n := len(l.jobs["j"].Members()); n != 3 {
		t.Errorf("it has %d members", n)
	}
}

// The explanation identifies the lost host, and the member that no worker can run.
func TestExplainMembers(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.hosts(2, 2)
	lost := l.host("w3", 2, nil).Clone()
	lost.State = jobs.WorkerLost
	l.p.SetWorker(lost)
	handlers := l.worker("go", 2, nil)
	handlers.Labels[jobs.LabelHandlersOnly] = "yes"
	l.p.SetWorker(handlers)
	shared, picky := onHosts(5, 0), onHosts(2, 0)
	shared.Nodes.Share, picky.Nodes.Members = true, []entropy.Need{{}, {Require: map[string]string{"rack": "a"}}}
	for want, spec := range map[string]entropy.JobSpec{
		"2 of 3 hosts are free; w3 is lost":              onHosts(3, 0),
		"4 of 5 places for members are free; w3 is lost": shared,
		"member 1: no worker has the label rack=a":       picky,
		"cannot run multi-node jobs: go":                 onHosts(4, 0),
		"until 2026-01-01T00:00:05Z, then runs":          onHosts(3, 2),
	} {
		if why, _ := l.p.Explain(l.submit(want, time.Hour, spec).ID, l.now); !strings.Contains(fmt.Sprint(why), want) {
			t.Errorf("%+v, want %q", why, want)
		}
	}
}
