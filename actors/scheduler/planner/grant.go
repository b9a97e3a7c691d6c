package planner

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A worker that succeeds at short jobs gets the next ones as grants: jobs that it queues locally and starts without
// asking; see [jobs.Grant]. A worker's grants for one kind of job form a pool. Some grants in a pool hold capacity,
// like any lease. The others wait, and each takes over the capacity of one that ends. The number of grants that hold
// capacity is also the most that the worker runs at once, so slots, resources, limits and fair share need no special
// rules.

const (
	shortJob    = 1.0 // longest mean run time, in seconds, at which jobs are granted
	grantAfter  = 4   // successes that a worker needs with a kind of job before it gets grants
	grantSpan   = 0.3 // seconds of work queued in a pool, in addition to one job per slot
	maxWaiting  = 512 // limit on the waiting grants of a pool
	creditDecay = 0.5 // time constant, in seconds, of the decay of pool.credit
	poolMemory  = 2.0 // seconds after which successes no longer count
)

// jobKind identifies jobs that probably have similar run times and can reuse each other's capacity.
type jobKind struct {
	group  *group // nil if the job cannot be granted
	array  entropy.JobID
	poolID string // each Python pool has its own functions, files and interpreters
	calls  string // the name of a Python pool's limit, which a grant takes over too
}

func (e entry) kind() jobKind {
	if e.grantable && e.lane != nil && e.lane.key.calls && e.group.interchangeable() {
		return jobKind{group: e.group, poolID: e.poolID, calls: e.lane.key.name}
	}
	if !e.grantable || !e.mayBeEarmarked() {
		return jobKind{}
	}
	if array := withoutIndex(e.name); array != e.name {
		return jobKind{group: e.group, poolID: e.poolID, array: array}
	}
	return jobKind{group: e.group, poolID: e.poolID}
}

// pool is a worker's grants of one kind, and its recent results with that kind.
type pool struct {
	kind    jobKind // zero for a pool restored after a restart; such a pool gets no more grants
	number  uint32
	node    *node
	slots   int      // number of grants that hold capacity; at least 1 while any wait
	widest  int      // the largest Grant.Slots among the grants restored after a restart
	waiting []*lease // the oldest first
	level   int16    // priority of the newest waiting grant
	key     int64    // sort key of that grant

	successes int     // number of recent successes; a failure at least halves it
	credit    float64 // count of successes with exponential decay, as of the newest success
	mean      float64 // mean run time of the successes, in seconds
	last      float64 // time of the last success, in seconds since Planner.origin
}

// SetGrants tells the planner whether a worker accepts grants, which are jobs to queue locally.
func (p *Planner) SetGrants(w entropy.WorkerID, accepts bool) {
	if n := p.workers[w]; n != nil {
		n.acceptsGrants = accepts
	}
}

// trusted returns the worker's pool for jobs of kind k if the worker may queue more of them, and otherwise nil. Above
// all, its recent jobs of that kind must have been short and successful.
func (p *Planner) trusted(n *node, k jobKind) *pool {
	o := n.pool(k)
	if o == nil || !n.acceptsGrants || !n.takesEarmarks() || o.successes < grantAfter || o.mean > shortJob || p.now-o.last > poolMemory ||
		p.brakeOn(n, k.group) != nil {
		return nil
	}
	return o
}

func (n *node) pool(k jobKind) *pool {
	for _, o := range n.pools {
		if o.kind == k && k.group != nil {
			return o
		}
	}
	return nil
}

// window returns how many jobs may wait in this local queue of a worker: one per slot, plus grantSpan seconds of work.
// It is capped at maxWaiting, and at 2*o.credit, which is about the number of jobs that succeeded in the last second.
func (o *pool) window() int {
	return int(min(2*o.credit, float64(o.slots)*(1+grantSpan/max(o.mean, 1e-6)), maxWaiting))
}

func (o *pool) grant() jobs.Grant { return jobs.Grant{Pool: o.number, Slots: o.slots} }

