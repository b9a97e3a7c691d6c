package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// A brake keeps some jobs off a worker, or off some of its GPUs, because such jobs keep failing there. After each pause
// it lets one job through as a probe, to test the worker. The planner looks only at the first job of each group, so a
// brake must cover all of a group's jobs or none. Once a tenant has a brake, its groups are therefore split by user and
// by the kinds of job ("works") that its brakes list.

const (
	// spareFragile is the default time for which a job that may have no retry left ("fragile") is kept off a worker on
	// which similar jobs keep failing. After that, the job may be used to test whether the worker has recovered.
	spareFragile = 10 * time.Minute
	// maxSplit limits the kinds of job, per tenant, that stay in separate groups although no brake applies to them
	// anymore.
	maxSplit = 64

	hurdleBraked = "braked" // jobs of this kind keep failing on the free worker
)

// brakes are the planner's view of a [brake.Set].
type brakes struct {
	set   *brake.Set
	split map[string]map[brake.ID]bool // the kinds of job that have their own groups, by tenant
}

// SetBrakes replaces the brakes. It costs nothing if the set is the same as in the last call.
func (p *Planner) SetBrakes(set *brake.Set) {
	if set == p.brakes.set {
		return
	}
	p.brakes.set, p.all = set, true
	for _, n := range p.nodes {
		before := len(n.brakes)
		p.attachBrakes(n)
		if len(n.brakes) > before && !set.Advisory && len(p.nodes) > 1 {
			p.unmarkAll(n)
			p.recall(n)
		}
	}
	if p.brakes.widen(p.queued.n == 0) {
		p.regroup()
	}
}

// attachBrakes sets n.brakes to the brakes that keep jobs off this worker. If the worker is quarantined for a tenant
// and no brake reflects that, it adds one that covers all of the tenant's jobs.
func (p *Planner) attachBrakes(n *node) {
	n.brakes = nil
	if set := p.brakes.set; set != nil {
		for i := range set.Brakes {
			if b := &set.Brakes[i]; b.Worker == n.worker.ID {
				n.brakes = append(n.brakes, b)
			}
		}
	}
	for _, r := range n.worker.Restrictions {
		if r.Kind == jobs.RestrictQuarantined && !slices.ContainsFunc(n.brakes, func(b *brake.Brake) bool { return b.Quarantined && b.Tenant == r.Tenant }) {
			n.brakes = append(n.brakes, &brake.Brake{Worker: n.worker.ID, Tenant: r.Tenant, Until: r.Until, FragileUntil: r.Until.Add(spareFragile),
				Quarantined: true, Reason: r.Reason})
		}
	}
}

// widen adds to b.split every kind of job that a brake lists, so that those kinds are queued in separate groups. It
// reports whether queued jobs must be regrouped. Kinds that no brake lists anymore are kept, because their brakes may
// return, until there are more than maxSplit of them or reset is true.
func (b *brakes) widen(reset bool) (changed bool) {
	if b.split == nil || reset {
		b.split = make(map[string]map[brake.ID]bool)
	}
	named := make(map[string][]brake.ID)
	for _, x := range b.set.Brakes {
		named[x.Tenant] = slices.Concat(named[x.Tenant], x.Works.Only, x.Works.Except)
	}
	for _, x := range b.set.Slow {
		named[x.Tenant] = append(named[x.Tenant], x.Works.Only...)
	}
	for tenant, works := range named {
		if b.split[tenant] == nil || len(b.split[tenant]) > len(works)+maxSplit {
			b.split[tenant], changed = make(map[brake.ID]bool), true
		}
		for _, w := range works {
			changed, b.split[tenant][w] = changed || !b.split[tenant][w], true
		}
	}
	return changed
}

// class returns the value of groupName.class for a job whose user and kind of job are k. Jobs of different classes are
// queued separately, so that a brake can keep just some of them off a worker. If the tenant has had no brakes, all its
// jobs have the zero class. Otherwise, the kinds that are not in b.split are merged into brake.Other.
func (b *brakes) class(tenant string, k brake.Key) brake.Key {
	switch works := b.split[tenant]; {
	case works == nil:
		return brake.Key{}
	case !works[k.Work] && k.Work != brake.Any:
		k.Work = brake.Other
	}
	return k
}

// regroup moves each queued job to another group if the result of brakes.class has changed for it.
func (p *Planner) regroup() {
	var moving []uint32
	for e := range p.queued.all {
		if p.brakes.class(e.group.tenant.name, e.brakeKey) != e.group.name.class {
			moving = append(moving, e.number)
		}
	}
	slices.Sort(moving) // sorted, so that runs are reproducible
	for _, number := range moving {
		e := p.queued.entry(number)
		name := e.group.name
		name.class = p.brakes.class(name.tenant, e.brakeKey)
		p.move(e, name)
	}
}

// suspicion reports whether jobs like the group's keep failing on this worker. It returns the brake that records those
// failures, or nil. The brake is not necessarily enforced; see brakeOn.
func (n *node) suspicion(g *group) *brake.Brake {
	for _, b := range n.brakes {
		if b.Tenant == g.tenant.name && b.Covers(g.name.class, g.gpus > 0 && (g.nodes != nil || g.needs[max(0, n.fits(g.needs))].gpu > 0)) {
			return b
		}
	}
	return nil
}

