package planner

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// claimSeveral starts a multi-host job, if any can start.
func (l *lab) claimSeveral() bool {
	var ready []Ready
	for _, n := range l.p.nodes {
		if free := n.worker.Slots - len(n.leases); free > 0 {
			ready = append(ready, Ready{n.worker.ID, free})
		}
	}
	c, ok := l.p.PickSeveral(ready, l.now)
	if !ok {
		return false
	}
	l.seq++
	a := entropy.AssignmentID(fmt.Sprint("a", l.seq))
	members := make([]jobs.JobMember, len(c.Places))
	for i, p := range c.Places {
		members[i] = jobs.JobMember{AssignmentID: jobs.MemberAssignment(a, i), WorkerID: p.Worker, Resources: p.Resources, GPUs: p.GPUs}
	}
	l.change(c.ID, func(j *entropy.Job) {
		j.State = entropy.Running
		j.Lease = &jobs.Lease{AssignmentID: a, WorkerID: members[0].WorkerID, Acked: true, GrantedAt: l.now, Resources: members[0].Resources, GPUs: members[0].GPUs}
		j.Attempts = append(j.Attempts, entropy.Attempt{AssignmentID: a, Members: members})
	})
	if _, again := l.started[c.ID]; !again {
		l.started[c.ID] = l.now
	}
	heap.Push(&l.ends, end{at: l.now.Add(l.length[c.ID]), id: c.ID, a: a})
	return true
}

func onHosts(most, least int) entropy.JobSpec {
	return entropy.JobSpec{Nodes: &entropy.Nodes{Most: most, Least: least}, Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}}
}

func (l *lab) hosts(n, slots int) {
	for i := range n {
		w := l.worker(fmt.Sprint("w", i+1), slots, nil)
		l.p.SetWorker(w)
	}
}

// crowded keeps the queue full of small jobs while it submits large ones, and returns the large ones. The longest
// parameter limits every job's run time.
func crowded(t *testing.T, seed uint64, reserveAfter, longest time.Duration, timeouts bool) (l *lab, large []entropy.JobID) {
	l = newLab(t, entropy.Policy{ReserveAfter: entropy.Duration(reserveAfter), AgingStep: entropy.Duration(10 * time.Second)})
	l.hosts(6, 2)
	r := rand.New(rand.NewPCG(seed, 1))
	spec := entropy.JobSpec{}
	if timeouts {
		spec.RunTimeout = entropy.Duration(longest)
	}
	small := 0
	for second := range 900 {
		for l.p.Len() < 40 {
			small++
			l.submit(fmt.Sprint("small", small), time.Second+time.Duration(r.Int64N(int64(longest-time.Second))), spec)
		}
		if second%60 == 30 && second < 400 {
			id := entropy.JobID(fmt.Sprint("large", len(large)))
			asks := onHosts(3+r.IntN(4), 0)
			asks.Priority = r.IntN(9)
			l.submit(string(id), time.Duration(1+r.IntN(10))*time.Second, asks)
			large = append(large, id)
		}
		l.run(l.now.Add(time.Second))
	}
	return l, large
}

// proves J-8, J-16: with a queue full of small jobs, each large job starts within the bound in
// docs/reference/scheduling.md. The bound is reserve_after plus the longest run time. Each large job that is ahead by
// the aging formula adds its own run time and the longest run time.
func TestSeveralStartInTime(t *testing.T) {
	const reserveAfter, longest = 30 * time.Second, 40 * time.Second
	for seed := range uint64(6) {
		l, large := crowded(t, seed, reserveAfter, longest, seed%2 == 0)
		for _, id := range large {
			bound := reserveAfter + longest + 2*time.Second // the planner searches for hosts once a second
			for _, other := range large {
				if a, b := l.jobs[other], l.jobs[id]; other != id && Key(*a.EligibleAt, a.Priority(), 10*time.Second) <= Key(*b.EligibleAt, b.Priority(), 10*time.Second) && l.started[other].Add(l.length[other]).After(*b.EligibleAt) {
					bound += longest + l.length[other] + 2*time.Second
				}
			}
			if _, ok := l.started[id]; !ok || l.wait(id) > bound {
				t.Errorf("seed %d: %s on %d hosts waited %s, started %t; the bound is %s", seed, id, l.jobs[id].Spec.Nodes.Most, l.wait(id), ok, bound)
			}
		}
	}
}

