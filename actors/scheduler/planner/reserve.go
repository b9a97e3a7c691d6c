package planner

import (
	"maps"
	"slices"
	"time"
)

// reservation keeps a worker for a job that waits for more room than is free.
type reservation struct {
	entry entry
	group *group
	seats []*seat // of a job on several hosts: the members that it keeps room for
	since time.Time
	start time.Time // when there will be room at the latest, zero if nobody can tell
	until time.Time // when it is given up; zero: not before the job leaves the queue
}

// maxSearches is how many jobs one call of Reserve seeks a worker for.
const maxSearches = 32

// Reserve looks which of the jobs at the head of the order have waited for room
// longer than the policy's reserve_after, and reserves a worker for each. It is
// to be called every second or so. It bounds itself to a quarter of the workers.
// Each search goes through all of them, so that there are few of them in one call,
// and one that was in vain is not repeated for as many milliseconds as there are
// workers: who was not looked for has a turn in the next call.
func (p *Planner) Reserve(now time.Time) {
	at := p.tick(now)
	p.all, p.withholding = p.all || p.withholding, false
	for _, id := range slices.Sorted(maps.Keys(p.reservations)) {
		n := p.reservations[id]
		r := n.reserved
		if !r.until.IsZero() && at.After(r.until) || !r.entry.stands() { // another job of its key goes first now
			p.unreserve(n)
			continue
		}
		r.start, _ = p.roomAt(n, r.group)
	}
	p.reviewBlock()
	limit, searches := max(1, len(p.workers)/4), 0
	for _, g := range p.overdue(at) {
		if len(p.reservations) >= limit || searches == maxSearches {
			return
		}
		if at.Before(g.searched) {
			continue
		}
		searches++
		if g.nodes != nil {
			if p.block == nil && !p.reserveSeveral(g, at) {
				return // who comes after it must not keep taking what it waits for
			}
			continue
		}
		n, start, ending := p.soonest(g)
		if n == nil || ending <= 1 { // the order alone brings it there
			g.searched = at.Add(time.Duration(len(p.nodes)) * time.Millisecond)
			continue
		}
		p.reserve(n, &reservation{entry: g.jobs.first(), group: g, since: at, start: start})
	}
}

func (p *Planner) reserve(n *node, r *reservation) {
	n.reserved = r
	p.reservations[r.entry.id()] = n
}

func (p *Planner) unreserve(n *node) {
	if n.reserved.group.nodes != nil {
		p.unblock()
		return
	}
	delete(p.reservations, n.reserved.entry.id())
	n.reserved = nil
	p.helped(n)
}

// overdue returns the groups whose first job waits for room for too long, in the
// order of those jobs.
func (p *Planner) overdue(now time.Time) (late []*group) {
	after := p.policy.ReserveAfterOrDefault()
	for _, t := range p.order {
		for _, g := range t.groups {
			if g.jobs.Len() > 0 && now.Sub(time.Unix(0, g.jobs.first().at)) >= after && p.reservations[g.jobs.first().id()] == nil && p.allowed(g) && p.lacksRoom(g) {
				late = append(late, g)
			}
		}
	}
	slices.SortFunc(late, func(a, b *group) int {
		if a.jobs.first().before(b.jobs.first()) {
			return -1
		}
		return 1
	})
	return late
}

// lacksRoom reports whether a group's first job waits for room that it may have one day.
func (p *Planner) lacksRoom(g *group) bool {
	if g.nodes != nil {
		return p.block == nil && p.couldHold(g)
	}
	return !p.fitsNow(g)
}

// fitsNow reports whether some worker has room for a group's jobs, and would give
// it to them.
func (p *Planner) fitsNow(g *group) bool {
	nodes := p.roomy
	if g.name.level != (level{}) { // it may borrow on a full worker
		nodes = p.nodes
	}
	for _, n := range nodes {
		if (n.reserved == nil || n.reserved.group != g && n.escapes(g)) && n.worker.Schedulable() &&
			n.able.has(g.index) && n.seenBy(g).fits(g.needs) >= 0 && !p.withholds(n, g, p.time()) {
			return true
		}
	}
	return false
}

// soonest returns the worker where a group's job can start first, and how many
// jobs must end there before. Workers where the time is known go before those
// where it is not; among these, the one where the fewest jobs must end.
func (p *Planner) soonest(g *group) (best *node, start time.Time, fewest int) {
	for _, n := range p.nodes {
		if n.reserved != nil || !n.worker.Schedulable() || !n.able.has(g.index) || p.withholds(n, g, p.time()) {
			continue
		}
		at, ending := p.roomAt(n, g)
		better := best == nil || !at.IsZero() && (start.IsZero() || at.Before(start)) || at.IsZero() && start.IsZero() && ending < fewest
		if better {
			best, start, fewest = n, at, ending
		}
	}
	return best, start, fewest
}

// roomAt returns when a worker will have room for a group's job if nothing else
// starts there, the zero time if nobody can tell, and how many of its jobs end
// before that.
func (p *Planner) roomAt(n *node, g *group) (at time.Time, ending int) {
	leases, m, seen := n.byEnd(), &p.scratch, n.seenBy(g)
	if seen != n {
		leases = slices.DeleteFunc(slices.Clone(leases), g.name.level.ignores)
	}
	m.worker, m.slots, m.free, m.gpus = n.worker, seen.slots, append(m.free[:0], seen.free...), append(m.gpus[:0], n.gpus...)
	m.devices, m.takes = n.devices, n.takes
	for i := 0; ; i++ {
		if m.fits(g.needs) >= 0 {
			return at, i
		}
		if i == len(leases) {
			return time.Time{}, len(leases) + 1 // never: it is too small, or owes what it no longer has
		}
		m.hold(leases[i], -1)
		if at = leases[i].ends(); at.IsZero() {
			at = time.Time{}
		}
	}
}

// mayPass reports whether a job of a group may start on a worker that is reserved
// for another: it ends before that one can start, or leaves room for it. Nobody
// waits for one that its queue or a gate lets not start now.
func (p *Planner) mayPass(n *node, g *group, nd *need, now time.Time) bool {
	r := n.reserved
	if r.group == g && r.entry.record == g.jobs.first().record || !p.allowed(r.group) || !r.entry.stands() || n.escapes(g) {
		return true
	}
	if timeout := g.jobs.first().runTimeout; timeout > 0 && !r.start.IsZero() && !now.Add(timeout).After(r.start) {
		return true
	}
	m := n.imagined()
	m.hold(&lease{amounts: nd.amounts, gpus: m.pickGPUs(nd)}, 1)
	for _, l := range n.leases {
		ended := l.since.Before(r.since)         // unknown: what was there before must end, what passed since then need not
		if !r.start.IsZero() || r.seats != nil { // a job on several hosts keeps the room that it has already
			ended = !l.ends().IsZero() && !l.ends().After(r.start)
		}
		if ended {
			m.hold(l, -1)
		}
	}
	if r.seats != nil {
		return m.seatsAll(r.seats)
	}
	return m.fits(r.group.needs) >= 0
}
