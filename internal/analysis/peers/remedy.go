package peers

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A restricted worker gets occasional trial jobs, which test whether it has recovered. The pause between them doubles
// after each unsuccessful one, up to a limit.
const (
	firstPause       = 30 * time.Second
	longestPause     = time.Hour
	longestSlowPause = 7 * 24 * time.Hour
	// relapseWithin is the time after a quarantine ends during which a new quarantine continues from the old pause between
	// trial jobs, instead of starting over.
	relapseWithin = 24 * time.Hour
)

// Remedy returns the restriction that remedies an open alarm about a worker. It returns CodeConflict if there is no
// such alarm or a safety limit forbids the remedy.
func (m *Monitor) Remedy(w entropy.WorkerID, tenantName string, kind jobs.RestrictionKind, now time.Time) (entropy.Restriction, error) {
	refuse := func(format string, args ...any) (entropy.Restriction, error) {
		return entropy.Restriction{}, entropy.Errorf(entropy.CodeConflict, format, args...)
	}
	t := m.tenants[tenantName]
	if t == nil || t.seats[w] == nil || *t.seats[w].alarm(kind) == nil || m.workers[w] == nil {
		return refuse("no open alarm of tenant %.64s calls for that remedy on worker %.64s", tenantName, w)
	}
	if kind == jobs.RestrictQuarantined {
		quarantined, limit, usable := m.quarantines(tenantName)
		switch {
		case !slices.ContainsFunc(usable, func(o entropy.WorkerID) bool { return o != w }):
			return refuse("worker %s is not quarantined, because it is the last one that takes jobs of tenant %s", w, tenantName)
		case len(quarantined) >= limit:
			return refuse("worker %s is not quarantined, because the limit for tenant %s is reached: %d at a time, a third of the fleet", w, tenantName, limit)
		}
	}
	r := (*t.seats[w].alarm(kind)).remedy
	r.Since = now.UTC().Truncate(time.Millisecond)
	r.Until, r.Probation = r.Since.Add(r.Pause.D()), r.Trials
	return r, nil
}

// quarantines returns the tenant's quarantines, the maximum number allowed, and the workers that take the tenant's
// jobs. It ignores workers that are unschedulable for other reasons.
func (m *Monitor) quarantines(tenantName string) (quarantined []Change, limit int, usable []entropy.WorkerID) {
	for id, w := range m.workers {
		switch r := w.Restricted(jobs.RestrictQuarantined, tenantName); {
		case !w.Schedulable():
		case r != nil:
			quarantined = append(quarantined, Change{id, *r})
		default:
			usable = append(usable, id)
		}
	}
	return quarantined, max(1, (len(quarantined)+len(usable))/3), usable
}

// keepWithinLimit lifts the oldest quarantines if the fleet has shrunk and their number now exceeds the limit.
func (m *Monitor) keepWithinLimit(t *tenant, now time.Time) {
	n := 0
	for _, s := range t.seats {
		if m.restriction(s, jobs.RestrictQuarantined) != nil {
			n++
		}
	}
	if n < 2 {
		return
	}
	quarantined, limit, _ := m.quarantines(t.name)
	slices.SortFunc(quarantined, func(a, b Change) int { return a.Restriction.Since.Compare(b.Restriction.Since) })
	for _, c := range quarantined[:max(0, len(quarantined)-limit)] {
		m.lift(t.seats[c.Worker], jobs.RestrictQuarantined, "more than a third of the fleet was quarantined", now)
	}
}

// lift ends an alarm about a worker, and its restriction if it has one.
func (m *Monitor) lift(s *seat, kind jobs.RestrictionKind, why string, now time.Time) {
	m.unrestrict(s, kind, why)
	m.forgive(s, kind, endedNormal, why, now)
}

func (m *Monitor) unrestrict(s *seat, kind jobs.RestrictionKind, why string) {
	if r := m.restriction(s, kind); r != nil && r.Probation > 0 {
		lifted := *r
		lifted.Probation, lifted.Reason = 0, why
		m.change(s, lifted)
	}
}

func (m *Monitor) restriction(s *seat, kind jobs.RestrictionKind) *entropy.Restriction {
	if w := m.workers[s.worker]; w != nil {
		return w.Restricted(kind, s.tenant.name)
	}
	return nil
}

// change requests a change to a restriction, and assumes that it applies until the worker's next update.
func (m *Monitor) change(s *seat, r entropy.Restriction) {
	m.out.Changes = append(m.out.Changes, Change{s.worker, r})
	w := *m.workers[s.worker]
	w.Restrictions = slices.Clone(w.Restrictions)
	*w.Restricted(r.Kind, r.Tenant) = r
	m.workers[s.worker] = &w
}

// passed records a successful trial job on a restricted worker. The next trial job may start at once.
func (m *Monitor) passed(s *seat, r entropy.Restriction, now time.Time) {
	if r.Probation <= 1 {
		m.lift(s, r.Kind, "its trial jobs ended well", now)
		return
	}
	if r.Probation--; now.Before(r.Until) {
		r.Until = now.UTC().Truncate(time.Millisecond)
	}
	m.change(s, r)
}

// relapsed records an unsuccessful trial job on a restricted worker. It restarts the probation and doubles the pause
// before the next trial, up to the given maximum.
func (m *Monitor) relapsed(s *seat, r entropy.Restriction, longest time.Duration, now time.Time) {
	r.Pause = entropy.Duration(min(2*r.Pause.D(), longest))
	r.Until, r.Probation = now.UTC().Truncate(time.Millisecond).Add(r.Pause.D()), r.Trials
	m.change(s, r)
}