// Without reservations the same queue starves the large jobs.
func TestSeveralStarveWithoutReservations(t *testing.T) {
	l, large := crowded(t, 1, time.Hour, 40*time.Second, false)
	for _, id := range large {
		if _, ok := l.started[id]; ok && l.jobs[id].Spec.Nodes.Most > 4 {
			t.Errorf("%s started after %s: the queue is not full enough to show anything", id, l.wait(id))
		}
	}
}

// Two large jobs whose turn comes in the same moment get their hosts one after the other, and
// leave none reserved.
func TestSeveralTakeTurns(t *testing.T) {
	l := newLab(t, entropy.Policy{ReserveAfter: entropy.Duration(time.Second)})
	l.hosts(6, 1)
	for i := range 6 {
		l.submit(fmt.Sprint("small", i), time.Duration(3+2*i)*time.Second, entropy.JobSpec{})
	}
	l.run(l.now.Add(time.Second))
	l.submit("a", 5*time.Second, onHosts(3, 0))
	l.submit("b", 5*time.Second, onHosts(2, 0))
	l.run(l.now.Add(time.Minute))
	for _, id := range []entropy.JobID{"a", "b"} {
		if _, ok := l.started[id]; !ok {
			t.Errorf("%s never started", id)
		}
	}
	for _, n := range l.p.nodes {
		if n.reserved != nil {
			t.Errorf("%s is still reserved for %s", n.worker.ID, n.reserved.entry.id())
		}
	}
}

