package study

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/actors/sim"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Policy makes a planner, at the start of a workload.
type Policy func(now time.Time) sim.Planner

// policies holds the built-in policies by name. To add one, use [Ordered] or implement [sim.Planner].
var policies = map[string]Policy{
	"fabric":   sim.NewFabric,
	"fifo":     Ordered(false, byArrival),
	"priority": Ordered(false, byPriority),
	"sjf":      Ordered(false, byEstimate),
	"ljf":      Ordered(false, func(p *entropy.Policy, j *entropy.Job) float64 { return -byEstimate(p, j) }),

	"fcfs":         Planned(Backfill{Reserved: Strict}),
	"easy":         Planned(Backfill{Reserved: First}),
	"conservative": Planned(Backfill{Reserved: Everybody}),
	"fairshare":    Planned(Backfill{Reserved: Nobody, Fair: true}),
	"packing":      Planned(Backfill{Reserved: Nobody, Pack: true}),
}

// PolicyByName returns one of the built-in policies.
//
//	fabric    the production planner: gates, tenant weights, aging, reservations with backfill, preemption
//	fifo      by arrival; any job that fits may start
//	fcfs      by arrival; no job overtakes the head of the queue
//	priority  by arrival and priority with aging; any job that fits may start
//	sjf, ljf  shortest or longest estimate first; any job that fits may start
//	easy, conservative, fairshare, packing  see [Backfill]
func PolicyByName(name string) (Policy, error) {
	if p := policies[name]; p != nil {
		return p, nil
	}
	return nil, entropy.Errorf(entropy.CodeInvalid, "there is no policy %q", name).
		WithHint("the policies are %s", PolicyNames())
}

// PolicyNames returns the names of the built-in policies.
func PolicyNames() string { return strings.Join(slices.Sorted(maps.Keys(policies)), ", ") }

func byArrival(_ *entropy.Policy, j *entropy.Job) float64 { return float64(j.EligibleAt.UnixNano()) }

func byPriority(p *entropy.Policy, j *entropy.Job) float64 {
	return float64(planner.Key(*j.EligibleAt, j.Priority(), p.AgingStepOrDefault()))
}

// byEstimate returns a job's estimated run time in seconds, or a week if it has none.
func byEstimate(_ *entropy.Policy, j *entropy.Job) float64 {
	if d := j.Spec.RunTimeout; d > 0 {
		return d.D().Seconds()
	}
	return (7 * 24 * time.Hour).Seconds()
}

// Ordered returns a policy that gives each worker the job with the smallest key among those that fit, breaking ties by
// submission order. If strict is set, nothing starts until the head of the queue fits. The policy considers only slots,
// resources and GPUs. A decision takes time proportional to the number of distinct resource requests.
func Ordered(strict bool, key func(p *entropy.Policy, j *entropy.Job) float64) Policy {
	whole := sim.NewOrdered(strict, func(p *entropy.Policy, a, b *entropy.Job) int { return cmp.Compare(key(p, a), key(p, b)) })
	return func(now time.Time) sim.Planner {
		return &keyed{Planner: whole(now),
			fast: &ordered{strict: strict, key: key, policy: &entropy.Policy{}, classes: make(map[string]*class), queued: make(map[entropy.JobID]*entry),
				nodes: make(map[entropy.WorkerID]*node), held: make(map[entropy.JobID]hold)}}
	}
}

// keyed holds two planners that sort the queue by the same key. The embedded one enforces all placement constraints and
// is for the fault simulator. The fast one is for studies.
type keyed struct {
	sim.Planner
	fast *ordered
}

func (k *keyed) lean() sim.Planner { return k.fast }

// Order reports that k uses a custom order, and whether that is strict.
func (k *keyed) Order() (own, strict bool) { return true, k.fast.strict }

type ordered struct {
	strict  bool
	key     func(p *entropy.Policy, j *entropy.Job) float64
	policy  *entropy.Policy
	classes map[string]*class
	order   []*class // in order of appearance
	queued  map[entropy.JobID]*entry
	nodes   map[entropy.WorkerID]*node
	held    map[entropy.JobID]hold
	seq     uint64
}

// class is the queue of jobs with the same resource request.
type class struct {
	need  entropy.Resources
	jobs  entries
	fresh bool // a job was added since the last Settled
}

type entry struct {
	id    entropy.JobID
	key   float64
	seq   uint64
	pos   int
	class *class
}

// node is a worker's free capacity.
type node struct {
	slots int
	free  entropy.Resources
	gpus  []entropy.Amount
	fresh bool // capacity was freed since the last Offered
	away  bool
}

// hold is a job's allocation.
type hold struct {
	node      *node
	resources entropy.Resources
	gpus      []jobs.GPUShare
	confirmed bool
}

// SetPolicy implements [sim.Planner].
func (o *ordered) SetPolicy(p *entropy.Policy, _ time.Time) { o.policy = p }

// SetWorker implements [sim.Planner]. For a known worker it updates only the availability.
func (o *ordered) SetWorker(w *jobs.Worker) {
	if n := o.nodes[w.ID]; n != nil {
		n.away, n.fresh = !w.Schedulable(), true
		return
	}
	n := &node{slots: w.Capacity(), free: maps.Clone(w.Resources), gpus: make([]entropy.Amount, w.Resources[jobs.ResourceGPU]/entropy.Unit), fresh: true}
	for i := range n.gpus {
		n.gpus[i] = entropy.Unit
	}
	o.nodes[w.ID] = n
}

