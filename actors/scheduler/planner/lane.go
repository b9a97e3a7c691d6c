package planner

import (
	"cmp"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// limit identifies a set of jobs with limited concurrency: those that share a concurrency key, or the members of
// an array or the calls of a Python pool with MaxRunning. Other jobs have the zero limit.
type limit struct {
	name  string // the key, the array's ID, or the pool's tenant and ID
	most  int
	array bool
	calls bool
}

// id identifies the set of jobs, whose limit an edit can change.
func (l limit) id() limit { return limit{name: l.name, array: l.array, calls: l.calls} }

// limitOf returns a job's concurrency limit. If an array member has a concurrency key, the array's own limit can be
// ignored: all members share the key, so only one runs at a time anyway.
func limitOf(s *entropy.JobSpec) limit {
	switch {
	case s.ConcurrencyKey != "":
		return limit{name: s.ConcurrencyKey, most: 1}
	case s.Array != nil && s.Array.MaxRunning > 0:
		return limit{name: string(s.Array.Of), most: s.Array.MaxRunning, array: true}
	case s.Pool != nil && s.Pool.MaxRunning > 0:
		return limit{name: cmp.Or(s.Tenant, jobs.DefaultTenant) + "/" + s.Pool.ID, most: s.Pool.MaxRunning, calls: true}
	}
	return limit{}
}

// concurrency is the state of one limit, across all groups.
type concurrency struct {
	limit
	holders map[entropy.JobID]bool // the jobs that have a lease
	lanes   map[*group]*lane
}

func (k *concurrency) full() bool { return len(k.holders) >= k.most }

// lane holds the jobs of one group that share a concurrency limit. Only its first job is in the group's heap, and
// only while the limit is not reached.
type lane struct {
	key     *concurrency
	head    entry
	waiting jobHeap
}

func (p *Planner) key(of limit) *concurrency {
	k := p.keys[of.id()]
	if k == nil {
		k = &concurrency{limit: of, holders: make(map[entropy.JobID]bool), lanes: make(map[*group]*lane)}
		p.keys[of.id()] = k
	}
	return k
}

// forget drops a key that no job holds or waits for.
func (p *Planner) forget(k *concurrency) {
	if len(k.holders) == 0 && len(k.lanes) == 0 {
		delete(p.keys, k.id())
	}
}

// put queues a job in its group. If the job has a concurrency limit, it goes into the group's separate queue (lane) for
// that limit.
func (p *Planner) put(e entry, key limit) {
	if key.most == 0 {
		e.group.jobs.add(e)
		return
	}
	k := p.key(key)
	if k.most != key.most { // the array was edited
		k.most, p.all = key.most, true
		for g, l := range k.lanes {
			l.settle(g)
		}
	}
	e = p.queued.own(e)
	e.lane = k.lanes[e.group]
	if e.lane == nil {
		e.lane = &lane{key: k, waiting: jobHeap{index: &p.queued}}
		k.lanes[e.group] = e.lane
	}
	e.lane.waiting.add(e)
	e.lane.settle(e.group)
}

// settle puts the lane's first job into the group's heap if the limit allows, and otherwise takes it out.
func (l *lane) settle(g *group) {
	if l.head.exists() && (l.key.full() || l.waiting.Len() > 0 && l.waiting.first().before(l.head)) {
		g.jobs.remove(l.head)
		l.waiting.add(l.head)
		l.head = entry{}
	}
	if !l.head.exists() && !l.key.full() && l.waiting.Len() > 0 {
		l.head = l.waiting.first()
		l.waiting.remove(l.head)
		g.jobs.add(l.head)
	}
}

// take undoes put: it removes a job from its group's heap, or from the queue of its concurrency limit.
func (p *Planner) take(e entry) {
	l := e.lane
	switch {
	case l == nil:
		e.group.jobs.remove(e)
		return
	case l.head.record == e.record:
		e.group.jobs.remove(e)
		l.head = entry{}
	default:
		l.waiting.remove(e)
	}
	if l.settle(e.group); !l.head.exists() && l.waiting.Len() == 0 {
		delete(l.key.lanes, e.group)
		p.forget(l.key)
	}
}

// inGroupHeap reports whether a job is in its group's heap, which means that no concurrency key or array limit holds it
// back.
func (e entry) inGroupHeap() bool { return e.lane == nil || e.lane.head.record == e.record }

// occupy records that a job holds a concurrency key, or counts against its array's limit.
func (p *Planner) occupy(key limit, by entropy.JobID) {
	k := p.key(key)
	k.holders[by] = true
	for g, l := range k.lanes {
		l.settle(g)
	}
}

// vacate notes that a job no longer holds a key.
func (p *Planner) vacate(key limit, by entropy.JobID) {
	k := p.key(key)
	delete(k.holders, by)
	for g, l := range k.lanes {
		l.settle(g)
	}
	p.forget(k)
}
