package jobs

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// RestrictionKind says how a [Restriction] limits a worker.
type RestrictionKind string

// The kinds of restrictions.
const (
	// RestrictQuarantined gives the worker none of the tenant's jobs until Until, and then one at a time.
	RestrictQuarantined RestrictionKind = "quarantined"
	// RestrictSlow withholds the jobs that a faster worker would finish sooner.
	RestrictSlow RestrictionKind = "slow"
)

// Restriction is a remedy that limits which jobs of one tenant a worker gets. It ends by itself,
// and is independent of a quarantine that a person ordered. It never keeps a job from the last
// worker that can run it.
type Restriction struct {
	Kind   RestrictionKind `json:"kind"`
	Tenant string          `json:"tenant"`
	Reason string          `json:"reason"` // the evidence, for people; it names no job
	Since  time.Time       `json:"since"`

	Until     time.Time     `json:"until"`     // when the worker is tried again
	Pause     core.Duration `json:"pause"`     // the length of the pause that ends at Until
	Trials    int           `json:"trials"`    // how many jobs in a row must end well
	Probation int           `json:"probation"` // how many of those are left

	Slowdown float64       `json:"slowdown,omitempty"` // of a slow worker: how many times as long its jobs take
	Takes    core.Duration `json:"takes,omitzero"`     // of a slow worker: how long its jobs took
}

// Describe returns the restriction in words, as in "quarantined for tenant lab: …; next trial in 30s".
func (r *Restriction) Describe(now time.Time) string {
	trial := fmt.Sprintf("on probation, %d more must end well", r.Probation)
	if now.Before(r.Until) {
		trial = "next trial in " + r.Until.Sub(now).Round(time.Second).String()
	}
	return fmt.Sprintf("%s for tenant %s: %s; %s", r.Kind, r.Tenant, r.Reason, trial)
}

// Restricted returns the worker's restriction of a kind for a tenant, or nil. The caller must not change it.
func (w *Worker) Restricted(kind RestrictionKind, tenant string) *Restriction {
	for i := range w.Restrictions {
		if r := &w.Restrictions[i]; r.Kind == kind && r.Tenant == tenant {
			return r
		}
	}
	return nil
}

// Restrict decides on a new or changed restriction. One without probation is lifted. A change
// has the Since of the restriction that it replaces; if a person has ended that one, or if a new
// one is already there, Restrict yields no events.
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
