package imports

import (
	"encoding/json"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Withdrawal decides which of the analyzer's findings go with the events that are taken out of a ledger. Pass it events
// and findings in the ledger's order.
type Withdrawal struct {
	// Staying holds the entities, kinds and sources that have later events which stay in place.
	Staying map[string]bool
	// Count is the number of withdrawn deviations.
	Count int64

	seed     maphash.Seed
	ids      map[uint64]bool // hashes of the taken events' IDs
	subjects map[string]bool // their entities, kinds and sources; true if some had expired, so that their IDs are unknown
	earliest time.Time       // of their times
	alarms   map[string]bool // the withdrawn deviations, by alarmKey
	open     map[string]entropy.Event
	reported []Reported
}

// NewWithdrawal returns a Withdrawal to which no event has been passed.
func NewWithdrawal() *Withdrawal {
	return &Withdrawal{seed: maphash.MakeSeed(), ids: map[uint64]bool{}, subjects: map[string]bool{},
		alarms: map[string]bool{}, open: map[string]entropy.Event{}}
}

// Take notes an event that is taken out.
func (w *Withdrawal) Take(e *entropy.Event) {
	if len(w.ids) == 0 || e.TS.Before(w.earliest) {
		w.earliest = e.TS
	}
	w.ids[maphash.String(w.seed, e.ID)] = true
	for _, subject := range [...]string{e.EntityID, KindOf(e.EntityID), SourceOf(e)} {
		if _, ok := w.subjects[subject]; !ok {
			w.subjects[subject] = false
		}
	}
}

// TakeExpired notes that expired events of an entity are taken out.
func (w *Withdrawal) TakeExpired(entity string) {
	w.subjects[entity], w.subjects[KindOf(entity)] = true, true
}

// Withdraws reports whether one of the analyzer's events must go. Mutes and other decisions of users stay.
func (w *Withdrawal) Withdraws(e *entropy.Event) bool {
	switch e.Type {
	case analysis.EntropyDeviation, analysis.EntropySourceSilent:
		if analysis.IsPeerChannel(e.Tags["channel"]) || !w.derived(e) {
			return false
		}
		if w.alarms[alarmKey(e)] = true; e.Type == analysis.EntropyDeviation {
			w.open[alarmKey(e)] = *e
			w.Count++
		}
		return true
	case analysis.EntropyRecovered:
		delete(w.open, alarmKey(e))
		return w.alarms[alarmKey(e)]
	case analysis.EntropyPredicted:
		return w.derived(e)
	case analysis.EntropyPhi:
		var hour analysis.PhiAttrs
		only := json.Unmarshal(e.Attrs, &hour) == nil && len(hour.Kinds) > 0
		for kind := range hour.Kinds {
			only = only && w.derived(&entropy.Event{EntityID: core.Entity(kind, "*"), TS: e.TS})
		}
		return only
	}
	return false
}

// derived reports whether a taken event caused a finding. If the cause is a clock tick or unknown, the entity decides.
func (w *Withdrawal) derived(e *entropy.Event) bool {
	expired, taken := w.subjects[e.EntityID]
	return w.ids[maphash.String(w.seed, e.CausationID)] || taken && (expired || e.CausationID == "" && !e.TS.Before(w.earliest)) && !w.Staying[e.EntityID]
}

// alarmKey is the same for a deviation, its escalations and its recovery.
func alarmKey(e *entropy.Event) string {
	channel := e.Tags["channel"]
	if channel == "late" || channel == "missing" || channel == "silent" {
		channel = ""
	}
	return e.EntityID + "\x00" + e.Tags["step"] + "\x00" + channel + "\x00" + e.CorrelationID
}

// WithdrawnOutcome is the tag "outcome" of the events that [Withdrawal.Ends] returns.
const WithdrawnOutcome = "it was withdrawn, because its events were corrected or removed"

// Ends returns a recovery event, without an ID, for each withdrawn deviation that was open. Rules and incidents
// would otherwise wait for it forever.
func (w *Withdrawal) Ends(now time.Time) (ends []entropy.Event) {
	for _, key := range slices.Sorted(maps.Keys(w.open)) {
		e := w.open[key]
		var d analysis.DeviationAttrs
		if json.Unmarshal(e.Attrs, &d) != nil || !incident.Lasts(d.Channel, d.Bounded && !d.Sensitive) {
			continue
		}
		attrs, _ := json.Marshal(analysis.RecoveredAttrs{Step: d.Step, Channel: d.Channel, At: now, From: d.Window.From, How: "forgotten"}) // cannot fail
		ends = append(ends, entropy.Event{Type: analysis.EntropyRecovered, EntityID: e.EntityID, CorrelationID: e.CorrelationID, CausationID: e.ID,
			Tags: map[string]string{"step": d.Step, "channel": d.Channel, "outcome": WithdrawnOutcome}, Attrs: attrs})
	}
	return ends
}
