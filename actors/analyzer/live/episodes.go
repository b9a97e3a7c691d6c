package live

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// episodeKey identifies a lasting fault of a series, regardless of its start time.
type episodeKey struct{ entity, step, channel string }

// episodes matches the detector's episodes with the alarms that an earlier engine recorded.
// A rebuilt detector has seen less or more of the past, so it may date the same fault
// differently, find one that was not found before, or not find one again.
type episodes struct {
	found     map[episodeKey]analyzer.Deviation // open in the detector, during the replay
	inherited map[episodeKey]*inherited         // open in the ledger, after the replay
	waits     waits
}

// inherited is an alarm that was open when an engine took over.
type inherited struct {
	alarm   *entropy.Deviation
	claimed bool      // the detector has the same fault open
	expires time.Time // when it ends if the detector does not find it again
}

// unclaimedTTL is how long an inherited alarm stays open if the detector does not find it again.
const unclaimedTTL = 24 * time.Hour

// episodic reports whether a finding is an episode that must be matched after a replay. Late and missing events need
// no matching, because every replay dates them by the preceding event. The peer comparison ends its own findings.
func episodic(channel string, sensitive bool) bool {
	return incident.Lasts(channel, !sensitive) && !awaited(channel) && !entropy.IsPeerChannel(channel)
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
	return claimed // a second finding of an open episode is an escalation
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

// resume ends the replay. It inherits the open alarms, and reports the open episodes that have
// no alarm.
func (e *engine) resume() {
	found, waits := e.episodes.found, e.episodes.waits
	e.replaying, e.episodes = false, episodes{inherited: map[episodeKey]*inherited{}}
	e.resumeWaits(waits)
	known := map[episodeKey]bool{}
	for _, d := range e.book.all {
		if !episodic(d.Channel, d.Sensitive) {
			continue
		}
		key := episodeKey{d.EntityID, d.Step, d.Channel}
		again, claimed := found[key]
		if d.Open {
			e.episodes.inherited[key] = &inherited{alarm: d, claimed: claimed}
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
