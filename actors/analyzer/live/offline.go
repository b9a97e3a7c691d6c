package live

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Offline analyzes events in process, without a control plane. It processes events and serves queries like a
// [Watcher]. It is not safe for concurrent use.
type Offline struct {
	watcher  *Watcher
	now      time.Time
	raised   *[]entropy.Deviation // list set by KeepRaised; if nil, raised deviations are not collected
	recorded *map[string]bool     // IDs of the findings so far; a pointer keeps Offline comparable
}

// NewOffline returns an empty analysis that treats all events as received at now. It uses only the analyzer settings
// of c.
func NewOffline(c Config, now time.Time) *Offline {
	o := &Offline{now: now, recorded: &map[string]bool{}}
	c.Ledger, c.Now = o, func() time.Time { return now }
	c.Predict = cmp.Or(c.Predict, PredictNone)
	c = c.withDefaults()
	o.watcher = &Watcher{conf: c, engine: newEngine(c), offline: true, live: true, log: c.Logger}
	return o
}

// Take processes the next event, a JSON-encoded [entropy.Event].
func (o *Offline) Take(event json.RawMessage) {
	o.row("", event)
	o.settle()
}

// TakeOwn processes the next journal event, using its timestamp as the receipt time.
func (o *Offline) TakeOwn(event *entropy.Event) {
	e := o.watcher.engine
	o.now = event.TS
	e.takeRow(&analysis.LedgerEntry{Row: e.row + 1, ReceivedAt: o.now, Origin: journalOrigin, Decoded: event})
	o.settle()
}

// Finish detects the events that are overdue. Call it after the last event.
func (o *Offline) Finish() {
	o.watcher.engine.tick(o.now)
	o.settle()
}

// Service returns the interface for querying the results.
func (o *Offline) Service() entropy.EntropyService { return o.watcher }

// Alarms returns all deviations that a filter selects, whatever its limit.
func (o *Offline) Alarms(f entropy.DeviationFilter) []entropy.Deviation {
	return o.watcher.engine.book.selected("", f)
}

// present brings the explanations of lasting alarms up to date, such as their number of failures in a row. Where it cannot
// update a count, it adds a note that the count dates from when the alarm was raised. The ledger keeps the original text.
func (e *engine) present(list []entropy.Deviation) []entropy.Deviation {
	for i := range list {
		d, now := &list[i], e.book.final[list[i].ID]
		if len(d.Why) == 0 {
			continue
		}
		if d.Open {
			size, worse := e.analyzer.Severity(d.EntityID, d.Step, d.Channel, d.Direction)
			if d.Size = max(d.Size, size); worse != "" {
				d.Why = []string{worse}
				continue
			}
			now = e.analyzer.Present(d.EntityID, d.Step, d.Channel)
		}
		if now == "" && (d.Channel == analyzer.Outcome || episodic(d.Channel, d.Sensitive) && reasons.InARow.In(d.Why[0])) {
			now = d.Why[0] + " (counted when the alarm was raised)"
		}
		if now != "" {
			d.Why = append([]string{now}, d.Why[1:]...)
		}
	}
	return list
}

func (o *Offline) row(origin string, event json.RawMessage) {
	e := o.watcher.engine
	e.takeRow(&analysis.LedgerEntry{Row: e.row + 1, ReceivedAt: o.now, Origin: origin, Event: event})
}

// maxRecorded limits how many IDs of findings an Offline remembers.
const maxRecorded = 1 << 20

// settle adds new findings to the engine's index of deviations (its book). A live Watcher does this by reading them
// back from its ledger, which drops a finding that is repeated.
func (o *Offline) settle() {
	e := o.watcher.engine
	for len(e.out) > 0 {
		out := e.out
		e.out = nil
		for i := range out {
			if (*o.recorded)[out[i].ID] {
				continue
			}
			if len(*o.recorded) == maxRecorded {
				clear(*o.recorded)
			}
			(*o.recorded)[out[i].ID] = true
			e.book.apply(&out[i], o.now)
			o.noteRaised(&out[i])
		}
	}
}

// Events implements [Ledger]. An offline analysis stores no events.
func (o *Offline) Events(context.Context, entropy.LedgerFilter) (p analysis.LedgerPage, err error) {
	return p, nil
}

// Last implements [Ledger].
func (o *Offline) Last(context.Context) (uint64, error) { return o.watcher.engine.row, nil }

// Changed implements [Ledger]. It returns nil, because there are no background writes.
func (o *Offline) Changed() <-chan struct{} { return nil }

// Cursor implements [Ledger].
func (o *Offline) Cursor(context.Context, string) (uint64, error) { return 0, nil }

// SetCursor implements [Ledger].
func (o *Offline) SetCursor(context.Context, string, uint64) error { return nil }

// Record implements [Ledger]. It processes the events immediately.
func (o *Offline) Record(_ context.Context, _ time.Time, events []analysis.Observation, _ []analysis.DeadItem) (known []bool, ids []int64, err error) {
	for i := range events {
		o.row(Origin, events[i].Body)
	}
	o.settle()
	return make([]bool, len(events)), make([]int64, len(events)), nil
}

// KeepRaised makes o append each deviation that it raises from now on to *list. The entries are what rules and
// subscribers would receive, and they stay in the list even if the deviation is withdrawn later.
func (o *Offline) KeepRaised(list *[]entropy.Deviation) { o.raised = list }

func (o *Offline) noteRaised(e *entropy.Event) {
	if o.raised == nil || e.Type != analysis.EntropyDeviation {
		return
	}
	d := entropy.Deviation{ID: e.ID, EntityID: e.EntityID, CorrelationID: e.CorrelationID}
	if json.Unmarshal(e.Attrs, &d.DeviationAttrs) == nil {
		*o.raised = append(*o.raised, d)
	}
}
