package live

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Offline analyzes events in one process, without a control plane: it takes them as a
// [Watcher] takes the rows of a ledger, and answers what that answers. It is owned by
// one goroutine.
type Offline struct {
	watcher *Watcher
	now     time.Time
	raised  *[]entropy.Deviation // see KeepRaised; nil: they are not kept
}

// NewOffline returns an analysis that has seen nothing, as if all of its events were
// received now. Of c it uses what sets the analyzer.
func NewOffline(c Config, now time.Time) *Offline {
	o := &Offline{now: now}
	c.Ledger, c.Now = o, func() time.Time { return now }
	c.Predict = cmp.Or(c.Predict, PredictNone)
	c = c.withDefaults()
	o.watcher = &Watcher{conf: c, engine: newEngine(c), offline: true, live: true, log: c.Logger}
	return o
}

// Take takes in the next event, in the envelope.
func (o *Offline) Take(event json.RawMessage) {
	o.row("", event)
	o.settle()
}

// TakeOwn takes in the next event of a journal, as received when it happened.
func (o *Offline) TakeOwn(event *entropy.Event) {
	e := o.watcher.engine
	o.now = event.TS
	e.take(&entropy.LedgerEntry{Row: e.row + 1, ReceivedAt: o.now, Origin: journalOrigin, Decoded: event})
	o.settle()
}

// Finish lets what is overdue now be found. It is called after the last event.
func (o *Offline) Finish() {
	o.watcher.engine.tick(o.now)
	o.settle()
}

// Service answers questions about what was found.
func (o *Offline) Service() entropy.EntropyService { return o.watcher }

// Alarms returns all deviations that a filter selects, whatever its limit.
func (o *Offline) Alarms(f entropy.DeviationFilter) []entropy.Deviation {
	return o.watcher.engine.book.selected(f)
}

// present brings the sentences of open alarms up to date. The ledger keeps them as they were raised.
func (e *engine) present(list []entropy.Deviation) []entropy.Deviation {
	for i := range list {
		if d := &list[i]; d.Open && len(d.Why) > 0 {
			if now := e.analyzer.Present(d.EntityID, d.Step, d.Channel); now != "" {
				d.Why = append([]string{now}, d.Why[1:]...)
			}
		}
	}
	return list
}

func (o *Offline) row(origin string, event json.RawMessage) {
	e := o.watcher.engine
	e.take(&entropy.LedgerEntry{Row: e.row + 1, ReceivedAt: o.now, Origin: origin, Event: event})
}

// settle reads back what was found, as a watcher does from its ledger.
func (o *Offline) settle() {
	e := o.watcher.engine
	for len(e.out) > 0 {
		out := e.out
		e.out = nil
		for i := range out {
			e.book.apply(&out[i])
			o.noteRaised(&out[i])
		}
	}
}

// Events implements [Ledger]; an analysis offline keeps none.
func (o *Offline) Events(context.Context, entropy.LedgerFilter) (p entropy.LedgerPage, err error) {
	return p, nil
}

// Last implements [Ledger].
func (o *Offline) Last(context.Context) (uint64, error) { return o.watcher.engine.row, nil }

// Changed implements [Ledger]: nothing comes by itself.
func (o *Offline) Changed() <-chan struct{} { return nil }

// Cursor implements [Ledger].
func (o *Offline) Cursor(context.Context, string) (uint64, error) { return 0, nil }

// SetCursor implements [Ledger].
func (o *Offline) SetCursor(context.Context, string, uint64) error { return nil }

// Record implements [Ledger]: what somebody says is taken in at once.
func (o *Offline) Record(_ context.Context, _ time.Time, events []entropy.Observation, _ []entropy.DeadItem) (known []bool, ids []int64, err error) {
	for i := range events {
		o.row(Origin, events[i].Body)
	}
	o.settle()
	return make([]bool, len(events)), make([]int64, len(events)), nil
}

// KeepRaised appends every later deviation to list as rules and subscribers receive it,
// whether or not it is withdrawn afterward.
func (o *Offline) KeepRaised(list *[]entropy.Deviation) { o.raised = list }

func (o *Offline) noteRaised(e *entropy.Event) {
	if o.raised == nil || e.Type != entropy.EntropyDeviation {
		return
	}
	d := entropy.Deviation{ID: e.ID, EntityID: e.EntityID, CorrelationID: e.CorrelationID}
	if json.Unmarshal(e.Attrs, &d.DeviationAttrs) == nil {
		*o.raised = append(*o.raised, d)
	}
}
