package planner

import (
	"cmp"
	"maps"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// actorKind is the account of one kind's time in actor slots. The kinds of all tenants share those slots equally: a free
// one goes to the waiting kind with the least virtual time (start-time fair queuing, as for tenants). No kind is ever
// behind Planner.kindClock, so idle time earns no credit.
type actorKind struct {
	wakes  int     // its actors that have a lease
	held   int     // actor slots that its actors hold
	used   float64 // its virtual time at the last change of held, in slot-seconds
	at     float64 // when that was, in seconds since Planner.origin
	served uint64  // Planner.seatings when it last got an actor slot
}

// maxLead is how far a kind can be ahead of Planner.kindClock, in slot-seconds. A turn that hung for hours thus costs its
// kind only this much.
const maxLead = 60

// kindOf returns the account of a named actor's kind, or nil for any other job.
func (p *Planner) kindOf(j *entropy.Job) *actorKind {
	if j.Spec.Named == nil {
		return nil
	}
	t, name := p.tenant(j.TenantName()), j.Spec.Named.Kind
	if t.kinds == nil {
		t.kinds = make(map[string]*actorKind)
	}
	if t.kinds[name] == nil {
		t.kinds[name] = new(actorKind)
	}
	return t.kinds[name]
}

// sweepKinds forgets the kinds that have neither a group nor a lease.
func (t *tenant) sweepKinds() {
	if len(t.kinds) == 0 {
		return
	}
	grouped := make(map[*actorKind]bool)
	for _, g := range t.groups {
		grouped[g.actorKind] = true
	}
	maps.DeleteFunc(t.kinds, func(_ string, k *actorKind) bool { return k.wakes == 0 && !grouped[k] })
}

// kindTime returns a kind's virtual time.
func (p *Planner) kindTime(k *actorKind) float64 {
	return min(max(k.used+float64(k.held)*(p.now-k.at), p.kindClock), p.kindClock+maxLead)
}

// chargeKind starts to charge a lease in an actor slot to its kind, or stops if sign is −1.
func (p *Planner) chargeKind(l *lease, sign int) {
	if !l.inActorSlot || l.stalled {
		return
	}
	k := l.actorKind
	k.used, k.at = p.kindTime(k), p.now
	if k.held += sign; sign > 0 {
		p.seatings++
		k.served = p.seatings
	}
}

// seatsBefore reports whether actor a gets an actor slot before actor b. Kinds with equal times take turns.
func (p *Planner) seatsBefore(a, b entry) bool {
	x, y := a.group.actorKind, b.group.actorKind
	if c := cmp.Or(cmp.Compare(p.kindTime(x), p.kindTime(y)), cmp.Compare(x.served, y.served)); c != 0 {
		return c < 0
	}
	return a.before(b)
}

// nextActor returns the actor that is next for a free actor slot on the worker, if any, with the index of the requirements
// that fit. Unless beside is nil, the actor must leave room for a job of that group.
func (p *Planner) nextActor(n *node, beside *group, now time.Time) (best entry, alternative int) {
	if p.namedActors == 0 || n.actorSlots < 1 {
		return best, 0
	}
	for _, t := range p.order {
		if t.woken == 0 {
			continue
		}
		for _, g := range t.groups {
			if !g.name.named || n.bars(g.actorKind) || !p.competes(n, g) || best.exists() && !p.seatsBefore(g.jobs.first(), best) {
				continue
			}
			if i := p.startsOn(n, g, now); i >= 0 && (beside == nil || !shareLastPlace(g, beside) && n.fitsBoth(&g.needs[i], beside)) {
				best, alternative = g.jobs.first(), i
			}
		}
	}
	return best, alternative
}

// waitingSince returns the time from which a pending job's age counts. A named actor that has failed goes behind those that
// waited meanwhile, or a few that keep crashing could starve the rest of their kind.
func waitingSince(j *entropy.Job) time.Time {
	if j.Spec.Named != nil {
		if t := j.LastAttempt(); t != nil && t.End == jobs.EndFailed && t.EndedAt != nil && t.EndedAt.After(*j.EligibleAt) {
			return *t.EndedAt
		}
	}
	return *j.EligibleAt
}