// Sync implements [sim.Planner].
func (o *ordered) Sync(j *entropy.Job, _ time.Time) {
	h, holds := o.held[j.ID]
	switch {
	case j.Lease != nil && holds:
		h.confirmed = true
		o.held[j.ID] = h
		return
	case holds && !h.confirmed && j.State == entropy.Pending:
		return // chosen a moment ago
	case holds:
		o.release(j.ID, h)
	}
	if e := o.queued[j.ID]; e != nil {
		o.dequeue(e)
	}
	if j.State == entropy.Pending && !j.Held {
		o.enqueue(j)
	}
}

func (o *ordered) enqueue(j *entropy.Job) {
	c := o.class(j.Spec.Resources)
	o.seq++
	e := &entry{id: j.ID, key: o.key(o.policy, j), seq: o.seq, class: c}
	o.queued[j.ID] = e
	heap.Push(&c.jobs, e)
	c.fresh = true
}

func (o *ordered) dequeue(e *entry) {
	heap.Remove(&e.class.jobs, e.pos)
	delete(o.queued, e.id)
}

func (o *ordered) class(need entropy.Resources) *class {
	name := need.String()
	c := o.classes[name]
	if c == nil {
		c = &class{need: need}
		o.classes[name] = c
		o.order = append(o.order, c)
	}
	return c
}

func (o *ordered) release(id entropy.JobID, h hold) {
	h.node.change(h.resources, h.gpus, 1)
	h.node.fresh = true
	delete(o.held, id)
}

func (n *node) change(res entropy.Resources, gpus []jobs.GPUShare, sign int) {
	n.slots += sign
	for name, amount := range res {
		n.free[name] += entropy.Amount(sign) * amount
	}
	for _, g := range gpus {
		n.gpus[g.Index] += entropy.Amount(sign) * g.Amount
	}
}

// Undo implements [sim.Planner].
func (o *ordered) Undo(id entropy.JobID, _ time.Time) {
	if h, ok := o.held[id]; ok && !h.confirmed {
		o.release(id, h)
	}
}

// Pick implements [sim.Planner].
func (o *ordered) Pick(w entropy.WorkerID, want int, _ time.Time) (out []planner.Choice) {
	n := o.nodes[w]
	for len(out) < want && n.slots > 0 && !n.away {
		e := o.next(n)
		if e == nil {
			return out
		}
		gpus, ok := n.shares(e.class.need[jobs.ResourceGPU])
		if !ok || !n.free.Fits(e.class.need) {
			return out // strict: the head of the queue does not fit here
		}
		o.dequeue(e)
		n.change(e.class.need, gpus, -1)
		o.held[e.id] = hold{node: n, resources: e.class.need, gpus: gpus}
		out = append(out, planner.Choice{ID: e.id, Resources: e.class.need, GPUs: gpus})
	}
	return out
}

// next returns the first job that fits n or, if strict, the head of the queue.
func (o *ordered) next(n *node) (best *entry) {
	for _, c := range o.order {
		if len(c.jobs) == 0 || best != nil && !c.jobs[0].before(best) {
			continue
		}
		if !o.strict {
			if _, ok := n.shares(c.need[jobs.ResourceGPU]); !ok || !n.free.Fits(c.need) {
				continue
			}
		}
		best = c.jobs[0]
	}
	return best
}

// shares allocates GPUs: whole ones by lowest index, and a fraction by best fit.
func (n *node) shares(amount entropy.Amount) (out []jobs.GPUShare, ok bool) {
	if amount == 0 {
		return nil, true
	}
	if amount < entropy.Unit {
		best := -1
		for i, free := range n.gpus {
			if free >= amount && (best < 0 || free < n.gpus[best]) {
				best = i
			}
		}
		return []jobs.GPUShare{{Index: best, Amount: amount}}, best >= 0
	}
	for i, free := range n.gpus {
		if free == entropy.Unit && len(out) < int(amount/entropy.Unit) {
			out = append(out, jobs.GPUShare{Index: i, Amount: entropy.Unit})
		}
	}
	return out, len(out) == int(amount/entropy.Unit)
}

// Worthwhile reports whether Pick might return a job for the worker: since it was last offered the queue, capacity was
// freed or a job was added.
func (o *ordered) Worthwhile(w entropy.WorkerID) bool {
	return o.nodes[w].fresh || slices.ContainsFunc(o.order, func(c *class) bool { return c.fresh })
}

// Settled is called after every worker has been offered the queue.
func (o *ordered) Settled() {
	for _, c := range o.order {
		c.fresh = false
	}
}

// Offered is called after one worker was offered the queue. If it got a job, the new head of the queue may fit other
// workers.
func (o *ordered) Offered(w entropy.WorkerID, got bool) {
	o.nodes[w].fresh = false
	if got && o.strict {
		for _, n := range o.nodes {
			n.fresh = true
		}
	}
}

// Reserve implements [sim.Planner]. It does nothing.
func (*ordered) Reserve(time.Time) {}

// Preemptions implements [sim.Planner].
func (*ordered) Preemptions(time.Time) []planner.Preemption { return nil }

func (e *entry) before(o *entry) bool { return e.key < o.key || e.key == o.key && e.seq < o.seq }

type entries []*entry

func (h entries) Len() int           { return len(h) }
func (h entries) Less(i, j int) bool { return h[i].before(h[j]) }
func (h entries) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos, h[j].pos = i, j
}

func (h *entries) Push(x any) {
	e := x.(*entry)
	e.pos = len(*h)
	*h = append(*h, e)
}

func (h *entries) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return last
}