// learn updates the worker's success count and mean run time for this kind of job when a lease ends. They decide how
// many such jobs the worker may queue locally.
func (p *Planner) learn(l *lease, j *entropy.Job) {
	if l.kind.group == nil || !l.node.acceptsGrants {
		return
	}
	o, t := l.node.pool(l.kind), j.LastAttempt()
	if o == nil {
		// Derive the pool number from the time, so that it differs from those that the worker got before the control
		// plane restarted.
		l.node.lastPool = max(l.node.lastPool+1, uint32(p.time().Unix()))
		o = p.addPool(&pool{kind: l.kind, node: l.node, number: l.node.lastPool})
	}
	switch {
	case t != nil && t.End == jobs.EndFailed:
		o.successes, o.credit = min(o.successes, 4*grantAfter)/2, o.credit/2
	case t == nil || t.End != entropy.EndSucceeded || t.Usage == nil:
		o.successes, o.credit = 0, 0
	default:
		if p.now-o.last > poolMemory {
			o.successes = 0
		}
		o.successes++
		o.credit, o.last = o.credit*math.Exp((o.last-p.now)/creditDecay)+1, p.now
		o.mean += (t.Usage.Wall.D().Seconds() - o.mean) / float64(min(o.successes, 32))
	}
}

// addPool adds a pool to its worker, and forgets those that are no longer used.
func (p *Planner) addPool(o *pool) *pool {
	unused := func(old *pool) bool { return old.slots == 0 && p.now-old.last > poolMemory }
	o.node.pools = append(slices.DeleteFunc(o.node.pools, unused), o)
	return o
}

// Grant chooses up to limit jobs to queue at a worker behind its earlier grants. Call it after [Planner.Pick] has
// served all workers that have room.
func (p *Planner) Grant(w entropy.WorkerID, limit int, now time.Time) (chosen []Choice) {
	at, n := p.tick(now), p.workers[w]
	if n == nil || !slices.ContainsFunc(n.pools, func(o *pool) bool { return o.slots > 0 }) {
		return nil
	}
	for others := 0; len(chosen) < limit; {
		e := p.nextGrant(n)
		if !e.exists() {
			break
		}
		o, g := p.queueFor(n, e), e.group
		if o == nil {
			break
		}
		if len(chosen) == 0 {
			others = p.otherSlots(n, g)
		}
		if p.reachedLimit(o) == nil && len(o.waiting)*others >= g.waiting*o.slots { // leave the other workers their share of a nearly empty queue
			break
		}
		l := p.place(n, e, &g.needs[0], at)
		chosen = append(chosen, Choice{ID: l.job, Waited: e.waited(at), Resources: g.needs[0].Resources, Grant: o.grant(), Edits: int(e.edits)})
		o.level, o.key = e.level, e.key
		p.remove(l.job)
		p.enqueue(o, l)
		if !slices.Contains(p.stocked, o) {
			p.stocked = append(p.stocked, o)
		}
	}
	return chosen
}

// queueFor returns the pool in which a job may wait at a worker now, or nil.
func (p *Planner) queueFor(n *node, e entry) *pool {
	o := p.trusted(n, e.kind())
	if o == nil || o.slots == 0 || len(o.waiting) >= o.window() || p.outranked(n, e) || p.nearLimit(e.group, p.waitingGrants+p.slots) {
		return nil
	}
	return o
}

// nextGrant returns the first job that could wait at a worker. That includes the calls of a Python pool that has reached
// its limit, but only if they can be granted: otherwise they must not hold back other jobs.
func (p *Planner) nextGrant(n *node) entry {
	best := p.firstUnmarked(n)
	for _, o := range n.pools {
		k, g := p.reachedLimit(o), o.kind.group
		if k == nil || k.lanes[g] == nil || !n.able.has(g.index) || !p.allowed(g) {
			continue
		}
		if e := k.lanes[g].waiting.first(); (!best.exists() || e.before(best)) && p.queueFor(n, e) != nil {
			best = e
		}
	}
	return best
}

// reachedLimit returns the limit of the Python pool whose calls o holds, if no more of them may run. Otherwise it returns nil.
func (p *Planner) reachedLimit(o *pool) *concurrency {
	if o.kind.calls == "" {
		return nil
	}
	if k := p.keys[limit{name: o.kind.calls, calls: true}]; k != nil && k.full() {
		return k
	}
	return nil
}

