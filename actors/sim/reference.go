package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// reference is the simplest planner that satisfies all placement invariants. It scans the whole queue on each call.
type reference struct {
	policy  *entropy.Policy
	own     bool                                           // it uses a custom order
	strict  bool                                           // no job may overtake the first one that is waiting for capacity
	before  func(p *entropy.Policy, a, b *entropy.Job) int // the queue order
	workers []*jobs.Worker
	known   map[entropy.JobID]uint64 // newest version of each job
	queue   []*entropy.Job           // in order
	taken   []taken
}

// taken is the capacity that a job holds on a worker. Its assignment is "" if the planner has chosen the job but the
// lease is not confirmed yet.
type taken struct {
	job        *entropy.Job
	assignment entropy.AssignmentID
	worker     entropy.WorkerID
	resources  entropy.Resources
	gpus       []jobs.GPUShare
	rank       int // member rank in a multi-node job
}

// NewReference returns a planner that orders jobs by a static key of waiting time and priority (J-8), within the limits
// of slots, resources, queues, tenants and concurrency keys (J-9, H-9). It ignores tenant weights, gates and
// reservations.
func NewReference(time.Time) Planner { return newOrdered(byKey) }

// NewOrdered returns a constructor like [NewReference] with a custom queue order. If strict is set, no job may
// overtake the first one that is waiting for capacity.
func NewOrdered(strict bool, before func(p *entropy.Policy, a, b *entropy.Job) int) func(time.Time) Planner {
	return func(time.Time) Planner {
		r := newOrdered(before)
		r.own, r.strict = true, strict
		return r
	}
}

// orders reports whether a planner uses a custom order, and whether that is strict.
func orders(p Planner) (own, strict bool) {
	if m, ok := p.(mutantPlanner); ok {
		p = m.Planner
	}
	if o, ok := p.(interface{ Order() (own, strict bool) }); ok {
		return o.Order()
	}
	return false, false
}

// Order reports whether r uses a custom order, and whether that is strict.
func (r *reference) Order() (own, strict bool) { return r.own, r.strict }

// newOrdered returns a reference planner with the given queue order.
func newOrdered(before func(p *entropy.Policy, a, b *entropy.Job) int) *reference {
	return &reference{policy: &entropy.Policy{}, before: before, known: make(map[entropy.JobID]uint64)}
}

// key is the place of a job in the queue; the smallest goes first.
func key(p *entropy.Policy, j *entropy.Job) int64 {
	return planner.Key(*j.EligibleAt, j.Priority(), p.AgingStepOrDefault())
}

func byKey(p *entropy.Policy, a, b *entropy.Job) int { return cmp.Compare(key(p, a), key(p, b)) }

func (r *reference) order(a, b *entropy.Job) int {
	if c := r.before(r.policy, a, b); c != 0 {
		return c
	}
	return cmp.Compare(a.ID, b.ID)
}

// SetPolicy implements [Planner].
func (r *reference) SetPolicy(p *entropy.Policy, _ time.Time) {
	r.policy = p
	slices.SortFunc(r.queue, r.order)
}

// SetWorker implements [Planner].
func (r *reference) SetWorker(w *jobs.Worker) {
	i := slices.IndexFunc(r.workers, func(o *jobs.Worker) bool { return o.ID == w.ID })
	if i < 0 {
		r.workers = append(r.workers, w)
		return
	}
	r.workers[i] = w
}

// Sync implements [Planner].
func (r *reference) Sync(j *entropy.Job, _ time.Time) {
	if j.Version < r.known[j.ID] {
		return
	}
	r.known[j.ID] = j.Version
	is := func(o *entropy.Job) bool { return o.ID == j.ID }
	i := slices.IndexFunc(r.taken, func(t taken) bool { return t.job.ID == j.ID })
	if i >= 0 && r.taken[i].assignment == "" && j.State == entropy.Pending {
		return // chosen a moment ago
	}
	r.taken = slices.DeleteFunc(r.taken, func(t taken) bool { return t.job.ID == j.ID })
	r.queue = slices.DeleteFunc(r.queue, is)
	switch {
	case j.Lease != nil && j.Spec.Nodes != nil:
		for rank, m := range j.Members() {
			r.taken = append(r.taken, taken{j, m.AssignmentID, m.WorkerID, m.Resources, m.GPUs, rank})
		}
	case j.Lease != nil:
		l := j.Lease
		r.taken = append(r.taken, taken{j, l.AssignmentID, l.WorkerID, l.Resources, l.GPUs, 0})
	case j.State == entropy.Pending && !j.Held:
		at, _ := slices.BinarySearchFunc(r.queue, j, r.order)
		r.queue = slices.Insert(r.queue, at, j)
	}
}

// Undo implements [Planner].
func (r *reference) Undo(id entropy.JobID, _ time.Time) {
	r.taken = slices.DeleteFunc(r.taken, func(t taken) bool { return t.job.ID == id && t.assignment == "" })
}

