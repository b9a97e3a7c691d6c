package planner

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file matches the members of a multi-node job to workers. It is used to start, reserve, grow and explain
// such jobs, each time with a different view of the workers' free capacity.

// role holds a member's requirements. Members with equal requirements share one.
type role struct {
	spec  *entropy.JobSpec
	needs []need
	gpus  entropy.Amount // the most GPUs that any of its alternative requirements asks for
}

// rolesOf returns the role of each member that a group's jobs may have.
func (p *Planner) rolesOf(g *group) []*role {
	roles, known := make([]*role, g.nodes.Most), make(map[string]*role)
	for rank := range roles {
		spec := g.spec.ForMember(rank)
		needs := spec.Needs()
		name := fmt.Sprint(needs)
		if known[name] == nil {
			r := &role{spec: spec}
			for _, n := range needs {
				r.needs, r.gpus = append(r.needs, p.need(n)), max(r.gpus, n.Resources[jobs.ResourceGPU])
			}
			known[name] = r
		}
		roles[rank] = known[name]
	}
	return roles
}

// gpusOf returns the most GPUs that a job with the given number of members can hold.
func (g *group) gpusOf(members int) (sum entropy.Amount) {
	for _, r := range g.roles[:members] {
		sum += r.gpus
	}
	return sum
}

// offersRole reports whether a worker could run some member of a group's jobs.
func (g *group) offersRole(w *jobs.Worker) bool {
	distinct := g.roles[:min(len(g.roles), len(g.nodes.Members)+1)]
	return slices.ContainsFunc(distinct, func(r *role) bool { return w.Offers(r.spec) })
}

// host is a worker during a trial placement.
type host struct {
	node   *node
	room   *node            // a copy of node that tracks the capacity left after the members placed so far
	most   int              // how many members it may get
	passes func(*need) bool // reports whether a member may run here despite another job's reservation; nil allows all
	seats  []*seat
	tried  bool // already visited in the search for the current member
}

// seat is the placement of one member.
type seat struct {
	role *role
	host *host // nil if the member has not been placed
	need *need
	held *lease
}

// take places the member s on this host if there is room, and reports whether it did.
func (h *host) take(s *seat) bool {
	if len(h.seats) >= h.most || h.room.slots < 1 {
		return false
	}
	for i := range s.role.needs {
		if nd := &s.role.needs[i]; h.room.worker.Carries(nd.Require) && h.room.has(nd) && (h.passes == nil || h.passes(nd)) {
			*s = seat{s.role, h, nd, &lease{amounts: nd.amounts, gpus: h.room.pickGPUs(nd)}}
			h.add(s)
			return true
		}
	}
	return false
}

func (h *host) add(s *seat) {
	s.host, h.seats = h, append(h.seats, s)
	h.room.hold(s.held, 1)
}

func (h *host) remove(s *seat) {
	s.host, h.seats = nil, slices.DeleteFunc(h.seats, func(o *seat) bool { return o == s })
	h.room.hold(s.held, -1)
}

// find places a member on the first host that has room, or else in the place of another member that can move. This is
// the augmenting path search of bipartite matching. If each host takes one member, it finds a placement whenever one
// exists. If hosts take several, it can miss a tight packing of members with different requirements.
func (s *seat) find(hosts []*host) bool {
	if slices.ContainsFunc(hosts, func(h *host) bool { return h.take(s) }) {
		return true
	}
	for _, h := range hosts {
		if !h.tried && slices.ContainsFunc(slices.Clone(h.seats), func(o *seat) bool { return o.role != s.role && s.displace(o, hosts) }) {
			return true
		}
	}
	return false
}

// displace puts s on the host of another member, provided that the other member can be placed elsewhere. It reports
// whether it succeeded.
func (s *seat) displace(other *seat, hosts []*host) bool {
	h, before := other.host, *other
	h.remove(other)
	if h.take(s) {
		if h.tried = true; other.find(hosts) {
			return true
		}
		h.remove(s)
	}
	*other = before
	h.add(other)
	return false
}

// seat places the given number of members of a group's job. A member that does not fit gets a seat with no host.
func (g *group) seat(hosts []*host, members int) []*seat {
	seats := make([]*seat, members)
	var full *role // the last role that did not fit; further members with that role cannot fit either
	for rank := range seats {
		s := &seat{role: g.roles[rank]}
		if seats[rank] = s; s.role == full {
			continue
		}
		for _, h := range hosts {
			h.tried = false
		}
		if !s.find(hosts) {
			full = s.role
		}
	}
	return seats
}

// seated returns the members before the first one that could not be placed. Later ones are unusable, because a job's
// ranks must be consecutive.
func seated(seats []*seat) []*seat {
	if i := slices.IndexFunc(seats, func(s *seat) bool { return s.host == nil }); i >= 0 {
		return seats[:i]
	}
	return seats
}

// seatsAll reports whether all members of a reservation fit n. It modifies n, which must be a copy.
func (n *node) seatsAll(seats []*seat) bool {
	h := &host{room: n, most: len(seats)}
	return !slices.ContainsFunc(seats, func(s *seat) bool { return !h.take(&seat{role: s.role}) })
}

// emptied returns a copy of a worker with all its capacity free.
func (n *node) emptied() *node {
	m := n.trialCopy()
	for _, l := range n.leases {
		m.hold(l, -1)
	}
	return m
}

// capacity returns how many members of a group's job the workers could run if they ran nothing else.
func (g *group) capacity(nodes []*node) int {
	hosts := make([]*host, len(nodes))
	for i, n := range nodes {
		hosts[i] = &host{node: n, room: n.emptied(), most: g.perHost()}
	}
	return len(seated(g.seat(hosts, g.nodes.Most)))
}

// forecast returns the earliest placement of the given number of members if nothing else starts, and the time by
// which it will be possible. The time is zero if they fit now, or if it is unknown.
func (g *group) forecast(nodes []*node, members int) (seats []*seat, at time.Time) {
	ending := endingOrder(nodes)
	after := func(ended int) []*seat {
		hosts, of := make([]*host, len(nodes)), make(map[*node]*host, len(nodes))
		for i, n := range nodes {
			hosts[i] = &host{node: n, room: n.trialCopy(), most: g.perHost()}
			of[n] = hosts[i]
		}
		for _, l := range ending[:ended] {
			of[l.node].room.hold(l, -1)
		}
		return seated(g.seat(hosts, members))
	}
	ended := sort.Search(len(ending), func(i int) bool { return len(after(i)) == members })
	if seats = after(ended); ended > 0 && len(seats) == members {
		at = ending[ended-1].ends()
	}
	return seats, at
}

// endingOrder returns the workers' leases, sorted by their latest possible end. Those without a run timeout come
// last, in round-robin order across the workers.
func endingOrder(nodes []*node) []*lease {
	var known []*lease
	var turns [][]*lease
	for _, n := range nodes {
		turn := 0
		for _, l := range n.byEnd() {
			if !l.ends().IsZero() {
				known = append(known, l)
				continue
			}
			if turn == len(turns) {
				turns = append(turns, nil)
			}
			turns[turn] = append(turns[turn], l)
			turn++
		}
	}
	slices.SortStableFunc(known, func(a, b *lease) int { return a.ends().Compare(b.ends()) })
	return append(known, slices.Concat(turns...)...)
}
