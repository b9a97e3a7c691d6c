package live

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// record is what the book knows of an open alarm besides its deviation.
type record struct {
	tags     map[string]string
	received time.Time
	old      bool // see [incident.Alarm]
	dormant  bool // it is old, and no entity of its kind has had a delivery since
}

// noteAlarm keeps a record of an open deviation if it is an alarm. e is its event.
func (b *book) noteAlarm(d *entropy.Deviation, e *entropy.Event, received time.Time) {
	if !d.Bounded {
		return
	}
	if b.alarms == nil {
		b.alarms, b.dormant = make(map[*entropy.Deviation]*record), make(map[string][]*record)
	}
	r := &record{tags: e.Tags, received: received, old: received.Sub(imports.Known(e, d.At)) > incident.MaxAge}
	b.alarms[d], r.dormant = r, r.old && e.Tags[imports.ReanalyzedTag] == "" // a correction is a delivery too
	b.noteDormant(d)
}

func (b *book) noteDormant(d *entropy.Deviation) {
	if r := b.alarms[d]; r != nil && r.dormant {
		kind, _ := entropy.SplitEntity(d.EntityID)
		b.dormant[kind] = append(b.dormant[kind], r)
	}
}

// deliver wakes the dormant alarms of an event's kind of entity, unless the event is part of the delivery that raised them.
// An entity that has stopped sends no event of its own. began is when the event's delivery began.
func (b *book) deliver(o *analyzer.Observation, began time.Time) {
	if len(b.dormant) == 0 {
		return
	}
	kind, _ := entropy.SplitEntity(o.Entity)
	for all := b.dormant[kind]; len(all) > 0 && later(began, o.At).After(all[0].received); {
		all[0].dormant, all = false, all[1:]
		if b.dormant[kind] = all; len(all) == 0 {
			delete(b.dormant, kind)
		}
	}
}

// openAlarms returns the open alarms that f selects, muted or not, oldest first.
func (e *engine) openAlarms(f entropy.DeviationFilter, now time.Time) (all []incident.Alarm) {
	b := &e.book
	for _, d := range b.all {
		r, s := b.alarms[d], b.about[d]
		if r == nil || !s.selectedBy(f, d) || incident.LeftToPeers(d.EntityID, d.CorrelationID, d.Step, d.Channel) {
			continue
		}
		a := incident.Alarm{Deviation: e.present([]entropy.Deviation{*d})[0], EventTags: r.tags, Received: r.received, Old: r.old}
		a.Muted = d.Muted || b.covers(d.EntityID, d.Step, s, d.At)
		a.MutedNow = a.Muted || b.covers(d.EntityID, d.Step, s, now)
		a.Postponed = a.MutedNow || r.dormant
		all = append(all, a)
	}
	return all
}

// OpenAlarms returns all open alarms, of all tenants.
func (w *Watcher) OpenAlarms(ctx context.Context) (open incident.Open, err error) {
	err = w.ask(ctx, func(e *engine) {
		if open.Complete = w.live; e.resumed || w.live {
			open.Alarms, open.Row = e.openAlarms(entropy.DeviationFilter{}, w.conf.Now()), e.row
		}
	})
	return open, err
}

// restoreKept opens the alarms whose events the ledger's retention has removed.
func (b *book) restoreKept(kept []incident.Alarm) {
	for i := range kept {
		a := &kept[i]
		b.enter(&a.Deviation, &entropy.Event{EntityID: a.EntityID, Tags: a.EventTags}, a.Received)
	}
}

// markOpen makes a series' report agree with the open alarms. Its own fields describe only the tests of a window.
func (e *engine) markOpen(s *analysis.EntropySeries, entity, step string, now time.Time) {
	all := e.openAlarms(entropy.DeviationFilter{Entity: entity, Step: step}, now)
	if n := len(all); n > 0 && !s.Open {
		s.Open, s.Channel, s.Why = true, all[n-1].Channel, orEmpty(all[n-1].Why)
	}
}