// otherSlots returns how many slots the other workers have that can run a group's jobs.
func (p *Planner) otherSlots(n *node, g *group) (slots int) {
	for _, other := range p.nodes {
		if other != n && other.eligible(g) {
			slots += other.worker.Capacity()
		}
	}
	return slots
}

func (p *Planner) enqueue(o *pool, l *lease) {
	l.pool, l.waits, p.leases[l.job] = o, true, l
	o.waiting = append(o.waiting, l)
	p.waitingGrants++
}

func (p *Planner) dequeue(l *lease) {
	o := l.pool
	if i := slices.Index(o.waiting, l); i == 0 {
		o.waiting[0], o.waiting = nil, o.waiting[1:]
	} else {
		o.waiting = slices.Delete(o.waiting, i, i+1)
	}
	l.waits = false
	p.waitingGrants--
}

// promote allocates capacity to the oldest waiting grant in a pool.
func (p *Planner) promote(o *pool) {
	l := o.waiting[0]
	p.dequeue(l)
	o.slots++
	p.begin(l)
}

// leavePool passes the capacity of a grant that has ended to the pool's next waiting grant.
func (p *Planner) leavePool(o *pool) {
	if o.slots--; len(o.waiting) > 0 {
		o.waiting[0].since = p.time()
		p.promote(o)
	}
}

// restore adds an existing grant to its pool, such as one loaded after a restart.
func (p *Planner) restore(l *lease, g jobs.Grant) {
	n := l.node
	i := slices.IndexFunc(n.pools, func(o *pool) bool { return o.number == g.Pool })
	if i < 0 {
		p.addPool(&pool{node: n, number: g.Pool})
		i, n.lastPool = len(n.pools)-1, max(n.lastPool, g.Pool)
	}
	o := n.pools[i]
	p.enqueue(o, l)
	for o.widest = max(o.widest, g.Slots); o.slots < o.widest && len(o.waiting) > 0; {
		p.promote(o)
	}
}

// recall makes the next call to Recalls list the worker, if it may have locally queued jobs to give back. It also
// resets the worker's success counts, so that it gets no more of them for now.
func (p *Planner) recall(n *node) {
	for _, o := range n.pools {
		if o.successes, o.credit = 0, 0; o.slots > 0 && !slices.Contains(p.recalled, n.worker.ID) {
			p.recalled = append(p.recalled, n.worker.ID)
		}
	}
}

// Recalls returns the workers that must give back the jobs that they have queued locally but not started. The idle
// argument yields the workers that are waiting for jobs.
func (p *Planner) Recalls(idle iter.Seq[entropy.WorkerID]) (workers []entropy.WorkerID) {
	p.stocked = slices.DeleteFunc(p.stocked, func(o *pool) bool {
		if len(o.waiting) > 0 && (p.overtaken(o) || p.reachedLimit(o) == nil && p.couldStart(o.kind.group, idle)) {
			p.recall(o.node)
			return true
		}
		return len(o.waiting) == 0
	})
	workers, p.recalled = p.recalled, nil
	return workers
}

// overtaken reports whether a queued job should get the pool's worker before the jobs that wait in the pool, because it
// is more urgent, is a woken actor or belongs to another tenant. A runner that has an actor slot need not.
func (p *Planner) overtaken(o *pool) bool {
	for _, t := range p.order {
		for _, g := range t.groups {
			if !p.competes(o.node, g) || o.node.fitsActorSlot(g) {
				continue
			}
			if e := g.jobs.first(); t != o.kind.group.tenant || e.level > o.level && e.key < o.key || g.name.woken && e.level >= o.level {
				return true
			}
		}
	}
	return false
}

// couldStart reports whether an idle worker could start a job of group g but has none to take, because the group's
// queue is empty. Jobs that wait in another worker's local queue should then be recalled.
func (p *Planner) couldStart(g *group, idle iter.Seq[entropy.WorkerID]) bool {
	if g.jobs.Len() > 0 || len(p.roomy) == 0 || !p.allowed(g) {
		return false
	}
	for w := range idle {
		if n := p.workers[w]; n != nil && n.eligible(g) && n.reserved == nil && n.fits(g.needs) >= 0 {
			return true
		}
	}
	return false
}
