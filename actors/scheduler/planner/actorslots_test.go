package planner

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// setActorSlots changes a worker's number of actor slots.
func (l *lab) setActorSlots(id entropy.WorkerID, n int) *jobs.Worker {
	w := *l.p.workers[id].worker
	w.Labels = maps.Clone(w.Labels)
	w.Labels[actorslots.Label] = strconv.Itoa(n)
	l.p.SetWorker(&w)
	return &w
}

// fullLab has the worker w, whose two CPUs and two slots are held by the jobs a and b. Its actor slot is free.
func fullLab(t *testing.T, policy entropy.Policy) *lab {
	l := newLab(t, policy)
	l.worker("w", 2, entropy.Resources{"cpu": 2 * entropy.Unit, "mem": 100})
	l.setActorSlots("w", 1)
	for _, id := range []string{"a", "b"} {
		l.submit(id, 9*time.Hour, entropy.JobSpec{Resources: entropy.Resources{"cpu": entropy.Unit}, Preemptible: true})
	}
	l.wantClaim("w", 9, "a b")
	return l
}

func (l *lab) wantClaim(w entropy.WorkerID, n int, want string) {
	l.tb.Helper()
	if got := strings.Join(l.claim(w, n), " "); got != want {
		l.tb.Fatalf("%s got %q, want %q", w, got, want)
	}
}

func (l *lab) stop(id entropy.JobID) {
	l.finish(end{id: l.id(id), a: l.jobs[l.id(id)].Lease.AssignmentID})
}

func (l *lab) wantHurdle(id entropy.JobID, text, fix string) {
	l.tb.Helper()
	if h, _ := l.p.Explain(l.id(id), l.now); len(h) == 0 || !strings.Contains(h[0].Text, text) || !strings.Contains(h[0].Fix, fix) {
		l.tb.Errorf("%s waits because of %+v, want %q with the fix %q", id, h, text, fix)
	}
}

func ofKind(tenant, kind string) entropy.JobSpec {
	return entropy.JobSpec{Tenant: tenant, Actor: true, Name: kind + "/"}
}

func runnerWith(change func(*entropy.JobSpec)) entropy.JobSpec {
	spec := runner
	change(&spec)
	return spec
}

func TestActorSlotIsOnlyForRunners(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.submit("job", time.Hour, entropy.JobSpec{Priority: 9})
	l.submit("unnamed", time.Hour, entropy.JobSpec{Actor: true})
	l.submit("cpu", time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Resources = entropy.Resources{"cpu": entropy.Unit} }))
	l.wantHurdle("cpu", "enough free resources", "")
	l.submit("x", time.Hour, runner)
	l.submit("y", time.Hour, runner)
	l.wantClaim("w", 9, "x")
	l.wantHurdle("y", "including the actor slots; ask an admin to restart worker w with --actor-slots 16", "")
	l.submit("other", time.Hour, ofKind("", "other"))
	l.wantHurdle("other", "with --actor-slots 2", "")
	l.change(l.id("other"), func(j *entropy.Job) { j.State = entropy.Canceled })
	l.setActorSlots("w", 0)
	l.wantHurdle("y", "there are no actor slots; ask an admin to restart worker w with --actor-slots 1", "")
	l.stop("a") // x has moved to an ordinary slot
	l.wantClaim("w", 9, "")
	l.setActorSlots("w", 1)
	l.wantClaim("w", 9, "job")
}

func TestRunnerMovesToAFreedActorSlot(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.stop("a")
	l.submit("x", time.Hour, runner)
	l.submit("y", time.Hour, runner)
	l.wantClaim("w", 9, "x y")
	l.submit("job", time.Hour, entropy.JobSpec{})
	l.stop("x")
	l.wantClaim("w", 9, "job")
}

func TestExtraRunnersTakeOnlyUnwantedSlots(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	for _, id := range []string{"x", "y", "z"} {
		l.submit(id, time.Hour, runner)
	}
	l.wantClaim("w", 9, "x")
	l.now = l.now.Add(time.Minute)
	l.submit("job", time.Hour, entropy.JobSpec{Tenant: "other", Priority: -5})
	l.stop("a")
	l.wantClaim("w", 9, "job")
	l.stop("b")
	l.wantClaim("w", 9, "y")
}

func TestFurtherRunnerLeavesResourcesToAnOlderJob(t *testing.T) {
	l, cpu := fullLab(t, entropy.Policy{}), entropy.Resources{"cpu": entropy.Unit}
	l.setActorSlots("w", 32)
	spec := runnerWith(func(s *entropy.JobSpec) { s.Resources = cpu })
	l.stop("a")
	l.submit("x", time.Hour, spec)
	l.wantClaim("w", 9, "x")
	l.submit("job", time.Hour, entropy.JobSpec{Resources: cpu})
	l.now = l.now.Add(time.Second)
	l.submit("y", time.Hour, spec)
	l.stop("b")
	l.wantClaim("w", 9, "job")
}

func TestActorSlotKeepsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		policy entropy.Policy
		worker func(*jobs.Worker)
	}{
		"tenant":    {policy: entropy.Policy{Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: {MaxRunning: 2}}}},
		"slots":     {policy: entropy.Policy{Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: {MaxSlots: 2}}}},
		"queue":     {policy: entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: 2}}}},
		"drain":     {worker: func(w *jobs.Worker) { w.Draining = true }},
		"probation": {worker: func(w *jobs.Worker) { w.Probation = 1 }},
	} {
		l := fullLab(t, c.policy)
		if w := *l.p.workers["w"].worker; c.worker != nil {
			c.worker(&w)
			l.p.SetWorker(&w)
		}
		if l.submit("x", time.Hour, runner); len(l.claim("w", 1)) > 0 {
			t.Errorf("%s: the actor has started", name)
		}
	}
}

func TestGateIgnoresActorSlots(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.stop("a")
	l.p.SetPolicy(&entropy.Policy{Gates: []service.Gate{{Slots: 1, Priority: 50}}}, l.now)
	l.submit("x", time.Hour, runner)
	l.submit("y", time.Hour, runner)
	l.wantHurdle("x", "nothing is blocking it", "")
	l.wantClaim("w", 9, "x")
	l.wantHurdle("y", "reserved for jobs submitted with priority 50", "")
	l.stop("b")
	l.wantClaim("w", 9, "y")
}

// A worker with one free slot asks for one job. The actor comes first, unless that would keep the urgent job waiting.
func TestActorSlotIsFilledBeforeAnUrgentQueue(t *testing.T) {
	for _, c := range []struct {
		want       string
		maxRunning int
		mem        entropy.Amount
	}{{"x urgent", 0, 1}, {"urgent", 2, 1}, {"urgent", 0, 60}} {
		l := fullLab(t, entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: {MaxRunning: c.maxRunning}}})
		l.stop("a")
		l.submit("urgent", time.Hour, entropy.JobSpec{Priority: 9, Resources: entropy.Resources{"mem": 60}})
		l.submit("x", time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Resources = entropy.Resources{"mem": c.mem} }))
		l.wantClaim("w", 2, c.want)
	}
}

func TestActorSlotEndsPrefetching(t *testing.T) {
	l, _, _ := aheadLab(t, entropy.Policy{})
	l.setActorSlots("w1", 1)
	b := l.earmark("w1", 1)[0]
	l.submit("x", time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Priority = -5 }))
	if l.succeed("a", b) {
		t.Error("the worker goes on without a claim, so the actor never starts")
	}
	l.wantClaim("w1", 2, "x b")
}

func TestActorSlotIsNotLent(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.submit("x", time.Hour, runner)
	l.wantClaim("w", 1, "x")
	l.p.SetLending(l.id("x"), true)
	l.submit("child", time.Hour, entropy.JobSpec{})
	l.change("child", func(j *entropy.Job) { j.Lineage = &jobs.Lineage{Ancestors: []entropy.JobID{l.id("x")}} })
	l.wantClaim("w", 1, "")
	l.stop("a")
	l.wantClaim("w", 1, "child")
}

func TestActorSlotBesideAReservation(t *testing.T) {
	for name, spec := range map[string]entropy.JobSpec{"large": {}, "wide": {Nodes: &entropy.Nodes{Most: 1}}} {
		l := fullLab(t, entropy.Policy{})
		w := l.setActorSlots("w", 1)
		l.p.SetWorker(w)
		spec.Tenant, spec.Resources = "other", entropy.Resources{"cpu": 2 * entropy.Unit, "mem": 90}
		l.submit(name, time.Hour, spec)
		if l.run(l.now.Add(time.Hour)); l.p.workers["w"].reserved == nil {
			t.Fatalf("%s has no reservation", name)
		}
		l.submit("greedy", 99*time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Resources = entropy.Resources{"mem": 20} }))
		l.submit("modest", 99*time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Resources = entropy.Resources{"mem": 10} }))
		l.wantClaim("w", 9, "modest")
		if l.run(l.now.Add(8*time.Hour + time.Minute)); l.state(name) != entropy.Running {
			t.Errorf("%s is %s", name, l.state(name))
		}
	}
}

