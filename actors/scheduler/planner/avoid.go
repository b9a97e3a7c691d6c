package planner

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// This file keeps jobs away from workers that could run them but should not: a worker that the
// job has failed on, and one that is quarantined or slow for its tenant. Each of these yields
// when there is no other worker, so none of them can strand a job.

const (
	// RetryWait is how long a retry waits for a worker that it has not failed on.
	RetryWait = 30 * time.Second
	// LongestWait is how long a job waits at most for a better worker that is busy with the same work.
	LongestWait = 6 * time.Hour
	// failingStreak is how many attempts in a row a worker must fail before retries wait longer than RetryWait.
	failingStreak = 3
	// spareFragile is how long a worker on probation gets only jobs that allow retries.
	spareFragile = 10 * time.Minute
)

// The codes of the hurdles of this file.
const (
	OtherWorker = "other_worker" // a retry waits for a worker that it has not failed on
	Quarantined = "quarantined"  // the free worker is quarantined for its tenant
	SlowWorker  = "slow_worker"  // a faster worker will finish it sooner than the free one
)

// workOf returns equal text for the jobs of one array or name, and "" for others.
func workOf(s *entropy.JobSpec) string {
	if s.Name == "" && s.Array != nil {
		return string(s.Array.Of)
	}
	return s.Name
}

// noteOutcome counts how many attempts of a tenant a worker has failed in a row.
func (l *lease) noteOutcome(j *entropy.Job) {
	n, t := l.node, j.LastAttempt()
	switch {
	case t == nil || t.AssignmentID != l.assignment:
	case t.End == entropy.EndSucceeded:
		delete(n.failing, l.tenant.name)
	case t.End == entropy.EndFailed:
		if n.failing == nil {
			n.failing = make(map[string]int)
		}
		n.failing[l.tenant.name]++
	}
}

// withheld returns the code of the reason why a worker should not get an entry now, or "".
func (p *Planner) withheld(n *node, e entry, now time.Time) string {
	g := e.group
	switch {
	case len(g.failedOn) == 0 && len(n.worker.Restrictions) == 0:
		return ""
	case p.quarantines(n, g, now):
		return Quarantined
	case p.prefersOther(n, e):
		return OtherWorker
	case p.tooSlow(n, e, now):
		return SlowWorker
	}
	return ""
}

// withholds reports whether a worker should not get a group's first job now. If so, the next
// call of Reserve has the waiting workers considered again, because time alone can change that.
func (p *Planner) withholds(n *node, g *group, now time.Time) bool {
	if p.withheld(n, g.jobs.first(), now) == "" {
		return false
	}
	p.withholding = true
	return true
}

// eligible reports whether a worker takes jobs, can run a group's, and is not quarantined for its tenant.
func (n *node) eligible(g *group) bool {
	return n.worker.Schedulable() && n.able.has(g.index) && n.worker.Restricted(entropy.RestrictQuarantined, g.tenant.name) == nil
}

// holds reports whether a worker has a lease of a group's tenant. A parent does not count for its
// children, which it may be waiting for.
func (n *node) holds(g *group) bool {
	for _, l := range n.leases {
		if l.tenant == g.tenant && l.level.depth >= g.name.level.depth {
			return true
		}
	}
	return false
}

// quarantines reports whether a quarantine keeps a group's jobs from a worker. On probation the
// worker gets one job at a time, and never a retry, which might be the job's last attempt.
func (p *Planner) quarantines(n *node, g *group, now time.Time) bool {
	r := n.worker.Restricted(entropy.RestrictQuarantined, g.tenant.name)
	if r == nil {
		return false
	}
	others := 0
	for _, o := range p.nodes {
		if o.eligible(g) {
			if others++; others >= g.fewest() {
				break
			}
		}
	}
	switch {
	case others < g.fewest():
		return false
	case g.nodes != nil: // the other hosts may not suit its roles, so it waits for one pause at most
		return now.Before(r.Until)
	case g.name.fragile && now.Before(r.Until.Add(spareFragile)):
		return true
	}
	return now.Before(r.Until) || len(g.failedOn) > 0 || n.holds(g)
}

// prefersOther reports whether a retry still waits for a worker that it has not failed on. It
// waits longer if this worker fails everything while another one runs the same work.
func (p *Planner) prefersOther(n *node, e entry) bool {
	g := e.group
	if !slices.Contains(g.failedOn, n.worker.ID) {
		return false
	}
	waited := p.now - e.since
	suspect := n.failing[g.tenant.name] >= failingStreak && e.work != "" && waited < LongestWait.Seconds()
	if waited >= RetryWait.Seconds() && !suspect {
		return false
	}
	return slices.ContainsFunc(p.nodes, func(o *node) bool {
		return o.eligible(g) && !slices.Contains(g.failedOn, o.worker.ID) && (waited < RetryWait.Seconds() || o.running(g.tenant, e.work, 0, time.Time{}) > 0)
	})
}

// running returns how many of a worker's leases of a tenant are of the given work or younger than age.
func (n *node) running(t *tenant, work string, age time.Duration, now time.Time) (leases int) {
	for _, l := range n.leases {
		if l.tenant == t && (work != "" && l.work == work || age > 0 && now.Sub(l.since) < age) {
			leases++
		}
	}
	return leases
}

// tooSlow reports whether faster workers would finish all of a group's queued jobs before a slow
// worker finishes one. They need about queued ÷ slots rounds, plus half a round for the jobs that
// they run now. Slots that other long jobs hold do not count.
func (p *Planner) tooSlow(n *node, e entry, now time.Time) bool {
	g := e.group
	r := n.worker.Restricted(entropy.RestrictSlow, g.tenant.name)
	if r == nil || g.nodes != nil || now.Sub(time.Unix(0, e.at)) >= LongestWait || !now.Before(r.Until) && !n.holds(g) {
		return false
	}
	slots := 0
	for _, o := range p.nodes {
		if !o.eligible(g) || o.reserved != nil || o.worker.Restricted(entropy.RestrictSlow, g.tenant.name) != nil || slices.Contains(g.failedOn, o.worker.ID) {
			continue
		}
		slots += o.running(g.tenant, g.work, r.Takes.D(), now)
		if o.fits(g.needs) >= 0 {
			slots += o.slots
		}
	}
	return slots > 0 && float64(g.waiting)/float64(slots)+0.5 < r.Slowdown
}

// withheld adds the reason why a worker with room does not get the job, and reports whether there is one.
func (x *explainer) withheld(n *node) bool {
	code, w := x.p.withheld(n, x.e, x.now), n.worker
	if code == "" || slices.ContainsFunc(x.hurdles, func(h entropy.Hurdle) bool { return h.Code == code }) {
		return code != ""
	}
	switch resume := "entropy worker resume " + string(w.ID); code {
	case Quarantined:
		r, trial := w.Restricted(entropy.RestrictQuarantined, x.g.tenant.name), "it is on probation"
		if x.now.Before(r.Until) {
			trial = "its next trial is in " + r.Until.Sub(x.now).Round(time.Second).String()
		}
		x.add(code, resume, "worker %s has room but is quarantined for this tenant: %s; %s, and it returns by itself once repaired; "+
			"resume it only after a repair, because that ends its remedies for all tenants", w.ID, r.Reason, trial)
	case SlowWorker:
		x.add(code, resume, "worker %s has room but is slow, so a faster worker will finish it sooner: %s",
			w.ID, w.Restricted(entropy.RestrictSlow, x.g.tenant.name).Reason)
	default:
		x.add(code, "", "it failed on worker %s and waits a limited time for another worker", w.ID)
	}
	return true
}
