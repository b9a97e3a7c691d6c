package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// settleHosts is the minimum time that a job with a flexible number of hosts waits for its maximum before it starts on
// fewer. It waits because the hosts of its last attempt become free one by one.
const settleHosts = 5 * time.Second

// Ready is a worker that asks for jobs.
type Ready struct {
	Worker entropy.WorkerID
	Want   int // how many it can take
}

// Several is the placement of a multi-node job.
type Several struct {
	ID     entropy.JobID
	Waited string // why it waited, if that was for more than a few seconds
	Places []Place
	Edits  int // see Choice.Edits
}

// Place is the placement of one member of a multi-node job.
type Place struct {
	Worker    entropy.WorkerID
	Resources entropy.Resources
	GPUs      []jobs.GPUShare
}

// PickSeveral chooses the first multi-node job that fits the ready workers. All its members hold their capacity
// from then on, as with [Planner.Pick].
func (p *Planner) PickSeveral(ready []Ready, now time.Time) (chosen Several, ok bool) {
	at := p.tick(now)
	if len(ready) == 0 {
		return chosen, false
	}
	for _, g := range p.multiNodeGroups() {
		e := g.jobs.first()
		places := p.gather(g, ready, at)
		for len(places) > g.nodes.Fewest() && !p.allowsMembers(g, len(places)) {
			places = places[:len(places)-1]
		}
		if len(places) < g.nodes.Fewest() || len(places) < g.nodes.Most && p.remainingWait(e, len(places)) > 0 {
			continue
		}
		own := p.leaseAll(e, places, at)
		chosen = Several{ID: e.id(), Waited: e.waited(at), Edits: int(e.edits), Places: make([]Place, len(places))}
		for i, l := range append([]*lease{own}, own.others...) {
			chosen.Places[i] = Place{Worker: l.node.worker.ID, Resources: places[i].need.Resources, GPUs: l.gpus}
		}
		return chosen, true
	}
	return chosen, false
}

// multiNodeGroups returns the groups of multi-node jobs that may start now, ordered by tenant and then by first job.
func (p *Planner) multiNodeGroups() (groups []*group) {
	if !p.HasSeveral() {
		return nil
	}
	for _, t := range p.inOrder() {
		from := len(groups)
		for _, g := range t.groups {
			if g.nodes != nil && g.jobs.Len() > 0 && p.allowed(g) {
				groups = append(groups, g)
			}
		}
		slices.SortFunc(groups[from:], byFirst)
	}
	return groups
}

func byFirst(a, b *group) int {
	if a.jobs.first().before(b.jobs.first()) {
		return -1
	}
	return 1
}

// HasSeveral reports whether any multi-node job is queued.
func (p *Planner) HasSeveral() bool { return p.multiNodeJobs > 0 }

// remainingWait returns how much longer a job waits for all its hosts before it starts with the given number of members.
func (p *Planner) remainingWait(e entry, members int) time.Duration {
	g := e.group
	wait := g.nodes.Wait.D()
	if e.had > 0 && members > e.had { // it would get more hosts than in its last attempt, so do not make it wait again
		wait = 0
	}
	if e.had == 0 || members < g.capacity(p.candidates(g)) { // more workers may be about to request jobs
		wait = max(wait, settleHosts)
	}
	return wait - time.Duration((p.now-e.since)*float64(time.Second))
}

// lastMembers returns how many members a job had when it last ran.
func lastMembers(j *entropy.Job) int {
	for i := range slices.Backward(j.Attempts) {
		if t := &j.Attempts[i]; t.End != jobs.EndReleased {
			return len(t.Members)
		}
	}
	return 0
}

// gather places as many members of a group's first job as fit, up to its maximum. It prefers the workers that are
// reserved for the job.
func (p *Planner) gather(g *group, ready []Ready, now time.Time) []*seat {
	var kept, others []*host
	for _, r := range ready {
		n := p.workers[r.Worker]
		if n == nil || n.seenBy(g).slots < 1 || !n.worker.Schedulable() || !n.able.has(g.index) || p.withholds(n, g, now) {
			continue
		}
		if e, _ := p.wakeInstead(n, g.jobs.first(), 0, now); e.group != g {
			continue
		}
		h := p.hostNow(n, g.jobs.first(), now)
		if h.most = min(h.most, r.Want); n.reserved != nil && n.reserved.entry.record == g.jobs.first().record {
			kept = append(kept, h)
		} else {
			others = append(others, h)
		}
	}
	if g.gpus > 0 { // hosts whose GPUs other programs use come last
		busy := slices.DeleteFunc(slices.Clone(others), func(h *host) bool { return !h.node.occupied })
		others = append(slices.DeleteFunc(others, func(h *host) bool { return h.node.occupied }), busy...)
	}
	return seated(g.seat(append(kept, others...), g.nodes.Most))
}

// hostNow returns the capacity that a job may use on a worker now. If the worker is reserved for another job, at
// most one member may be backfilled there.
func (p *Planner) hostNow(n *node, e entry, now time.Time) *host {
	g := e.group
	h := &host{node: n, room: n.seenBy(g).trialCopy(), most: g.perHost()}
	if n.reserved != nil && n.reserved.entry.record != e.record {
		h.most, h.passes = 1, func(nd *need) bool { return g.jobs.Len() > 0 && p.mayBackfill(n, g, nd, now) }
	}
	return h
}

