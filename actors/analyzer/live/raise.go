package live

import (
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

// subject holds the tenant, job and series that a deviation concerns, taken from its event's tags.
type subject struct {
	tenant string
	job    string // the number and name of a stuck job
	// series is an alias for an alarm from package peers. Filters and mutes that name this entity and the step
	// "attempt" match the alarm too. The entity is the worker, or the group of all jobs with the same name.
	series string
}

func subjectOf(e *entropy.Event) subject {
	s := subject{tenant: e.Tags["tenant"], job: e.Tags["job"]}
	if name := e.Tags["name"]; name != "" {
		s.series = core.Entity(own.Jobs, name)
	} else if analysis.IsPeerChannel(e.Tags["channel"]) {
		s.series = e.EntityID
	}
	return s
}

func (b *book) noteSubject(d *entropy.Deviation, e *entropy.Event) {
	if b.about == nil {
		b.about = make(map[*entropy.Deviation]subject)
	}
	if s := subjectOf(e); s.tenant != "" {
		b.about[d] = s
	}
}

// selectedBy reports whether f selects d, either by d's own entity and step or by the "attempt" step of s.series.
func (s subject) selectedBy(f entropy.DeviationFilter, d *entropy.Deviation) bool {
	alias := *d
	alias.EntityID, alias.Step = s.series, own.Attempt
	return f.Selects(d) || s.series != "" && f.Selects(&alias)
}

// covers reports whether a mute applies to the given entity and step, or to the "attempt" step of s.series.
func (b *book) covers(entity, step string, s subject, at time.Time) bool {
	return b.muted(entity, step, at) || s.series != "" && b.muted(s.series, own.Attempt, at)
}

// seriesOf maps the entity and step of an alarm to those of the series that holds its data. They differ only for alarms
// from package peers: a stuck job, for example, maps to the attempts of all jobs with its name.
func (b *book) seriesOf(entity, step string) (string, string) {
	for d, s := range b.about {
		if s.series != "" && d.EntityID == entity && d.Step == step {
			return s.series, own.Attempt
		}
	}
	return entity, step
}

// Muted takes alarm events from package peers and reports, by event ID, whether each was muted at its timestamp.
func (w *Watcher) Muted(ctx context.Context, alarms []entropy.Event) (map[string]bool, error) {
	muted := make(map[string]bool, len(alarms))
	err := w.ask(ctx, func(e *engine) {
		for i := 0; w.live && i < len(alarms); i++ { // the mutes are unknown until the watcher is live
			v := &alarms[i]
			muted[v.ID] = e.book.covers(v.EntityID, v.Tags["step"], subjectOf(v), v.TS)
		}
	})
	return muted, err
}

// markMuted returns v, an event from package peers. If v is a deviation that a mute covers, its Muted attribute is set.
func (b *book) markMuted(v entropy.Event) entropy.Event {
	var d analysis.DeviationAttrs
	if v.Type != analysis.EntropyDeviation || json.Unmarshal(v.Attrs, &d) != nil || !b.covers(v.EntityID, d.Step, subjectOf(&v), d.At) {
		return v
	}
	d.Muted = true
	if attrs, err := json.Marshal(&d); err == nil {
		v.Attrs = attrs
	}
	return v
}
