package live

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

const (
	// exportSlack is how long before an export an event may have happened and yet be missing from it. It allows for dates
	// without a time, for weekends and for late bookings.
	exportSlack = 7 * day
	// longestExport is how long an export may take to arrive. A longer batch is a live source that began by catching up.
	longestExport = time.Hour
)

// batch is the latest run of events that a source delivered without a pause of Grid. It is an export if it begins with an
// old event. Rules and notifications ignore old findings, but every finding in a nightly export is hours or days old. So if
// a batch follows an export, its findings about the time since that export count as new.
type batch struct {
	began time.Time // when its first event was received
	late  bool      // its first event was older than backlogAge
	since time.Time // findings after this time are new; zero unless the previous batch was an export
}

// add notes an event that happened at the given time. previous is when the source's previous event was received.
func (b *batch) add(at, received, previous time.Time) {
	if received.Sub(previous) < Grid {
		return
	}
	var since time.Time
	if b.late && previous.Sub(b.began) < longestExport {
		since = b.began.Add(-exportSlack)
	}
	*b = batch{began: received, late: received.Sub(at) > backlogAge, since: since}
}

// arrival describes the event that is being analyzed, for [engine.markArrival].
type arrival struct {
	since time.Time // that of the event's batch
	ended time.Time // when the event's step ended, if its timestamp can be the start
}

// arrivalOf returns the arrival of an observation in the batch. An order that took a month may bear the date on which it
// was placed, but appears in an export only when it has been delivered.
func (b *batch) arrivalOf(o *analyzer.Observation, received time.Time) arrival {
	a := arrival{since: b.since}
	if end := o.At.Add(o.Latency); !end.After(received) {
		a.ended = end
	}
	return a
}

// isNew reports whether a finding at the given time could not have been made before the current export.
func (a arrival) isNew(at time.Time) bool {
	return !a.since.IsZero() && later(at, a.ended).After(a.since)
}

// muted reports whether a mute covers the entity's step at the given time. A single mute also covers the new part of an
// export that arrives during it. Calendars and repeating mutes describe when things happen, so they do not.
func (e *engine) muted(entity, step string, at time.Time) bool {
	return e.book.muted(entity, step, at) || e.arrival.isNew(at) && slices.ContainsFunc(e.book.mutes, func(m analysis.EntropyMute) bool {
		return m.Repeat == "" && m.Event == "" && m.Covers(entity, step, e.received)
	})
}

// markArrival tags an old finding that could not have been made before the current export.
func (e *engine) markArrival(v *entropy.Event) {
	if e.arrival.isNew(v.TS) && e.received.Sub(v.TS) > backlogAge {
		v.Tags[imports.ArrivedTag] = e.received.UTC().Format(time.RFC3339)
	}
}
