package live

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

var _ entropy.MuteService = (*Watcher)(nil)

// maxMutes bounds how many mutes are remembered; further ones are refused.
const maxMutes = 1000

// mute applies an event that adds or removes a mute.
func (b *book) mute(raw json.RawMessage) {
	var m entropy.EntropyMute
	if json.Unmarshal(raw, &m) != nil || m.Validate() != nil {
		return
	}
	b.mutes = slices.DeleteFunc(b.mutes, func(x entropy.EntropyMute) bool { return x.ID == m.ID })
	b.today = today{}
	if delete(b.rules, m.ID); m.Ended {
		return
	}
	if b.mutes = append(b.mutes, m); m.Repeat != entropy.MuteRule {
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
	mutes []entropy.EntropyMute
}

// near returns the mutes that may cover a time.
func (b *book) near(at time.Time) []entropy.EntropyMute {
	const day = 24 * time.Hour
	if from := at.Truncate(day); !from.Equal(b.today.from) {
		b.today = today{from, b.today.mutes[:0]}
		for _, m := range b.mutes {
			if r := b.rules[m.ID]; r != nil {
				for _, w := range r.Between(from, from.Add(day)) {
					b.today.mutes = append(b.today.mutes, entropy.EntropyMute{Entity: m.Entity, Step: m.Step, From: w.From, Until: w.To})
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

// Mute implements [entropy.MuteService].
func (w *Watcher) Mute(ctx context.Context, m entropy.EntropyMute) (entropy.EntropyMute, error) {
	if err := m.Validate(); err != nil {
		return m, err
	}
	if m.Repeat == entropy.MuteRule {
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
		i := slices.IndexFunc(e.book.mutes, func(x entropy.EntropyMute) bool { return x.ID == m.ID })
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
	m.By, m.Ended = entropy.PrincipalFrom(ctx).String(), false
	return m, w.recordMute(ctx, &m)
}

// Unmute implements [entropy.MuteService].
func (w *Watcher) Unmute(ctx context.Context, id string) error {
	found := entropy.EntropyMute{}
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

func (w *Watcher) recordMute(ctx context.Context, m *entropy.EntropyMute) error {
	e, err := event(entropy.EntropyMuted, "system:analyzer", "muted:"+entropy.NewID(), w.conf.Now(), nil, m)
	if err != nil {
		return err
	}
	return w.record(ctx, []entropy.Event{e})
}

// Mutes implements [entropy.MuteService].
func (w *Watcher) Mutes(ctx context.Context) (all []entropy.EntropyMute, err error) {
	err = w.ask(ctx, func(e *engine) { all = append([]entropy.EntropyMute{}, e.book.mutes...) })
	return all, err
}