func TestActorSlotAndPreemption(t *testing.T) {
	l := fullLab(t, entropy.Policy{PreemptPriority: new(5)})
	l.submit("x", time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Priority, s.Preemptible = 5, true }))
	if asked := l.p.Preemptions(l.now); len(asked) > 0 {
		t.Errorf("an actor with a free actor slot preempts %+v", asked)
	}
	l.wantClaim("w", 1, "x")
	l.stop("x")
	l.submit("y", time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Priority, s.Preemptible = -1, true }))
	l.wantClaim("w", 1, "y")
	l.submit("urgent", time.Hour, entropy.JobSpec{Priority: 9})
	if asked := l.p.Preemptions(l.now); len(asked) != 1 || asked[0].Job == l.id("y") {
		t.Errorf("an ordinary job preempts %+v, want one job in an ordinary slot", asked)
	}
}

func TestKindGetsItsShareOfActorSlots(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.setActorSlots("w", 16)
	for _, id := range []string{"x", "y", "z"} {
		l.submit(id, time.Hour, runner)
	}
	l.submit("theirs", time.Hour, ofKind("other", "k"))
	l.wantClaim("w", 9, "theirs x y")
	l.wantHurdle("z", "its share of the actor slots; ask an admin to restart worker w with --actor-slots 24", "")
	l.stop("a")
	l.wantClaim("w", 9, "z")
	l.submit("job", time.Hour, entropy.JobSpec{})
	l.stop("x") // z takes its place
	l.wantClaim("w", 9, "job")
}

func TestLightRunnersLeaveAQuarterOfTheActorSlots(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.setActorSlots("w", 8)
	l.submit("first", time.Hour, runner)
	l.wantClaim("w", 9, "first")
	for i := range 7 {
		l.submit(strconv.Itoa(i), time.Hour, runnerWith(func(s *entropy.JobSpec) { s.Labels = map[string]string{actorslots.LightLabel: "true"} }))
	}
	l.wantClaim("w", 9, "0 1 2 3 4")
	l.wantHurdle("5", "with --actor-slots 9", "")
	l.setActorSlots("w", 8) // a worker's report changes nothing
	l.submit("heavy", time.Hour, runner)
	l.submit("theirs", time.Hour, ofKind("other", "k"))
	l.wantClaim("w", 9, "theirs")
	l.submit("job", time.Hour, entropy.JobSpec{Priority: 9})
	l.stop("a")
	l.wantClaim("w", 9, "job")
}

func TestLongestWaitingRunnerGetsTheActorSlot(t *testing.T) {
	l := fullLab(t, entropy.Policy{})
	l.stop("a")
	l.submit("x", time.Hour, runner)
	l.submit("y", time.Hour, runner)
	l.wantClaim("w", 9, "x y")
	l.submit("old", time.Hour, ofKind("other", "k"))
	l.now = l.now.Add(time.Second)
	l.submit("urgent", time.Hour, entropy.JobSpec{Actor: true, Name: "urgent/", Priority: 9})
	l.stop("x")
	l.wantHurdle("urgent", "runners that have waited longer", "")
	l.wantClaim("w", 9, "old")
}

// In random runs, runners fill their own slots first, no slot is used twice, and none that a queued job could use stays free.
func TestActorSlotsAtRandom(t *testing.T) {
	for seed := range uint64(40) {
		r, l := rng(seed), newLab(t, entropy.Policy{Gates: []service.Gate{{Slots: 1, Priority: 5}}})
		l.worker("w", 3, nil)
		var ids []entropy.JobID
		for step := range 200 {
			switch l.now = l.now.Add(time.Second); r.IntN(5) {
			case 0, 1:
				ids = append(ids, l.submit(fmt.Sprint("j", step), time.Hour, []entropy.JobSpec{{}, ofKind("", fmt.Sprint(step))}[r.IntN(2)]).ID)
			case 2, 3:
				if running := slices.DeleteFunc(slices.Clone(ids), func(id entropy.JobID) bool { return l.jobs[id].Lease == nil }); len(running) > 0 {
					l.stop(running[r.IntN(len(running))])
				}
			case 4:
				l.setActorSlots("w", r.IntN(3))
			}
			started := l.claim("w", 9)
			count := map[string]int{}
			for _, j := range l.jobs {
				count[fmt.Sprint(j.State, j.RunnerOf() != "")]++
			}
			n := l.p.workers["w"]
			own := min(count["runningtrue"], actorslots.Of(n.worker))
			ordinary := count["runningfalse"] + count["runningtrue"] - own
			overfull := ordinary > 2 && slices.ContainsFunc(started, func(id string) bool { return !l.p.leases[l.id(entropy.JobID(id))].inActorSlot })
			idle := ordinary < 2 && l.p.Len() > 0 || n.actorSlots > 0 && count["pendingtrue"] > 0
			if overfull || idle || n.slots != 3-ordinary || n.actorSlots != actorslots.Of(n.worker)-own || l.p.below[0] != ordinary {
				t.Fatalf("seed %d, step %d: jobs %v, free slots %d+%d, below the gate %d", seed, step, count, n.slots, n.actorSlots, l.p.below[0])
			}
		}
	}
}
