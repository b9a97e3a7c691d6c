package planner

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/shortage"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

func (x *explainer) anyActorSlots() bool {
	return slices.ContainsFunc(x.schedulable, func(n *node) bool { return actorslots.Of(n.worker) > 0 })
}

// noSlot explains that the given number of workers have no slot for the job. The argument when ends the sentence.
func (x *explainer) noSlot(workers int, when string) {
	fix, detail := "", ""
	switch {
	case x.g.actorKind == nil:
		fix = x.prioritize()
	case !x.anyActorSlots():
		detail = ", and there are no actor slots"
	default:
		detail = ", including the actor slots"
	}
	x.add(Busy, fix, "all slots are in use on the %s that could run it%s%s", human.Count(workers, "worker"), detail, when)
}

// actorTurn reports whether an actor slot is free for the job, and if so explains who is next for it.
func (x *explainer) actorTurn() bool {
	var next entry
	for _, n := range x.schedulable {
		if !n.fitsActorSlot(x.g) {
			continue
		}
		if e, _ := x.p.nextActor(n, nil, x.now); e.record == x.e.record {
			x.add(Unclaimed, "", unclaimedText, n.worker.ID)
			return true
		} else if e.exists() {
			next = e
		}
	}
	switch {
	case !next.exists():
		return false
	case next.group.actorKind == x.g.actorKind:
		x.add(Turn, x.prioritize(), "older or higher-priority actors of its kind are ahead of it")
	default:
		x.add(Turn, "", "kinds that have had the actor slots for less time go first")
	}
	return true
}

// Shortage returns what a queued job waits for, the actors in the actor slots that it could use, and the other jobs that
// have held the capacity for at least the given time.
func (p *Planner) Shortage(id entropy.JobID, long time.Duration, now time.Time) (s shortage.Report) {
	hurdles, never := p.Explain(id, now)
	if never || len(hurdles) == 0 {
		return s
	}
	g := p.queued.get(id).group
	switch s.Hurdle = hurdles[0]; s.Hurdle.Code {
	case QueueLimit, TenantLimit, GateClosed:
	case Busy:
		s.Hurdle.Fix = "" // a higher priority frees nothing
	case Reserved: // these two texts can name other tenants and their jobs
		s.Hurdle = jobs.Hurdle{Code: Busy, Text: "the free capacity is reserved for a job that has waited longer"}
	case Turn:
		s.Hurdle = jobs.Hurdle{Code: Busy, Text: "other jobs are ahead of it"}
	default:
		return shortage.Report{}
	}
	if s.Hurdle.Code == Busy && g.name.named {
		s.Advice = p.moreActorSlots(g)
	}
	p.addHolders(&s, g, long)
	return s
}

func (p *Planner) addHolders(s *shortage.Report, g *group, long time.Duration) {
	old := func(l *lease) bool { return p.time().Sub(l.since) >= long }
	var own []*lease
	for _, l := range p.leases {
		switch {
		case l.waits || !l.inActorSlot && !old(l) || !p.blocks(l, g, s.Hurdle.Code):
		case l.inActorSlot && l.stalled && s.Hurdle.Code == Busy && len(l.amounts) == 0 && l.gpuAmount == 0: // it holds nothing
		case l.tenant == g.tenant:
			own = append(own, l)
		case l.actorKind != nil:
			s.ForeignActors++
		default:
			s.ForeignJobs++
		}
	}
	slices.SortFunc(own, byAge)
	for _, l := range own {
		if l.actorKind == nil {
			s.Jobs = append(s.Jobs, l.job)
		} else if s.Actors = append(s.Actors, l.job); old(l) {
			s.Stuck++
		}
	}
}

// moreActorSlots says how to add an actor slot in which a group's actor could start. It returns "" if no worker would do.
func (p *Planner) moreActorSlots(g *group) string {
	for _, n := range p.nodes {
		if !n.worker.Schedulable() || n.worker.Probation > 0 || !n.able.has(g.index) || n.actorSlots > 0 || n.bars(g.actorKind) {
			continue
		}
		m := n.trialCopy()
		if m.actorSlots = 1; m.fits(g.needs) < 0 {
			continue
		}
		slots := actorslots.Of(n.worker) + 1
		if g.spec.Handler != "" { // a Go program has no such flag
			return fmt.Sprintf("ask an admin to restart worker %s with ActorSlots: %d in its fabric.WorkerConfig", n.worker.ID, slots)
		}
		return fmt.Sprintf("ask an admin to restart worker %s with --actor-slots %d", n.worker.ID, slots)
	}
	return ""
}