// perHost returns how many members of the group's jobs one worker may run.
func (g *group) perHost() int {
	if g.nodes.Share {
		return g.nodes.Most
	}
	return 1
}

// leaseAll creates a lease for each seat, and returns that of member 0.
func (p *Planner) leaseAll(e entry, seats []*seat, now time.Time) (own *lease) {
	for rank, s := range seats {
		l := p.place(s.host.node, e, s.need, now)
		if l.rank, l.gpus = rank, s.held.gpus; own == nil {
			own = l
		} else {
			own.others = append(own.others, l)
		}
	}
	p.remove(e.id())
	p.begin(own)
	return own
}

// block is the set of workers reserved for a multi-node job. There is at most one, so that two such jobs cannot
// deadlock by each reserving workers that the other needs.
type block struct {
	entry entry
	nodes []*node
}

// candidates returns the schedulable workers that could run a member of a group's jobs.
func (p *Planner) candidates(g *group) []*node {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return !n.worker.Schedulable() || !n.able.has(g.index) })
}

// couldHold reports whether a group's job would fit the schedulable workers if they were idle.
func (p *Planner) couldHold(g *group) bool { return g.capacity(p.candidates(g)) >= g.nodes.Fewest() }

// reserveSeveral atomically reserves the workers on which a multi-node job can start earliest. It reports false if
// other reservations leave too few. The start time is fixed, so that backfilled jobs cannot postpone it.
func (p *Planner) reserveSeveral(g *group, now time.Time) bool {
	nodes := slices.DeleteFunc(p.candidates(g), func(n *node) bool { return n.reserved != nil || p.prefersOther(n, g.jobs.first()) })
	members := g.capacity(nodes)
	if members < g.nodes.Fewest() {
		return false
	}
	seats, _ := g.forecast(nodes, members)
	p.block = &block{entry: g.jobs.first()}
	for _, s := range seats {
		n := s.host.node
		if n.reserved == nil {
			n.reserved = &reservation{entry: g.jobs.first(), group: g, since: now, seats: s.host.seats}
			p.block.nodes = append(p.block.nodes, n)
		}
	}
	_, start := g.forecast(p.block.nodes, g.nodes.Fewest())
	for _, n := range p.block.nodes {
		n.reserved.start = start
	}
	return true
}

// reviewBlock releases the reserved workers if their job is currently not allowed to start.
func (p *Planner) reviewBlock() {
	if p.block != nil && (!p.block.entry.inGroupHeap() || !p.allowed(p.block.entry.group)) {
		p.unblock()
	}
}

func (p *Planner) unblock() {
	nodes := p.block.nodes
	p.block = nil
	for _, n := range nodes {
		n.reserved = nil
		p.markFreed(n)
	}
}

// resumable reports whether a running job would resume from a checkpoint of this attempt if it were stopped.
func resumable(j *entropy.Job) bool {
	n := len(j.Checkpoints)
	return n > 0 && j.Checkpoints[n-1].AssignmentID == j.Lease.AssignmentID && !j.Held && !j.Spec.Retry.NoRetry
}

// Growths returns the running multi-node jobs to restart on more hosts. A job qualifies if it runs below its maximum
// size, has saved a checkpoint since the last call, and could get another member.
func (p *Planner) Growths(now time.Time) (list []Preemption) {
	at := p.tick(now)
	for _, l := range p.saved {
		if p.leases[l.job] != l || l.preempting || !p.couldGrow(l, at) {
			continue
		}
		l.markPreempted()
		list = append(list, Preemption{Job: l.job, Assignment: l.assignment, Worker: l.node.worker.ID, For: l.job})
	}
	p.saved = p.saved[:0]
	return list
}

// couldGrow reports whether a job would get one more member if it were restarted, using only unreserved workers
// and staying within the limits of its queue, its tenant and the gates.
func (p *Planner) couldGrow(l *lease, now time.Time) bool {
	g, own := l.group, append([]*lease{l}, l.others...)
	if g == nil || len(own) >= g.nodes.Most || now.Sub(l.since) < settleHosts || !p.letsGrow(l, own) {
		return false
	}
	var hosts []*host
	for _, n := range p.nodes {
		if n.reserved != nil || !n.worker.Schedulable() || !able(n.worker, g) {
			continue
		}
		h := &host{node: n, room: n.trialCopy(), most: g.perHost()}
		for _, o := range own {
			if o.node == n {
				h.room.hold(o, -1)
			}
		}
		hosts = append(hosts, h)
	}
	return len(seated(g.seat(hosts, len(own)+1))) > len(own)
}

// letsGrow reports whether the policy would start a running job again, with one more member.
func (p *Planner) letsGrow(l *lease, own []*lease) bool {
	queue, tenant := *l.queue, *l.tenant
	queue.running--
	tenant.running--
	for _, o := range own {
		tenant.gpus -= o.gpuAmount
	}
	return queue.open(l.level) && tenant.open(1, l.group.gpusOf(len(own)+1), p.now, l.level) && p.passes(l.priority, 1, l.level)
}
