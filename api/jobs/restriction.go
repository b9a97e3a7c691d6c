package jobs

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// RestrictionKind determines how a [Restriction] limits a worker.
type RestrictionKind string

// The kinds of restrictions.
const (
	// RestrictQuarantined gives the worker none of the tenant's jobs before the time Restriction.Until, and one at a
	// time after that.
	RestrictQuarantined RestrictionKind = "quarantined"
	// RestrictSlow withholds the jobs that a faster worker would finish sooner.
	RestrictSlow RestrictionKind = "slow"
)

// Restriction limits which of a tenant's jobs a worker receives, because the worker has been failing them or running
// them slowly. It ends automatically and is independent of an operator's quarantine. It never withholds a job from the
// last worker that can run it.
type Restriction struct {
	Kind   RestrictionKind `json:"kind"`
	Tenant string          `json:"tenant"`
	Reason string          `json:"reason"` // human-readable evidence; never names a job
	Since  time.Time       `json:"since"`

	Until     time.Time     `json:"until"`     // when the worker is tried again
	Pause     core.Duration `json:"pause"`     // the length of the pause that ends at Until
	Trials    int           `json:"trials"`    // consecutive good jobs needed to lift the restriction
	Probation int           `json:"probation"` // how many of those are left

	Slowdown float64       `json:"slowdown,omitempty"` // RestrictSlow: the factor by which the worker's jobs take longer
	Takes    core.Duration `json:"takes,omitzero"`     // RestrictSlow: how long the worker's jobs took
}

// Describe returns the restriction in words, as in "quarantined for tenant lab: …; next trial in 30s".
func (r *Restriction) Describe(now time.Time) string {
	trial := fmt.Sprintf("on probation, %d more must end well", r.Probation)
	if now.Before(r.Until) {
		trial = "next trial in " + r.Until.Sub(now).Round(time.Second).String()
	}
	return fmt.Sprintf("%s for tenant %s: %s; %s", r.Kind, r.Tenant, r.Reason, trial)
}

// Restricted returns the worker's restriction of the given kind for a tenant, or nil. The caller must not change it.
func (w *Worker) Restricted(kind RestrictionKind, tenant string) *Restriction {
	for i := range w.Restrictions {
		if r := &w.Restrictions[i]; r.Kind == kind && r.Tenant == tenant {
			return r
		}
	}
	return nil
}

// Restrict returns the events that add or update a restriction, or lift it if r.Probation is 0. An update must have
// the same Since as the restriction that it replaces. There are no events if an operator has already lifted that
// restriction, or if isNew is set and one already exists.
func (w *Worker) Restrict(r Restriction, isNew bool, now time.Time) []WorkerEvent {
	old := w.Restricted(r.Kind, r.Tenant)
	if w.State == "" || isNew != (old == nil) || old != nil && (!old.Since.Equal(r.Since) || *old == r) {
		return nil
	}
	r.Reason = plain.Cut(r.Reason)
	event := WorkerRestricted
	if r.Probation == 0 {
		event = WorkerUnrestricted
	}
	return []WorkerEvent{{Type: event, TS: now.UTC().Truncate(time.Millisecond), Attrs: WorkerAttrs{Restriction: &r, Reason: r.Reason}}}
}

func (w *Worker) applyRestriction(e *WorkerEvent) {
	r := e.Attrs.Restriction
	if r == nil {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(w.Restrictions), func(o Restriction) bool { return o.Kind == r.Kind && o.Tenant == r.Tenant })
	if e.Type == WorkerRestricted {
		rest = append(rest, *r)
	}
	if w.Restrictions = rest; len(rest) == 0 {
		w.Restrictions = nil
	}
}