// brakeOn returns the brake that is enforced to keep a group's jobs off worker n, or nil. If many workers have a brake,
// only the most serious brakes are enforced: on fewer than half of the workers that could run the jobs, or on a single
// worker. Brakes never leave the jobs with nowhere to run. A drained or unfit worker counts as able to run them,
// because it may return.
func (p *Planner) brakeOn(n *node, g *group) *brake.Brake {
	if len(n.brakes) == 0 {
		return nil
	}
	b := n.suspicion(g)
	if b == nil || !b.Quarantined && p.brakes.set.Advisory {
		return nil
	}
	others, worse := 0, 0
	for _, o := range p.nodes {
		if o == n || o.worker.State != jobs.WorkerAlive || !o.able.has(g.index) {
			continue
		}
		others++
		if x := o.suspicion(g); x != nil && o.worker.Schedulable() && x.Outweighs(b) {
			worse++
		}
	}
	if worse >= max(1, others/2) || others-worse < g.fewest() && !n.emptied().bypasses(b, g) {
		return nil
	}
	return b
}

// without returns a copy of the node in which the GPUs that b suspects of causing failures have no free capacity.
func (n *node) without(b *brake.Brake) *node {
	m := n.trialCopy()
	for i := range m.gpus {
		if slices.Contains(b.GPUs, m.devices[i].Index) {
			m.gpus[i] = 0
		}
	}
	return m
}

// bypasses reports whether a group's job fits on the worker without using the GPUs that brake b covers.
func (n *node) bypasses(b *brake.Brake, g *group) bool {
	i := n.fits(g.needs)
	return b.GPUs != nil && g.nodes == nil && i >= 0 && n.without(b).hasGPU(&g.needs[i])
}

// soundGPUs is like pickGPUs, but chooses a GPU on which such jobs keep failing only if the job does not fit on the
// others.
func (p *Planner) soundGPUs(n *node, g *group, nd *need) []jobs.GPUShare {
	if b := p.brakeOn(n, g); b != nil && nd.gpu > 0 && n.without(b).hasGPU(nd) {
		n = n.without(b)
	}
	return n.pickGPUs(nd)
}

// braked reports whether a brake keeps the queued job e off worker n now. After its pause, a brake lets one job through
// at a time to test the worker. A job that may have no retry left is used for that only after a longer pause, and only
// if no healthy worker has room for it.
func (p *Planner) braked(n *node, e entry, now time.Time) bool {
	g := e.group
	b := p.brakeOn(n, g)
	switch {
	case b == nil || n.seenBy(g).bypasses(b, g):
		return false
	case now.Before(b.Until):
		return true
	case g.nodes != nil: // a multi-node job may start once the pause is over, because it may need this very host
		return false
	case n.probing(b, g), p.retrySpared(b, e) > 0:
		return true
	case g.name.fragile || b.AllFragile || len(g.failedOn) > 0:
		return now.Before(b.FragileUntil) || slices.ContainsFunc(p.roomy, func(o *node) bool { return o.eligible(g) && o.reserved == nil && o.fits(g.needs) >= 0 })
	}
	return false
}

// retrySpared returns how much longer the queued job e is not used to test a suspect worker because it is a retry, which
// may be the job's last attempt.
func (p *Planner) retrySpared(b *brake.Brake, e entry) time.Duration {
	if len(e.group.failedOn) == 0 || e.group.nodes != nil {
		return 0
	}
	patience := spareFragile
	if b.Quarantined {
		patience = LongestWait
	}
	return max(0, patience-time.Duration((p.now-e.since)*float64(time.Second)))
}

// probing reports whether the worker is already running a probe: a job that brake b let through after its pause, to
// test the worker. A parent job does not count as the probe for its children, because it may be waiting for them.
func (n *node) probing(b *brake.Brake, g *group) bool {
	held := func(s jobs.GPUShare) bool { return slices.Contains(b.GPUs, s.Index) }
	for _, l := range n.leases {
		if l.tenant == g.tenant && l.level.depth >= g.name.level.depth && !l.since.Before(b.Until) && b.Covers(l.brakeKey, len(l.gpus) > 0) &&
			(b.GPUs == nil || slices.ContainsFunc(l.gpus, held)) {
			return true
		}
	}
	return false
}

// slowFor returns the restriction that marks worker n as slow for the group's kind of job, or nil if there is none.
func (p *Planner) slowFor(n *node, g *group) *entropy.Restriction {
	r := n.worker.Restricted(jobs.RestrictSlow, g.tenant.name)
	if r != nil && p.brakes.set != nil && slices.ContainsFunc(p.brakes.set.Slow, func(s brake.Slow) bool {
		return s.Worker == n.worker.ID && s.Tenant == g.tenant.name && !s.Works.Has(g.name.class.Work)
	}) {
		return nil
	}
	return r
}

// braked explains that the job is kept off worker n because similar jobs keep failing there, and says when the worker
// is tested next.
func (x *explainer) braked(n *node, code string) {
	b := n.suspicion(x.g)
	until, next := b.Until, "it gets one such job at a time"
	if x.g.name.fragile || b.AllFragile {
		until = b.FragileUntil
	}
	if x.now.Before(until) {
		next = "its next trial is in " + until.Sub(x.now).Round(time.Second).String()
	}
	if left := x.p.retrySpared(b, x.e); left > 0 {
		next = "it gets this retry in " + left.Round(time.Second).String() + " at the earliest"
	}
	x.add(code, "entropy worker resume "+string(b.Worker), "worker %s has room but is %s for such jobs: %s; %s, and it returns by itself once repaired; "+
		"resume it only after a repair, because that ends its remedies for all tenants", b.Worker, code, b.Reason, next)
}
