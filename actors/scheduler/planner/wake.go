package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// A woken actor goes ahead of its tenant's other jobs of equal or lower priority, however long they have waited. A sort
// key cannot express that: an old job of low priority may be ahead of an urgent one, which is ahead of the actor. So
// woken actors have their own groups, and replace the job that the keys have chosen.

// woken reports whether a job is an actor that runs on demand: it is a runner, or has slept.
func woken(j *entropy.Job) bool {
	return j.RunnerOf() != "" || j.Actor != nil && (j.Actor.WakeAfter != nil || j.Actor.Began > 0)
}

// overtakes reports whether e is a woken actor that goes ahead of o regardless of their keys.
func (e entry) overtakes(o entry) bool {
	return e.group.name.woken && !o.group.name.woken && e.group.tenant == o.group.tenant && e.level >= o.level
}

// lendsReservation reports whether e is a woken actor that may ignore the worker's reservation. It may only while jobs
// from before the reservation keep the reserved job out, so that steady wakes cannot starve that job.
func (n *node) lendsReservation(e entry) bool {
	r := n.reserved
	if !e.overtakes(r.entry) {
		return false
	}
	m := n.trialCopy()
	for _, l := range n.leases {
		if !l.since.Before(r.since) || r.group.name.level.ignores(l) {
			m.hold(l, -1)
		}
	}
	return !m.suffices(r)
}

// isExtra reports whether a group's jobs are runners that would need an ordinary slot on the worker, although their kind has
// a runner. They get only a slot that no job can use, or a busy kind would keep jobs out.
func (p *Planner) isExtra(n *node, g *group) bool {
	return g.actorKind != "" && !n.hasActorSlot(&g.needs[0]) && p.hasRunner(g.actorKind)
}

// hasRunner reports whether any worker has a runner of a kind. Only the first overtakes jobs.
func (p *Planner) hasRunner(kind string) bool {
	return kind != "" && slices.ContainsFunc(p.nodes, func(n *node) bool {
		return slices.ContainsFunc(n.runners, func(l *lease) bool { return l.actorKind == kind })
	})
}

// wakeInstead returns the first woken actor that overtakes e and may start on the worker, with the index of the
// requirements that fit. If there is none, or the worker is reserved for e, it returns e and alternative.
func (p *Planner) wakeInstead(n *node, e entry, alternative int, now time.Time) (entry, int) {
	best := e
	if e.group.tenant.woken == 0 || n.reserved != nil && n.reserved.entry.record == e.record {
		return best, alternative
	}
	for _, g := range e.group.tenant.groups {
		if !g.name.woken || g.jobs.Len() == 0 || !n.able.has(g.index) || !p.allowedOn(n, g) || p.hasRunner(g.actorKind) {
			continue
		}
		if first := g.jobs.first(); first.overtakes(e) && (best.record == e.record || first.before(best)) {
			if i := p.startsOn(n, g, now); i >= 0 {
				best, alternative = first, i
			}
		}
	}
	return best, alternative
}
