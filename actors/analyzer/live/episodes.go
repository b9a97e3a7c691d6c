package live

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// episodeKey identifies a lasting fault of a series, regardless of its start time.
type episodeKey struct{ entity, step, channel string }

// episodes matches the lasting faults that the analyzer finds with the alarms that are already in the ledger, for
// example from before a restart. A rebuilt analyzer has learned from a different set of past events. It may therefore
// give a fault a different start time, find a new one, or fail to find an old one again.
type episodes struct {
	found     map[episodeKey]analyzer.Deviation // during the replay: the faults that the analyzer currently considers ongoing
	inherited map[episodeKey]*inherited         // after the replay: the alarms that an earlier engine left open in the ledger
	waits     waits
	orphans   map[orphanKey][]*entropy.Deviation // see findOrphans
}

// inherited is an alarm that an earlier engine raised, and that was still open when this engine finished its replay.
type inherited struct {
	alarm   *entropy.Deviation
	claimed bool      // this engine's analyzer has found the same fault
	expires time.Time // when it ends if the detector does not find it again
}

// unclaimedTTL is how long an inherited alarm stays open if the detector does not find it again.
const unclaimedTTL = 24 * time.Hour

// episodic reports whether a finding is a lasting fault that must be matched with the ledger's open alarms after a
// replay. Late and missing events need no matching: their start time is that of the preceding event, which is the same
// in every replay. Nor do the findings of package peers, which ends them itself, or silent sources.
func episodic(channel string, sensitive bool) bool {
	return incident.Lasts(channel, !sensitive) && !awaited(channel) && !analysis.IsPeerChannel(channel) && channel != incident.Silent
}

// opened notes a finding, and reports whether it is new.
func (e *engine) opened(d *analyzer.Deviation) bool {
	key := episodeKey{d.Entity, d.Step, d.Channel}
	if !episodic(d.Channel, d.Sensitive) {
		if e.replaying {
			e.episodes.waits.opened(d)
		}
		return !e.replaying
	}
	if e.replaying {
		e.episodes.found[key] = *d
		return false
	}
	h := e.episodes.inherited[key]
	if h == nil || !h.claimed && !h.alarm.Open {
		delete(e.episodes.inherited, key)
		return true
	}
	claimed := h.claimed
	h.claimed, d.From = true, h.alarm.Window.From
	return claimed // the first finding only repeats the inherited alarm; a later one means that it got worse
}

// closed records the end of a finding. If an earlier engine raised the alarm, closed sets x.From to the start time that
// the ledger has for it.
func (e *engine) closed(x *analyzer.Ended) {
	key := episodeKey{x.Entity, x.Step, x.Channel}
	if delete(e.episodes.found, key); e.replaying {
		e.episodes.waits.closed(x)
	}
	if h := e.episodes.inherited[key]; h != nil {
		x.From = h.alarm.Window.From
		delete(e.episodes.inherited, key)
	}
}

// resume ends the replay of past events. The engine takes over the alarms that are open in the ledger, and reports the
// ongoing faults that the replay found but that have no alarm yet.
func (e *engine) resume() {
	found, waits := e.episodes.found, e.episodes.waits
	e.replaying, e.resumed, e.episodes = false, true, episodes{inherited: map[episodeKey]*inherited{}}
	e.findOrphans(waits)
	e.resumeWaits(waits)
	e.resumeSilences()
	known := map[episodeKey]bool{}
	for _, d := range e.book.all {
		if !episodic(d.Channel, d.Sensitive) {
			continue
		}
		key := episodeKey{d.EntityID, d.Step, d.Channel}
		again, claimed := found[key]
		if d.Open {
			e.episodes.inherited[key] = &inherited{alarm: d, claimed: claimed}
			d.Size = cmp.Or(d.Size, again.Size) // release 0.5.0 recorded none
		}
		known[key] = known[key] || d.Open || d.EndedAt != nil && !d.EndedAt.Before(again.From)
	}
	maps.DeleteFunc(found, func(key episodeKey, _ analyzer.Deviation) bool { return known[key] })
	for _, d := range slices.SortedFunc(maps.Values(found), func(a, b analyzer.Deviation) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Entity, b.Entity), cmp.Compare(a.Step, b.Step), cmp.Compare(a.Channel, b.Channel))
	}) {
		e.report(&d, "")
	}
}

// expire ends the inherited alarms that the detector has not found again.
func (e *engine) expire(now time.Time) {
	for key, h := range e.episodes.inherited {
		switch {
		case h.claimed:
		case h.expires.IsZero():
			h.expires = now.Add(unclaimedTTL)
		case now.After(h.expires):
			if delete(e.episodes.inherited, key); h.alarm.Open {
				v, err := recoveredEvent(&analyzer.Ended{Entity: key.entity, Step: key.step,
					Channel: key.channel, From: h.alarm.Window.From, At: now, How: analyzer.EndedForgotten})
				e.emit(v, err)
			}
		}
	}
}
