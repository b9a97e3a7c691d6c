package live

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
)

// waits holds a replay's findings about late and missing events. The previous engine may have had too little data
// to report them, or to end their alarms.
type waits struct {
	overdue map[bookKey]analyzer.Deviation // the newest finding about an event that has not come
	ended   map[bookKey]analyzer.Ended
}

// staleAfter is the age beyond which a replay does not report an overdue event. It equals the ledger's default
// retention, after which the ledger no longer shows that the event was already reported. Without this limit, a retired
// job would be reported again forever.
const staleAfter = 90 * 24 * time.Hour

func awaited(channel string) bool { return channel == analyzer.Late || channel == analyzer.Missing }

func waitKey(entity, step, id string, from time.Time) bookKey {
	return keyOf(entity, step, analyzer.Missing, analyzer.Correlation(entity, step, id, from), from)
}

func (w *waits) opened(d *analyzer.Deviation) {
	if !awaited(d.Channel) {
		return
	}
	if w.overdue == nil {
		w.overdue = map[bookKey]analyzer.Deviation{}
	}
	key := waitKey(d.Entity, d.Step, d.Case(), d.From)
	w.overdue[key] = *d
	delete(w.ended, key)
}

func (w *waits) closed(x *analyzer.Ended) {
	if !awaited(x.Channel) {
		return
	}
	if w.ended == nil {
		w.ended = map[bookKey]analyzer.Ended{}
	}
	key := waitKey(x.Entity, x.Step, x.Case, x.From)
	w.ended[key] = *x
	delete(w.overdue, key)
}

// resumeWaits records what the replay found but the ledger lacks: reports of late or missing events, and the ends of
// such reports.
func (e *engine) resumeWaits(w waits) {
	for _, d := range e.book.all {
		if !awaited(d.Channel) {
			continue
		}
		key := keyOf(d.EntityID, d.Step, d.Channel, d.CorrelationID, d.Window.From)
		if x, ok := w.ended[key]; ok && d.Open {
			x.Channel = d.Channel
			v, err := recoveredEvent(&x)
			e.emit(v, err)
		}
		again := w.overdue[key]
		worse := again.Channel == analyzer.Missing && (d.Channel == analyzer.Late || again.Bounded && !d.Bounded)
		if !worse || len(e.book.open[key]) == 0 {
			delete(w.overdue, key)
		}
	}
	for _, d := range slices.SortedFunc(maps.Values(w.overdue), func(a, b analyzer.Deviation) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Entity, b.Entity), cmp.Compare(a.Step, b.Step), cmp.Compare(a.Case(), b.Case()))
	}) {
		if e.mark.Sub(d.At) < staleAfter {
			e.report(&d, "")
		}
	}
}

// orphanKey identifies what an alarm waits for: the next event of a case, or else of a series.
type orphanKey struct{ entity, step, id string }

func orphanOf(entity, step, id string) orphanKey {
	if id != "" {
		return orphanKey{id: id}
	}
	return orphanKey{entity: entity, step: step}
}

// findOrphans notes the open alarms about overdue events that the replay did not find again, because it learned from other
// events than the engine that raised them. The analyzer would never end them.
func (e *engine) findOrphans(w waits) {
	e.episodes.orphans = map[orphanKey][]*entropy.Deviation{}
	for _, d := range e.book.all {
		key := keyOf(d.EntityID, d.Step, d.Channel, d.CorrelationID, d.Window.From)
		if _, found := w.overdue[key]; d.Open && awaited(d.Channel) && !found {
			k := orphanOf(d.EntityID, d.Step, d.CaseID())
			e.episodes.orphans[k] = append(e.episodes.orphans[k], d)
		}
	}
}

// endOrphans ends the orphaned alarms that were waiting for an event.
func (e *engine) endOrphans(o *analyzer.Observation) {
	k := orphanOf(o.Entity, o.Step, o.Case)
	if all := e.episodes.orphans[k]; len(all) > 0 && o.At.After(all[0].Window.From) {
		for _, d := range all {
			e.endOrphan(d, o.At, analyzer.EndedCame)
		}
		delete(e.episodes.orphans, k)
	}
}

// adoptOrphans ends the alarms of a series that a user has accepted as normal, if the replay did not find them again.
func (e *engine) adoptOrphans(entity, step string) {
	f := entropy.DeviationFilter{Entity: strings.TrimSuffix(entity, "*"), Step: step}
	for key, h := range e.episodes.inherited {
		if !h.claimed && f.Selects(h.alarm) {
			e.endOrphan(h.alarm, e.received, analyzer.EndedAdopted)
			delete(e.episodes.inherited, key)
		}
	}
	for _, all := range e.episodes.orphans {
		for _, d := range all {
			if f.Selects(d) {
				e.endOrphan(d, e.received, analyzer.EndedAdopted)
			}
		}
	}
}

func (e *engine) endOrphan(d *entropy.Deviation, at time.Time, how string) {
	if d.Open {
		e.emit(recoveredEvent(&analyzer.Ended{Entity: d.EntityID, Step: d.Step, Channel: d.Channel, Case: d.CaseID(), From: d.Window.From, At: at, How: how}))
	}
}