// Pick implements [Planner].
func (r *reference) Pick(id entropy.WorkerID, n int, _ time.Time) []planner.Choice {
	i := slices.IndexFunc(r.workers, func(w *jobs.Worker) bool { return w.ID == id })
	if i < 0 || !r.workers[i].Schedulable() || len(r.queue) == 0 {
		return nil
	}
	room := r.room(r.workers[i])
	var out []planner.Choice
	for at := 0; at < len(r.queue) && len(out) < n && (room.slots > 0 || room.actorSlots > 0); {
		j := r.queue[at]
		ch, ok := room.fits(j)
		if !ok {
			if r.strict && r.blocked(j) {
				return out
			}
			at++
			continue
		}
		room.spend(j, ch.Resources, ch.GPUs)
		out = append(out, ch)
		r.taken = append(r.taken, taken{j, "", id, ch.Resources, ch.GPUs, 0})
		r.queue = slices.Delete(r.queue, at, at+1)
	}
	return out
}

// blocked reports whether a job is waiting only because no eligible worker has free capacity.
func (r *reference) blocked(j *entropy.Job) bool {
	if r.limited(j) {
		return false
	}
	one := false
	for _, w := range r.workers {
		if !w.Schedulable() || j.Excludes(w.ID) || !able(w, &j.Spec) {
			continue
		}
		if _, ok := r.room(w).fits(j); ok {
			return false // it can run on w
		}
		one = true
	}
	return one
}

// Reserve implements [Planner]: nothing is reserved.
func (*reference) Reserve(time.Time) {}

// room is a worker's free capacity, subject to the fleet-wide limits.
type room struct {
	r     *reference
	w     *jobs.Worker
	slots int
	free  entropy.Resources
	gpus  []entropy.Amount // free, by index

	actorSlots int               // free; runners fill these first
	seated     map[[2]string]int // the actor slots in use, by tenant and kind
}

func actorKindOf(j *entropy.Job) [2]string { return [2]string{j.TenantName(), j.RunnerOf()} }

func (r *reference) room(w *jobs.Worker) *room {
	m := &room{r: r, w: w, slots: w.Capacity(), free: maps.Clone(w.Resources), gpus: make([]entropy.Amount, int(w.Resources[jobs.ResourceGPU]/entropy.Unit))}
	m.actorSlots, m.seated = actorslots.Usable(w), map[[2]string]int{}
	for i := range m.gpus {
		m.gpus[i] = entropy.Unit
	}
	for i := range r.taken {
		if t := &r.taken[i]; t.worker == w.ID {
			m.spend(t.job, t.resources, t.gpus)
		}
	}
	return m
}

func (m *room) hasActorSlot(j *entropy.Job) bool {
	return j.RunnerOf() != "" && m.actorSlots > 0 && m.seated[actorKindOf(j)] < actorslots.PerKind(actorslots.Usable(m.w))
}

func (m *room) spend(j *entropy.Job, res entropy.Resources, gpus []jobs.GPUShare) {
	if m.hasActorSlot(j) {
		m.actorSlots--
		m.seated[actorKindOf(j)]++
	} else {
		m.slots--
	}
	for name, n := range res {
		m.free[name] -= n
	}
	for _, g := range gpus {
		if g.Index < len(m.gpus) {
			m.gpus[g.Index] -= g.Amount
		}
	}
}

// count returns the number of leased or chosen jobs that satisfy f.
func (r *reference) count(f func(j *entropy.Job) bool) (n int) {
	for i := range r.taken {
		if r.taken[i].rank == 0 && f(r.taken[i].job) {
			n++
		}
	}
	return n
}

// limited reports whether a tenant limit, queue limit or concurrency key keeps a job waiting.
func (r *reference) limited(j *entropy.Job) bool {
	q := r.policy.Queues[j.Spec.Queue]
	k := j.Spec.ConcurrencyKey
	t := r.policy.Tenants[j.TenantName()]
	mates := func(o *entropy.Job) bool { return o.TenantName() == j.TenantName() }
	if t.MaxRunning > 0 && r.count(mates) >= t.MaxRunning {
		return true
	}
	if ask := asksGPUs(j); t.MaxGPUs > 0 && ask > 0 {
		for i := range r.taken {
			if mates(r.taken[i].job) {
				ask += r.taken[i].resources[jobs.ResourceGPU]
			}
		}
		if ask > t.MaxGPUs {
			return true
		}
	}
	return q.Paused || q.MaxRunning > 0 && r.count(func(o *entropy.Job) bool { return o.Spec.Queue == j.Spec.Queue }) >= q.MaxRunning ||
		k != "" && r.count(func(o *entropy.Job) bool { return o.Spec.ConcurrencyKey == k }) > 0
}

// asksGPUs returns the most GPUs that a job may hold. For a multi-node job it assumes the minimum number of hosts.
func asksGPUs(j *entropy.Job) (most entropy.Amount) {
	for _, n := range j.Spec.Needs() {
		most = max(most, n.Resources[jobs.ResourceGPU])
	}
	if n := j.Spec.Nodes; n != nil {
		most *= entropy.Amount(n.Fewest())
	}
	return most
}