// A job that can run on fewer hosts waits a moment for the full number, and then starts on those available.
func TestSeveralWithFewer(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.hosts(3, 1)
	l.submit("long", time.Hour, entropy.JobSpec{})
	l.run(l.now.Add(time.Second))
	asked := l.now
	l.submit("elastic", time.Hour, onHosts(3, 2))
	l.submit("fixed", time.Hour, onHosts(3, 0))
	l.run(l.now.Add(time.Minute))
	if at, ok := l.started["elastic"]; !ok || at.Sub(asked) < settleHosts || at.Sub(asked) > settleHosts+2*time.Second {
		t.Errorf("it started after %s, %t", at.Sub(asked), ok)
	}
	if n := len(l.jobs["elastic"].Members()); n != 2 {
		t.Errorf("it runs on %d hosts", n)
	}
	if _, ok := l.started["fixed"]; ok {
		t.Error("a job for three hosts runs with one")
	}

	// With one more host, the job is asked to restart on three once it has saved a checkpoint.
	if got := l.p.Growths(l.now); len(got) > 0 {
		t.Errorf("%+v before a checkpoint", got)
	}
	saved := func(seq uint64) {
		l.change("elastic", func(j *entropy.Job) {
			j.Checkpoints = []jobs.Checkpoint{{AssignmentID: j.Lease.AssignmentID, Seq: seq}}
		})
	}
	saved(1)
	if got := l.p.Growths(l.now); len(got) > 0 {
		t.Errorf("%+v without a free host", got)
	}
	l.change("long", func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
	saved(2)
	if got := l.p.Growths(l.now); len(got) != 1 || got[0].Job != "elastic" {
		t.Errorf("%+v with a free host and a checkpoint", got)
	}
}

// Several members run on one worker only if the job says so.
func TestSeveralShare(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.hosts(2, 3)
	l.submit("apart", time.Hour, onHosts(4, 0))
	together := onHosts(4, 0)
	together.Nodes.Share = true
	together.Resources = entropy.Resources{}
	l.submit("together", time.Hour, together)
	l.run(l.now.Add(time.Minute))
	if l.jobs["apart"].Lease != nil || len(l.jobs["together"].Members()) != 4 {
		t.Errorf("apart runs on %d hosts, together has %d members", len(l.jobs["apart"].Members()), len(l.jobs["together"].Members()))
	}
	for _, n := range l.p.nodes {
		if len(n.leases) > 3 {
			t.Errorf("%d members on %s", len(n.leases), n.worker.ID)
		}
	}
	l.change("together", func(j *entropy.Job) { j.State, j.Lease = entropy.Succeeded, nil })
	for _, n := range l.p.nodes {
		if len(n.leases) > 0 || n.slots != 3 {
			t.Errorf("%s has %d leases and %d free slots after all have ended", n.worker.ID, len(n.leases), n.slots)
		}
	}
}

// The explanation for a waiting multi-host job is given in terms of hosts.
func TestExplainSeveral(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.hosts(4, 1)
	l.submit("short", time.Minute, entropy.JobSpec{RunTimeout: entropy.Duration(time.Minute)})
	l.run(l.now.Add(time.Second))
	l.submit("four", time.Hour, onHosts(4, 0))
	l.submit("five", time.Hour, onHosts(5, 0))
	l.run(l.now.Add(time.Second))
	for id, want := range map[entropy.JobID]string{
		"four": "3 of 4 hosts are free; the rest should be free at about 2026-01-01T00:01:00Z, based on the run timeouts of their jobs",
		"five": "it needs 5 hosts at once, but only 4 workers could run one of its members",
	} {
		why, never := l.p.Explain(id, l.now)
		if len(why) == 0 || why[0].Text != want || never != (id == "five") {
			t.Errorf("%s: %+v, never %t", id, why, never)
		}
	}
}

// Each member of a multi-node job counts against the tenant's limits, and must leave free the slots reserved for higher
// priorities.
func TestSeveralWithinLimits(t *testing.T) {
	l := newLab(t, entropy.Policy{Tenants: map[string]service.TenantPolicy{"small": {MaxGPUs: 2 * entropy.Unit}}, Gates: []service.Gate{{Slots: 1, Priority: 1}}})
	for i := range 4 {
		w := l.worker(fmt.Sprint("w", i+1), 1, entropy.Resources{jobs.ResourceGPU: entropy.Unit})
		l.p.SetWorker(w)
	}
	spec := onHosts(4, 2)
	spec.Tenant, spec.Resources = "small", entropy.Resources{jobs.ResourceGPU: entropy.Unit}
	l.submit("two", time.Minute, spec)
	spec.Nodes = &entropy.Nodes{Most: 3}
	l.submit("never", time.Minute, spec)
	l.run(l.now.Add(30 * time.Second))
	if n := len(l.jobs["two"].Members()); n != 2 {
		t.Errorf("the tenant may have two GPUs, and its job runs on %d hosts with one each", n)
	}
	l.run(l.now.Add(time.Minute))
	l.submit("three", time.Minute, onHosts(4, 1))
	l.run(l.now.Add(30 * time.Second))
	if n := len(l.jobs["three"].Members()); n != 3 {
		t.Errorf("of four slots one is kept for others, and a job runs on %d hosts", n)
	}
	if _, ok := l.started["never"]; ok {
		t.Error("a job runs with more GPUs than its tenant may have")
	}
}

// Setting the clock back does not stall a job that waits for hosts.
func TestSeveralAfterClockStep(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.hosts(2, 1)
	l.run(l.now.Add(time.Minute))
	l.now = l.now.Add(-50 * time.Second)
	l.submit("elastic", time.Hour, onHosts(3, 2))
	asked := l.now
	l.run(l.now.Add(20 * time.Second))
	if at, ok := l.started["elastic"]; !ok || at.Sub(asked) > settleHosts+2*time.Second {
		t.Errorf("it started after %s, %t", at.Sub(asked), ok)
	}
}

// Each member of a job counts against its tenant's slots.
func TestSeveralWithinTenantSlots(t *testing.T) {
	l := newLab(t, entropy.Policy{Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: {MaxSlots: 3}}})
	l.hosts(6, 1)
	l.submit("elastic", time.Hour, onHosts(6, 2))
	l.run(l.now.Add(time.Minute))
	if n := len(l.jobs["elastic"].Members()); n != 3 {
		t.Fatalf("it runs on %d hosts", n)
	}
	l.submit("one", time.Minute, entropy.JobSpec{})
	l.submit("six", time.Hour, onHosts(6, 0))
	l.run(l.now.Add(time.Minute))
	if _, ok := l.started["one"]; ok {
		t.Error("a job has started beyond the limit")
	}
	l.run(l.now.Add(2 * time.Hour))
	why, never := l.p.Explain("six", l.now)
	if _, ok := l.started["one"]; !ok || !never || why[0].Code != TenantLimit {
		t.Errorf("started: %v; the job for six hosts: %+v, never %t", l.started, why, never)
	}
}
