package study

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/actors/sim"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The values of Backfill.Reserved, which selects the queued jobs that later jobs must not delay.
const (
	Nobody    = iota // any job that fits starts
	Strict           // no job overtakes the head of the queue
	First            // the head of the queue has a reservation: EASY (D. Lifka, "The ANL/IBM SP Scheduling System", JSSPP 1995)
	Everybody        // conservative backfilling (A. Mu'alem, D. Feitelson, IEEE TPDS 12(6), 2001)
)

// Backfill configures a policy that plans for all workers and the whole queue at once. Jobs start in arrival order,
// and may overtake only if they delay no reservation. Run times come from the estimates; a job without one counts as
// a week.
type Backfill struct {
	Reserved int
	// Fair orders jobs by their tenant's weighted usage, lowest first. Usage has a half-life of one day.
	Fair bool
	// Pack puts a job where it leaves the fewest GPUs free, then the fewest CPUs. Otherwise it
	// goes to the first worker that has room.
	Pack bool
}

// Planned returns the policy that b describes.
func Planned(b Backfill) Policy {
	return func(time.Time) sim.Planner {
		return &planned{Backfill: b, policy: &entropy.Policy{}, index: map[entropy.WorkerID]int{},
			queued: map[entropy.JobID]*block{}, run: map[entropy.JobID]*block{}, used: map[string]float64{}}
	}
}

// planned makes a plan for all workers whenever something has changed.
type planned struct {
	Backfill
	policy *entropy.Policy
	index  map[entropy.WorkerID]int
	hosts  []*site
	queue  []*block // in arrival order, including removed jobs
	first  int      // index of the first job not removed
	queued map[entropy.JobID]*block
	run    map[entropy.JobID]*block
	stale  bool
	seq    int
	used   map[string]float64 // CPU time by tenant, decayed to fairAt
	fairAt time.Time
}

// site is the planner's view of a worker.
type site struct {
	size, free space
	gpus       node // tracks the free share of each GPU
	away       bool
	runs       []*block
	chosen     []planner.Choice
}

// space is a vector of the resources that a study models.
type space struct {
	slots           int
	cpus, mem, gpus entropy.Amount
}

func (s space) fits(n space) bool {
	return s.slots >= n.slots && s.cpus >= n.cpus && s.mem >= n.mem && s.gpus >= n.gpus
}

func (s space) plus(n space) space {
	return space{s.slots + n.slots, s.cpus + n.cpus, s.mem + n.mem, s.gpus + n.gpus}
}

func (s space) minus(n space) space {
	return space{s.slots - n.slots, s.cpus - n.cpus, s.mem - n.mem, s.gpus - n.gpus}
}

// block is the planner's view of a job: its resources and maximum run time.
type block struct {
	id        entropy.JobID
	tenant    string
	resources entropy.Resources
	need      space
	length    time.Duration
	arrived   time.Time
	seq       int
	gone      bool // removed from the queue

	host      int
	began     time.Time
	gpus      []jobs.GPUShare
	confirmed bool
}

func (b *block) ends() time.Time { return b.began.Add(b.length) }

// SetPolicy implements [sim.Planner].
func (p *planned) SetPolicy(policy *entropy.Policy, _ time.Time) { p.policy = policy }

// SetWorker implements [sim.Planner]. For a known worker it updates only the availability.
func (p *planned) SetWorker(w *jobs.Worker) {
	p.stale = true
	if i, known := p.index[w.ID]; known {
		p.hosts[i].away = !w.Schedulable()
		return
	}
	r := w.Resources
	size := space{w.Capacity(), r[entropy.ResourceCPU], r[jobs.ResourceMemory], r[jobs.ResourceGPU]}
	if size.mem == 0 {
		size.mem = 1 << 62 // unlimited
	}
	p.index[w.ID] = len(p.hosts)
	p.hosts = append(p.hosts, &site{size: size, free: size, gpus: node{gpus: slices.Repeat([]entropy.Amount{entropy.Unit}, int(size.gpus/entropy.Unit))}})
}

// Sync implements [sim.Planner].
func (p *planned) Sync(j *entropy.Job, now time.Time) {
	b := p.run[j.ID]
	switch {
	case b != nil && j.Lease != nil:
		b.confirmed = true
		return
	case b != nil && !b.confirmed && j.State == entropy.Pending:
		return // chosen a moment ago
	case b != nil:
		p.end(b, now)
	}
	if q := p.queued[j.ID]; q != nil {
		q.gone = true
		delete(p.queued, j.ID)
	}
	p.stale = true
	if j.State != entropy.Pending || j.Held {
		return
	}
	r := j.Spec.Resources
	p.seq++
	b = &block{id: j.ID, tenant: j.Spec.Tenant, resources: r,
		need: space{1, r[entropy.ResourceCPU], r[jobs.ResourceMemory], r[jobs.ResourceGPU]}, length: 7 * 24 * time.Hour, arrived: j.CreatedAt, seq: p.seq}
	if d := j.Spec.RunTimeout.D(); d > 0 {
		b.length = d
	}
	at, _ := slices.BinarySearchFunc(p.queue[p.first:], b, func(a, b *block) int { return cmp.Or(a.arrived.Compare(b.arrived), cmp.Compare(a.seq, b.seq)) })
	p.queue = slices.Insert(p.queue, p.first+at, b)
	p.queued[j.ID] = b
}