// fits returns a job's allocation if it can run on this worker now.
func (m *room) fits(j *entropy.Job) (planner.Choice, bool) {
	if m.slots <= 0 && !m.hasActorSlot(j) || j.Held || j.Excludes(m.w.ID) || m.r.limited(j) {
		return planner.Choice{}, false
	}
	if len(j.Spec.AnyOf) == 0 {
		return m.satisfies(j, &entropy.Need{Require: j.Spec.Require, Resources: j.Spec.Resources})
	}
	for _, need := range j.Spec.Needs() {
		if ch, ok := m.satisfies(j, &need); ok {
			return ch, true
		}
	}
	return planner.Choice{}, false
}

func (m *room) satisfies(j *entropy.Job, need *entropy.Need) (planner.Choice, bool) {
	if !offers(m.w, &j.Spec, need) || !m.free.Fits(need.Resources) {
		return planner.Choice{}, false
	}
	gpus, ok := m.shares(need.Resources[jobs.ResourceGPU])
	return planner.Choice{ID: j.ID, Resources: need.Resources, GPUs: gpus}, ok
}

// shares allocates GPUs: whole ones by lowest index, and a fraction by best fit.
func (m *room) shares(n entropy.Amount) ([]jobs.GPUShare, bool) {
	if n == 0 {
		return nil, true
	}
	var out []jobs.GPUShare
	if n < entropy.Unit {
		best := -1
		for i, free := range m.gpus {
			if free >= n && (best < 0 || free < m.gpus[best]) {
				best = i
			}
		}
		if best < 0 {
			return nil, false
		}
		return append(out, jobs.GPUShare{Index: best, Amount: n}), true
	}
	for i, free := range m.gpus {
		if free == entropy.Unit && len(out) < int(n/entropy.Unit) {
			out = append(out, jobs.GPUShare{Index: i, Amount: entropy.Unit})
		}
	}
	return out, len(out) == int(n/entropy.Unit)
}

// offers reports whether a worker has the labels and handler that a job needs. It ignores resources.
func offers(w *jobs.Worker, s *entropy.JobSpec, need *entropy.Need) bool {
	for k, want := range need.Require {
		if got, ok := w.Labels[k]; !ok || got != want {
			return false
		}
	}
	return s.Handler == "" || slices.Contains(w.Handlers, s.Handler)
}

// able reports whether a worker could run a job when it is idle.
func able(w *jobs.Worker, s *entropy.JobSpec) bool {
	if len(s.AnyOf) == 0 {
		return offers(w, s, &entropy.Need{Require: s.Require}) && w.Resources.Fits(s.Resources)
	}
	return slices.ContainsFunc(s.Needs(), func(n entropy.Need) bool { return offers(w, s, &n) && w.Resources.Fits(n.Resources) })
}

// Preemptions implements [Planner]. For the first urgent job that fits nowhere, it returns the lowest-priority attempt
// whose end would make room. Only one preemption is in progress at a time.
func (r *reference) Preemptions(time.Time) []planner.Preemption {
	limit := r.policy.PreemptPriority
	urgent := func(j *entropy.Job) bool { return j.Spec.Priority >= *limit && j.Spec.ConcurrencyKey == "" }
	if limit == nil || !slices.ContainsFunc(r.queue, urgent) ||
		slices.ContainsFunc(r.taken, func(t taken) bool { return t.assignment == "" || t.job.PreemptRequested }) {
		return nil
	}
	var rooms []*room
	for _, w := range r.workers {
		if w.Schedulable() {
			rooms = append(rooms, r.room(w))
		}
	}
	for _, j := range r.queue {
		if !urgent(j) || slices.ContainsFunc(rooms, func(m *room) bool { _, ok := m.fits(j); return ok }) {
			continue
		}
		if t := r.victim(j); t != nil {
			return []planner.Preemption{{Job: t.job.ID, Assignment: t.assignment, Worker: t.worker, For: j.ID}}
		}
	}
	return nil
}

func (r *reference) victim(j *entropy.Job) (best *taken) {
	for i := range r.taken {
		t := &r.taken[i]
		s := &t.job.Spec
		if !s.Preemptible || s.Retry.NoRetry || t.job.State != entropy.Running || t.job.CancelRequested || t.job.Priority() >= j.Spec.Priority {
			continue
		}
		w := r.workers[slices.IndexFunc(r.workers, func(w *jobs.Worker) bool { return w.ID == t.worker })]
		if !w.Schedulable() || j.Excludes(w.ID) || !able(w, &j.Spec) {
			continue
		}
		without := *r
		without.taken = slices.Delete(slices.Clone(r.taken), i, i+1)
		if _, ok := without.room(w).fits(j); ok && (best == nil || t.job.Priority() < best.job.Priority()) {
			best = t
		}
	}
	return best
}
