package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// rivals lists the runners with rivals, and marks those whose rival is a kind with "!".
func (l *lab) rivals() string {
	var all []string
	for id, r := range l.p.Rivals(l.now) {
		all = append(all, shortID(id)+map[lender.Rival]string{lender.RivalKind: "!"}[r])
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// The worker has a job and the runner "plain" in its two slots, and the runners "mem" and "gpu" in its two actor slots.
func TestRivals(t *testing.T) {
	tenant := func(p service.TenantPolicy) entropy.Policy {
		return entropy.Policy{Tenants: map[string]service.TenantPolicy{jobs.DefaultTenant: p}}
	}
	queue := func(p service.QueuePolicy) entropy.Policy {
		return entropy.Policy{Queues: map[string]service.QueuePolicy{jobs.DefaultQueue: p}}
	}
	mem := func(n entropy.Amount) entropy.Resources { return entropy.Resources{"mem": n} }
	for name, c := range map[string]struct {
		queued entropy.JobSpec
		policy entropy.Policy
		spare  bool // there is a second worker, which is idle
		want   string
	}{
		"slot":            {want: "plain"},
		"memory":          {queued: entropy.JobSpec{Resources: mem(50)}, want: "mem plain"},
		"a job's memory":  {queued: entropy.JobSpec{Resources: mem(90)}},
		"GPU":             {queued: entropy.JobSpec{Resources: gpus(1)}, want: "gpu plain"},
		"another kind":    {queued: ofKind("", "new"), want: "gpu! mem! plain!"},
		"the same kind":   {queued: ofKind("", "plain"), want: "gpu! mem!"},
		"a kind's share":  {queued: ofKind("", "mem"), want: "plain!"},
		"multi-node":      {queued: entropy.JobSpec{Nodes: &entropy.Nodes{Most: 2}}, spare: true, want: "plain"},
		"too few hosts":   {queued: entropy.JobSpec{Nodes: &entropy.Nodes{Most: 2}}},
		"room elsewhere":  {spare: true},
		"no such worker":  {queued: entropy.JobSpec{Handler: "absent"}},
		"tenant's limit":  {policy: tenant(service.TenantPolicy{MaxRunning: 4}), spare: true, want: "gpu mem plain"},
		"a job's quota":   {policy: tenant(service.TenantPolicy{MaxRunning: 1}), spare: true},
		"tenant's GPUs":   {queued: entropy.JobSpec{Resources: gpus(1)}, policy: tenant(service.TenantPolicy{MaxGPUs: entropy.Unit}), want: "gpu plain"},
		"queue's limit":   {policy: queue(service.QueuePolicy{MaxRunning: 4}), spare: true, want: "gpu mem plain"},
		"a paused queue":  {policy: queue(service.QueuePolicy{Paused: true})},
		"a priority gate": {policy: entropy.Policy{Gates: []service.Gate{{Slots: 1, Priority: 5}}}, spare: true, want: "plain"},
	} {
		l := newLab(t, entropy.Policy{})
		l.worker("w", 2, entropy.Resources{"mem": 100, "gpu": entropy.Unit})
		l.setActorSlots("w", 2)
		l.submit("job", time.Hour, entropy.JobSpec{Resources: mem(20)})
		l.submit("mem", time.Hour, entropy.JobSpec{Name: "mem/", Resources: mem(60)})
		l.submit("gpu", time.Hour, entropy.JobSpec{Name: "gpu/", Resources: gpus(1)})
		l.submit("plain", time.Hour, ofKind("", "plain"))
		l.wantClaim("w", 9, "gpu mem plain job")
		if l.p.SetPolicy(&c.policy, l.now); c.spare {
			l.worker("spare", 1, nil)
		}
		l.submit("queued", time.Hour, c.queued)
		for range 2 { // the question changes nothing
			if got := l.rivals(); got != c.want {
				t.Errorf("%s: the rivals are %q, want %q", name, got, c.want)
			}
		}
		l.wantClaim("w", 9, "")
	}
}

func TestRivalsExaminesEveryGroupInTurn(t *testing.T) {
	l := newLab(t, entropy.Policy{})
	l.worker("w", 1, nil)
	l.submit("x", time.Hour, runner)
	l.wantClaim("w", 1, "x")
	for i := range 2 * maxRivalGroups {
		l.submit(fmt.Sprint("j", i), time.Hour, entropy.JobSpec{Handler: fmt.Sprint("absent", i)})
	}
	l.submit("job", time.Hour, entropy.JobSpec{})
	if got := l.rivals() + l.rivals() + l.rivals(); !strings.Contains(got, "x") {
		t.Error("the last group is never examined")
	}
}

func BenchmarkRivals(b *testing.B) {
	l := newLab(b, entropy.Policy{})
	for i := range 100 {
		w := l.worker(fmt.Sprint("w", i), 4, entropy.Resources{"mem": 1000})
		l.submit(fmt.Sprint("r", i), time.Hour, ofKind("", fmt.Sprint(i)))
		l.claim(w.ID, 1)
	}
	for i := range 100_000 {
		l.submit(fmt.Sprint("j", i), time.Hour, entropy.JobSpec{Resources: entropy.Resources{"mem": entropy.Amount(1 + i%100)}})
	}
	l.claimAll()
	for b.Loop() {
		l.p.Rivals(l.now)
	}
}