// begin allocates a job's resources on host h and reports whether it succeeded.
func (p *planned) begin(b *block, h int, now time.Time) bool {
	s := p.hosts[h]
	gpus, ok := s.gpus.shares(b.need.gpus)
	if !ok {
		return false // the free GPU capacity is too fragmented
	}
	b.gone, b.host, b.began, b.gpus, b.confirmed = true, h, now, gpus, false
	delete(p.queued, b.id)
	p.run[b.id] = b
	s.free, s.runs = s.free.minus(b.need), append(s.runs, b)
	for _, g := range gpus {
		s.gpus.gpus[g.Index] -= g.Amount
	}
	s.chosen = append(s.chosen, planner.Choice{ID: b.id, Resources: b.resources, GPUs: gpus})
	return true
}

func (p *planned) end(b *block, now time.Time) {
	s := p.hosts[b.host]
	delete(p.run, b.id)
	s.free, s.runs = s.free.plus(b.need), slices.DeleteFunc(s.runs, func(o *block) bool { return o == b })
	for _, g := range b.gpus {
		s.gpus.gpus[g.Index] += g.Amount
	}
	if p.Fair {
		p.used[b.tenant] += p.cost(b, now)
	}
}

// cost returns a job's CPU time so far, divided by its tenant's weight.
func (p *planned) cost(b *block, now time.Time) float64 {
	return now.Sub(b.began).Seconds() * float64(max(b.need.cpus, entropy.Unit)) / p.policy.Weight(b.tenant)
}

// order returns the queue in scheduling order.
func (p *planned) order(now time.Time) []*block {
	for p.first < len(p.queue) && p.queue[p.first].gone {
		p.first++
	}
	if 2*len(p.queued) < len(p.queue)-p.first || 2*p.first > len(p.queue) {
		p.queue, p.first = slices.DeleteFunc(p.queue, func(b *block) bool { return b.gone }), 0
	}
	if !p.Fair {
		return p.queue[p.first:]
	}
	const halfLife = 24 * time.Hour
	passed := math.Exp2(-now.Sub(p.fairAt).Seconds() / halfLife.Seconds())
	p.fairAt = now
	had := make(map[string]float64, len(p.used))
	for t := range p.used {
		p.used[t] *= passed
		had[t] = p.used[t]
	}
	for _, b := range p.run {
		had[b.tenant] += p.cost(b, now)
	}
	all := slices.Clone(p.queue[p.first:])
	slices.SortStableFunc(all, func(a, b *block) int { return cmp.Compare(had[a.tenant], had[b.tenant]) })
	return all
}

// place returns the worker where a job goes now, or −1.
func (p *planned) place(b *block, allowed func(h int) bool) int {
	best := -1
	for h, s := range p.hosts {
		if s.away || !s.free.fits(b.need) || !allowed(h) {
			continue
		}
		if !p.Pack {
			return h
		}
		if best < 0 || cmp.Or(cmp.Compare(s.free.gpus, p.hosts[best].free.gpus), cmp.Compare(s.free.cpus, p.hosts[best].free.cpus)) < 0 {
			best = h
		}
	}
	return best
}

// plan chooses the jobs to start on all workers.
func (p *planned) plan(now time.Time) {
	if p.Reserved == Everybody {
		p.conserve(now)
		return
	}
	slots := 0
	for _, s := range p.hosts {
		if !s.away {
			slots += s.free.slots
		}
	}
	anywhere := func(int) bool { return true }
	allowed, reserved := anywhere, -1
	var until time.Time
	var spare space
	for _, b := range p.order(now) {
		if b.gone {
			continue
		}
		if slots == 0 {
			return
		}
		if reserved >= 0 {
			allowed = func(h int) bool { return h != reserved || !now.Add(b.length).After(until) || spare.fits(b.need) }
		}
		if h := p.place(b, allowed); h >= 0 && p.begin(b, h, now) {
			if h == reserved && b.ends().After(until) {
				spare = spare.minus(b.need)
			}
			slots--
			continue
		}
		switch {
		case p.Reserved == Strict && slices.ContainsFunc(p.hosts, func(s *site) bool { return !s.away && s.size.fits(b.need) }):
			return
		case p.Reserved == First && reserved < 0:
			reserved, until, spare = p.shadow(b, now)
		}
	}
}

