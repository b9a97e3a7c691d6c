package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

// tenant is the fair-share state of one tenant. Tenants with queued jobs are served in order of virtual time: the
// slot-seconds they have used, divided by their weight (start-time fair queuing: Goyal, Vin, Cheng 1996). A job
// counts as its dominant resource share times the fleet's slots, and as at least one slot (dominant resource
// fairness: Ghodsi et al. 2011).
//
// A job's run time is unknown when it is chosen, so each live lease is charged its usage so far plus a fixed number of
// seconds in advance, which is refunded when it ends. Tenants that always have queued jobs thus get slot-seconds in
// proportion to their weights, regardless of job length, to within one advance per slot.
type tenant struct {
	name   string
	policy service.TenantPolicy
	weight float64
	groups []*group
	queued int
	woken  int // the runners and woken actors among its queued jobs

	running int
	slots   int            // one for each member of its running jobs
	gpus    entropy.Amount // GPUs held by its leases
	loans   *loans

	hours hours // GPU usage this week

	base  float64 // the part of the virtual time that does not come from live leases
	units float64 // slot equivalents held by live leases
	since float64 // sum of units × start time over live leases, in seconds since Planner.origin
	turn  float64 // its virtual time at the last call to inOrder
}

// advance is the number of seconds that a live lease is charged in addition to its usage.
const advance = 10

func (p *Planner) tenant(name string) *tenant {
	t := p.tenants[name]
	if t == nil {
		t = &tenant{name: name, hours: hours{week: p.week}, policy: p.policy.Tenants[name], weight: p.policy.Weight(name)}
		p.tenants[name] = t
		p.order = append(p.order, t)
	}
	return t
}

// seconds returns t as seconds since the planner's origin.
func (p *Planner) seconds(t time.Time) float64 { return t.Sub(p.origin).Seconds() }

// virtual returns the tenant's virtual time: the slot-seconds that it has used, divided by its weight.
func (t *tenant) virtual(now float64) float64 {
	return t.base + (t.units*(now+advance)-t.since)/t.weight
}

// reweigh changes the weight and leaves the virtual time as it is.
func (t *tenant) reweigh(weight, now float64) {
	before := t.virtual(now)
	t.weight = weight
	t.base += before - t.virtual(now)
}

// wake is called when a tenant's queue stops being empty. It advances the tenant's virtual time, so that idle time
// earns no credit.
func (t *tenant) wake(p *Planner) {
	if late := p.clock - t.virtual(p.now); late > 0 {
		t.base += late
	}
}

// open reports whether the tenant's limits allow another job with the given slots and GPUs to start.
func (t *tenant) open(slots int, gpus entropy.Amount, now float64, v level) bool {
	lent := t.loans.credit(v)
	return (t.policy.MaxRunning == 0 || t.running-lent.jobs < t.policy.MaxRunning) && (t.policy.MaxSlots == 0 || t.slots-lent.slots+slots <= t.policy.MaxSlots) &&
		(gpus == 0 || (t.policy.MaxGPUs == 0 || t.gpus+gpus <= t.policy.MaxGPUs) && !t.hours.spent(t.policy.GPUHours, now))
}

func (t *tenant) limited() bool {
	return t.policy.MaxRunning > 0 || t.policy.MaxSlots > 0 || t.policy.MaxGPUs > 0
}

func (t *tenant) charge(l *lease, start float64) {
	t.slots++
	t.gpus += l.gpuAmount
	t.hours.begin(l.gpuAmount, start)
	t.units += l.units
	t.since += l.units * start
}

// settle stops charging for a lease. Its usage stays in the tenant's virtual time only if used is true.
func (t *tenant) settle(l *lease, start, now float64, used bool) {
	t.slots--
	t.gpus -= l.gpuAmount
	t.hours.end(l.gpuAmount, start, now, used)
	t.units -= l.units
	t.since -= l.units * start
	if used {
		t.base += l.units * max(now-start, 0) / t.weight
	}
}

// units returns how many slots a job counts as for fair share: the largest fraction that it needs of any resource in
// the fleet, times the fleet's slots. The result is at least 1.
func (p *Planner) units(n *need) float64 {
	share := 0.0
	for name, a := range n.Resources {
		if total := p.total[name]; total > 0 {
			share = max(share, float64(a)/float64(total))
		}
	}
	return max(1, share*float64(p.slots))
}

// inOrder returns the tenants that have jobs waiting, the next to be served first.
// The result is valid until the next call.
func (p *Planner) inOrder() []*tenant {
	p.waiting = p.waiting[:0]
	for _, t := range p.order {
		if t.queued > 0 {
			t.turn = t.virtual(p.now)
			p.waiting = append(p.waiting, t)
		}
	}
	slices.SortFunc(p.waiting, func(a, b *tenant) int {
		switch {
		case a.turn < b.turn || a.turn == b.turn && a.name < b.name:
			return -1
		default:
			return 1
		}
	})
	return p.waiting
}

// queueState is the planner's state for a named queue.
type queueState struct {
	policy  service.QueuePolicy
	loans   *loans
	running int
}

func (q *queueState) open(v level) bool {
	return !q.policy.Paused && (q.policy.MaxRunning == 0 || q.running-q.loans.credit(v).jobs < q.policy.MaxRunning)
}

func (p *Planner) queue(name string) *queueState {
	q := p.queues[name]
	if q == nil {
		q = &queueState{policy: p.policy.Queues[name]}
		p.queues[name] = q
	}
	return q
}
