package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// settleHosts is how long a job that can run on fewer hosts waits at least for as many as it
// wants: those that it just had are free one after the other.
const settleHosts = 5 * time.Second

// Ready is a worker that asks for jobs.
type Ready struct {
	Worker entropy.WorkerID
	Want   int // how many it can take
}

// Several is a job on several hosts that was chosen for workers that asked.
type Several struct {
	ID     entropy.JobID
	Waited string // as in [Choice]
	Places []Place
}

// Place is one member's.
type Place struct {
	Worker    entropy.WorkerID
	Resources entropy.Resources
	GPUs      []entropy.GPUShare
}

// PickSeveral chooses the first job on several hosts for which enough workers ask, and have
// room at the same time. All members hold their room from then on, as with [Planner.Pick].
func (p *Planner) PickSeveral(ready []Ready, now time.Time) (chosen Several, ok bool) {
	at := p.tick(now)
	if len(ready) == 0 {
		return chosen, false
	}
	for _, g := range p.severals() {
		e := g.jobs.first()
		places := p.gather(g, ready, at)
		for len(places) > g.nodes.Fewest() && !p.lets(g, len(places)) {
			places = places[:len(places)-1]
		}
		if len(places) < g.nodes.Fewest() || len(places) < g.nodes.Most && p.patience(e, len(places)) > 0 {
			continue
		}
		own := p.leaseAll(e, places, at)
		chosen = Several{ID: e.id(), Waited: e.waited(at), Places: make([]Place, len(places))}
		for i, l := range append([]*lease{own}, own.others...) {
			chosen.Places[i] = Place{Worker: l.node.worker.ID, Resources: places[i].need.Resources, GPUs: l.gpus}
		}
		return chosen, true
	}
	return chosen, false
}

// severals returns the groups of jobs on several hosts that may start now, in the order of
// their tenants and then of their first jobs.
func (p *Planner) severals() (groups []*group) {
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

// HasSeveral reports whether any job on several hosts waits.
func (p *Planner) HasSeveral() bool { return p.several > 0 }

// patience returns how much longer a job waits for all its hosts when it could start with so
// many members.
func (p *Planner) patience(e entry, members int) time.Duration {
	g := e.group
	wait := g.nodes.Wait.D()
	if e.had > 0 && members > e.had { // it grows, and has waited before
		wait = 0
	}
	if e.had == 0 || members < g.capacity(p.candidates(g)) { // more may be about to ask
		wait = max(wait, settleHosts)
	}
	return wait - time.Duration((p.now-e.since)*float64(time.Second))
}

// lastMembers returns how many members a job had when it last ran.
func lastMembers(j *entropy.Job) int {
	for i := range slices.Backward(j.Attempts) {
		if t := &j.Attempts[i]; t.End != entropy.EndReleased {
			return len(t.Members)
		}
	}
	return 0
}

// gather returns room for as many members as a group's first job wants, or as there is. It
// prefers the workers that are reserved for the job.
func (p *Planner) gather(g *group, ready []Ready, now time.Time) []*seat {
	var kept, others []*host
	for _, r := range ready {
		n := p.workers[r.Worker]
		if n == nil || n.seenBy(g).slots < 1 || !n.worker.Schedulable() || !n.able.has(g.index) || p.withholds(n, g, now) {
			continue
		}
		h := p.hostNow(n, g.jobs.first(), now)
		if h.most = min(h.most, r.Want); n.reserved != nil && n.reserved.entry.record == g.jobs.first().record {
			kept = append(kept, h)
		} else {
			others = append(others, h)
		}
	}
	return seated(g.seat(append(kept, others...), g.nodes.Most))
}

// hostNow returns the room that a worker would give to a job now. One member at most passes the
// reservation of another job.
func (p *Planner) hostNow(n *node, e entry, now time.Time) *host {
	g := e.group
	h := &host{node: n, room: n.seenBy(g).imagined(), most: g.perHost()}
	if n.reserved != nil && n.reserved.entry.record != e.record {
		h.most, h.passes = 1, func(nd *need) bool { return g.jobs.Len() > 0 && p.mayPass(n, g, nd, now) }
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

// leaseAll gives a job its seats, and returns its own lease.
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

// block is the workers that are reserved for a job on several hosts. There is one at a time,
// so that two such jobs never keep from each other what each of them lacks.
type block struct {
	entry entry
	nodes []*node
}

// candidates returns the workers that take work and could run a member of a group's jobs.
func (p *Planner) candidates(g *group) []*node {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return !n.worker.Schedulable() || !n.able.has(g.index) })
}

// couldHold reports whether the workers that take work are enough for a group's job.
func (p *Planner) couldHold(g *group) bool { return g.capacity(p.candidates(g)) >= g.nodes.Fewest() }

// reserveSeveral reserves the workers where a job on several hosts can start first, all of
// them or none. It reports false when others hold what it would need. The time of its start
// stays, so that jobs which pass it cannot move it on.
func (p *Planner) reserveSeveral(g *group, now time.Time) bool {
	nodes := slices.DeleteFunc(p.candidates(g), func(n *node) bool { return n.reserved != nil })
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

// reviewBlock gives the workers back if their job cannot use them now.
func (p *Planner) reviewBlock() {
	if p.block != nil && (!p.block.entry.stands() || !p.allowed(p.block.entry.group)) {
		p.unblock()
	}
}

func (p *Planner) unblock() {
	nodes := p.block.nodes
	p.block = nil
	for _, n := range nodes {
		n.reserved = nil
		p.helped(n)
	}
}

// resumable reports whether a running job would go on from a checkpoint of this attempt if it
// were stopped.
func resumable(j *entropy.Job) bool {
	n := len(j.Checkpoints)
	return n > 0 && j.Checkpoints[n-1].AssignmentID == j.Lease.AssignmentID && !j.Held && !j.Spec.Retry.NoRetry
}

// Growths returns the jobs that run on fewer hosts than they want, have saved their state
// since the last call, and could go on with more. To do so they are started again.
func (p *Planner) Growths(now time.Time) (list []Preemption) {
	at := p.tick(now)
	for _, l := range p.saved {
		if p.leases[l.job] != l || l.asked || !p.couldGrow(l, at) {
			continue
		}
		l.ask()
		list = append(list, Preemption{Job: l.job, Assignment: l.assignment, Worker: l.node.worker.ID, For: l.job})
	}
	p.saved = p.saved[:0]
	return list
}

// couldGrow reports whether a job would get one more member if it gave back what it holds: from
// room that nobody waits for, and within the limits of its queue, its tenant and the gates.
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
		h := &host{node: n, room: n.imagined(), most: g.perHost()}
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