// shadow returns the earliest host and time at which a job can start if all running jobs use their full estimates,
// and the capacity that would remain there.
func (p *planned) shadow(b *block, now time.Time) (host int, at time.Time, spare space) {
	host = -1
	for h, s := range p.hosts {
		if s.away || !s.size.fits(b.need) {
			continue
		}
		runs := slices.SortedStableFunc(slices.Values(s.runs), func(a, b *block) int { return a.ends().Compare(b.ends()) })
		free, when := s.free, now
		for i := 0; i < len(runs) && (!free.fits(b.need) || !runs[i].ends().After(when)); i++ {
			free = free.plus(runs[i].need)
			if e := runs[i].ends(); e.After(when) {
				when = e
			}
		}
		if host < 0 || when.Before(at) {
			host, at, spare = h, when, free.minus(b.need)
		}
	}
	return host, at, spare
}

// step is one point of a worker's availability profile: its free capacity from a given time onward.
type step struct {
	at   time.Time
	free space
}

// conserve gives each queued job, in order, the earliest start that delays no job ahead of it.
func (p *planned) conserve(now time.Time) {
	profiles := make([][]step, len(p.hosts))
	for h, s := range p.hosts {
		profiles[h] = []step{{now, s.free}}
		for _, b := range slices.SortedStableFunc(slices.Values(s.runs), func(a, b *block) int { return a.ends().Compare(b.ends()) }) {
			last := profiles[h][len(profiles[h])-1]
			if e := b.ends(); e.After(last.at) {
				profiles[h] = append(profiles[h], step{e, last.free.plus(b.need)})
			} else {
				profiles[h][len(profiles[h])-1].free = last.free.plus(b.need)
				if last.at.Equal(now) { // the job has exceeded its estimate and still holds its resources
					profiles[h][0].free = s.free
					profiles[h] = append(profiles[h], step{now.Add(time.Second), last.free.plus(b.need)})
				}
			}
		}
	}
	for _, b := range p.order(now) {
		if b.gone {
			continue
		}
		host, at := -1, 0
		for h, s := range p.hosts {
			if s.away || !s.size.fits(b.need) {
				continue
			}
			i := earliest(profiles[h], b)
			if host < 0 || profiles[h][i].at.Before(profiles[host][at].at) {
				host, at = h, i
			}
		}
		if host < 0 {
			continue
		}
		begin := profiles[host][at].at
		profiles[host] = reserve(profiles[host], at, b)
		if begin.Equal(now) {
			p.begin(b, host, now)
		}
	}
}

// earliest returns the index of the first step from which a job fits for its whole duration.
func earliest(profile []step, b *block) int {
	for i := range profile {
		end, fits := profile[i].at.Add(b.length), true
		for k := i; k < len(profile) && profile[k].at.Before(end) && fits; k++ {
			fits = profile[k].free.fits(b.need)
		}
		if fits {
			return i
		}
	}
	return len(profile) - 1
}

// reserve subtracts a job's resources from the profile for its duration, starting at the given index.
func reserve(profile []step, from int, b *block) []step {
	end := profile[from].at.Add(b.length)
	for i := from; ; i++ {
		if i == len(profile) || profile[i].at.After(end) { // insert a step at the job's end
			before := profile[i-1].free.plus(b.need)
			return slices.Insert(profile, i, step{end, before})
		}
		if profile[i].at.Equal(end) {
			return profile
		}
		profile[i].free = profile[i].free.minus(b.need)
	}
}

// Undo implements [sim.Planner].
func (p *planned) Undo(id entropy.JobID, now time.Time) {
	if b := p.run[id]; b != nil && !b.confirmed {
		p.end(b, now)
	}
	p.stale = true
}

// Worthwhile reports whether Pick might return a job for the worker: the plan must be recomputed, or it has jobs for
// that worker.
func (p *planned) Worthwhile(w entropy.WorkerID) bool {
	return p.stale || len(p.hosts[p.index[w]].chosen) > 0
}

// Settled is called after every worker has been offered the queue.
func (*planned) Settled() {}

// Pick implements [sim.Planner].
func (p *planned) Pick(w entropy.WorkerID, want int, now time.Time) []planner.Choice {
	if p.stale {
		p.stale = false
		p.plan(now)
	}
	s := p.hosts[p.index[w]]
	n := min(want, len(s.chosen))
	out := slices.Clone(s.chosen[:n])
	s.chosen = s.chosen[n:]
	return out
}

// Reserve implements [sim.Planner]. It does nothing, because reservations are part of the plan.
func (*planned) Reserve(time.Time) {}

// Preemptions implements [sim.Planner].
func (*planned) Preemptions(time.Time) []planner.Preemption { return nil }
