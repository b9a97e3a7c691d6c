// Package timeline reads the events around an anomaly from the ledger, and summarizes them for the console's chart.
//
// It keeps no state and does no work until it is asked. It reads outward from the start of the anomaly, up to a fixed
// number of events, so its cost does not grow with the series. The usual range is that of the events before the anomaly,
// and not the analyzer's present baseline, so it stays the same after the anomaly has ended or was adopted.
package timeline

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Ledger is the part of the embedded ledger that a [Reader] uses.
type Ledger interface {
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	// Copies is like Events, but omits the events of jobs and the rows after the given one.
	Copies(ctx context.Context, f entropy.LedgerFilter, through uint64) (analysis.LedgerPage, error)
	Last(ctx context.Context) (uint64, error)
}

// Reader reads timelines. All fields are required. It is safe for concurrent use.
type Reader struct {
	Ledger Ledger
	Jobs   interface {
		Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error)
	}
	Analyzer interface {
		Deviations(ctx context.Context, f entropy.DeviationFilter) ([]entropy.Deviation, error)
		Entropy(ctx context.Context, digest bool) (entropy.EntropyStatus, error)
	}
	Now func() time.Time
}

// Timeline returns the timeline of the series' anomaly that includes the deviation with the given ID. Without such a
// deviation it takes the newest open anomaly, or else the newest. It returns nil if the series has none.
func (r Reader) Timeline(ctx context.Context, entity, step, id string) (*analysis.Timeline, error) {
	var found []entropy.Deviation
	for _, alarms := range []bool{true, false} { // weaker findings count only if they are asked for, or if there is no alarm
		var err error
		found, err = r.Analyzer.Deviations(ctx, entropy.DeviationFilter{Entity: entity, Step: step, Bounded: alarms, Recent: true, Limit: entropy.MaxIngest})
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(found, func(d entropy.Deviation) bool { return id == "" || d.ID == id }) {
			break
		}
	}
	if len(found) == 0 {
		return nil, nil //nolint:nilnil // there is no anomaly, and nothing is wrong
	}
	a := choose(found, entity, id, r.Now())
	s := scan{Reader: r, anomaly: a, rows: map[uint64]row{}, jobs: map[string]bool{}}
	if err := s.run(ctx); err != nil {
		return nil, err
	}
	status, err := r.Analyzer.Entropy(ctx, false)
	if err != nil {
		return nil, err
	}
	return a.summarize(s.observations(), s.cut, status.Sources), nil
}

// anomaly is a group of deviations of one family, and what is known about the events to show.
type anomaly struct {
	analysis.Timeline
	method

	family  family
	named   map[string]bool // the cases that are its evidence
	members []entropy.Deviation
	now     time.Time
	end     time.Time // its end, its last alarm if it is about single points in time, or now

	entity  string    // whose events are shown: an entity, or "KIND:*"
	step    string    // the step that is shown
	worker  string    // for an alarm about a worker, its entity ID
	tenant  string    // for an alarm about a worker, the tenant whose jobs are compared
	started time.Time // for a stuck job, the start of its attempt
}

// choose returns the anomaly to show, given a series' deviations, newest first.
func choose(found []entropy.Deviation, entity, id string, now time.Time) *anomaly {
	i := 0
	for _, wanted := range []func(entropy.Deviation) bool{
		func(d entropy.Deviation) bool { return d.ID == id },
		func(d entropy.Deviation) bool { return d.EntityID == entity && d.Open },
		func(d entropy.Deviation) bool { return d.EntityID == entity }, // the list of a job name also has its stuck jobs
	} {
		if k := slices.IndexFunc(found, wanted); k >= 0 {
			i = k
			break
		}
	}
	d := found[i]
	a := &anomaly{family: familyOf(&d), method: methods[familyOf(&d)], named: map[string]bool{}, now: now, entity: d.EntityID, step: d.Step}
	found = slices.DeleteFunc(found, func(x entropy.Deviation) bool { return x.EntityID != d.EntityID || familyOf(&x) != a.family })
	for _, g := range analysis.GroupDeviations(found) {
		if !d.At.Before(g.First) && !d.At.After(g.Last) {
			if a.Deviation = g.Deviation; d.ID == id {
				a.Deviation = d
			}
			a.members = slices.DeleteFunc(found, func(x entropy.Deviation) bool { return x.At.Before(g.First) || x.At.After(g.Last) || !a.includes(&x) })
			break
		}
	}
	if a.date(); d.Step != "*" { // the example of a change of all orders is only its first case
		for i := range a.members {
			for _, id := range a.members[i].Examples {
				a.named[id] = true
			}
		}
	}
	return a
}

// includes reports whether a deviation of the same group belongs in the chart. A chart of durations or values shows only
// the episode that its deviation's sentence describes, because normal numbers lie between the group's episodes.
func (a *anomaly) includes(x *entropy.Deviation) bool {
	d := &a.Deviation
	if x.ID == d.ID || a.family != values && a.family != durations || analysis.IsPeerChannel(d.Channel) {
		return true
	}
	return !endsBefore(x, d.Window.From) && !endsBefore(d, x.Window.From) && (a.family != values || x.Direction == d.Direction)
}

func endsBefore(d *entropy.Deviation, t time.Time) bool {
	if d.EndedAt != nil {
		return d.EndedAt.Before(t)
	}
	return !d.Open && d.At.Before(t)
}

// date finds the first and last alarm, the start and the end of the anomaly.
func (a *anomaly) date() {
	a.Raised, a.Last = a.members[0].At, a.members[0].At
	for i := range a.members {
		a.Raised, a.Last = earlier(a.Raised, a.members[i].At), later(a.Last, a.members[i].At)
	}
	a.Since, a.end = a.Raised, a.Last
	for i := range a.members {
		d := &a.members[i]
		if !d.Window.From.IsZero() {
			a.Since = earlier(a.Since, d.Window.From)
		}
		if a.Open = a.Open || d.Open; d.EndedAt != nil && incident.Lasts(d.Channel, d.Bounded && !d.Sensitive) {
			a.end = later(a.end, *d.EndedAt)
			a.Ended = new(a.end)
		}
	}
	if a.Open {
		a.end, a.Ended = later(a.end, a.now), nil
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
