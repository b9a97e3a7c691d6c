package live

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

// maxMutes bounds how many mutes are remembered; further ones are refused.
const maxMutes = 1000

// mute applies an event that adds or removes a mute.
func (b *book) mute(raw json.RawMessage) {
	var m analysis.EntropyMute
	if json.Unmarshal(raw, &m) != nil || m.Validate() != nil {
		return
	}
	b.mutes = slices.DeleteFunc(b.mutes, func(x analysis.EntropyMute) bool { return x.ID == m.ID })
	b.today = today{}
	if delete(b.rules, m.ID); m.Ended {
		return
	}
	if b.mutes = append(b.mutes, m); m.Repeat != analysis.MuteRule {
		return
	}
	if r, err := calendar.NewRecurrence(&m); err == nil { // cannot fail: Watcher.Mute validated the rule
		if b.rules == nil {
			b.rules = make(map[string]*calendar.Recurrence)
		}
		b.rules[m.ID] = r
	}
}

// today caches the mutes that may cover part of one day, so that each event is checked against only those.
type today struct {
	from  time.Time
	mutes []analysis.EntropyMute
}

// near returns the mutes that may cover a time.
func (b *book) near(at time.Time) []analysis.EntropyMute {
	const day = 24 * time.Hour
	if from := at.Truncate(day); !from.Equal(b.today.from) {
		b.today = today{from, b.today.mutes[:0]}
		for _, m := range b.mutes {
			if r := b.rules[m.ID]; r != nil {
				for _, w := range r.Between(from, from.Add(day)) {
					b.today.mutes = append(b.today.mutes, analysis.EntropyMute{Entity: m.Entity, Step: m.Step, From: w.From, Until: w.To})
				}
				continue
			}
			wide := m
			wide.From = m.From.Add(-3 * day) // include mutes that begin later that day, with slack for leap days and daylight saving
			if wide.Covers(m.Entity, m.Step, from) {
				b.today.mutes = append(b.today.mutes, m)
			}
		}
	}
	return b.today.mutes
}

// muted reports whether a mute covers the entity's step at the given time.
func (b *book) muted(entity, step string, at time.Time) bool {
	if len(b.mutes) == 0 {
		return false
	}
	near := b.near(at)
	for i := range near {
		if near[i].Covers(entity, step, at) {
			return true
		}
	}
	return false
}

// Mute implements [analysis.EntropyService].
func (w *Watcher) Mute(ctx context.Context, m analysis.EntropyMute) (analysis.EntropyMute, error) {
	if err := m.Validate(); err != nil {
		return m, err
	}
	if m.Repeat == analysis.MuteRule {
		if _, err := calendar.NewRecurrence(&m); err != nil {
			return m, entropy.Errorf(entropy.CodeInvalid, "%v", err)
		}
	}
	if m.ID = entropy.NewID(); m.Event != "" {
		m.ID = identifier(fmt.Sprintf("%q",
			[]string{m.Entity, m.Step, fmt.Sprint(m.From.Unix(), m.Until.Unix()), m.Repeat, m.Rule, m.Zone, m.Except, m.Reason}))[len("ent-"):]
	}
	full, known := false, false
	if err := w.ask(ctx, func(e *engine) {
		i := slices.IndexFunc(e.book.mutes, func(x analysis.EntropyMute) bool { return x.ID == m.ID })
		if full, known = !w.offline && len(e.book.mutes) >= maxMutes, i >= 0; known {
			m = e.book.mutes[i]
		}
	}); err != nil || known {
		return m, err
	}
	if full {
		return m, entropy.Errorf(entropy.CodeInvalid, "the limit of %d mutes has been reached", maxMutes).
			WithHint("replace several mutes with one that repeats weekly or yearly")
	}
	m.By, m.Ended = core.PrincipalFrom(ctx).String(), false
	return m, w.recordMute(ctx, &m)
}

// Unmute implements [analysis.EntropyService].
func (w *Watcher) Unmute(ctx context.Context, id string) error {
	found := analysis.EntropyMute{}
	if err := w.ask(ctx, func(e *engine) {
		for _, m := range e.book.mutes {
			if m.ID == id {
				found = m
			}
		}
	}); err != nil {
		return err
	}
	if found.ID == "" {
		return entropy.Errorf(entropy.CodeNotFound, "mute %.80q not found", id).WithHint("list mutes with entropy surprise mutes")
	}
	found.Ended = true
	return w.recordMute(ctx, &found)
}

func (w *Watcher) recordMute(ctx context.Context, m *analysis.EntropyMute) error {
	e, err := event(analysis.EntropyMuted, "system:analyzer", "muted:"+entropy.NewID(), w.conf.Now(), nil, m)
	if err != nil {
		return err
	}
	return w.record(ctx, []entropy.Event{e})
}

// Mutes implements [analysis.EntropyService].
func (w *Watcher) Mutes(ctx context.Context) (all []analysis.EntropyMute, err error) {
	err = w.ask(ctx, func(e *engine) { all = append([]analysis.EntropyMute{}, e.book.mutes...) })
	return all, err
}
