package live

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// Run follows the ledger until ctx ends. It retries failed reads and writes.
func (w *Watcher) Run(ctx context.Context) {
	defer close(w.ended)
	for ctx.Err() == nil {
		var following sync.WaitGroup
		var change func()
		session, stop := context.WithCancel(ctx)
		following.Go(func() { w.follow(session) })
		select {
		case change = <-w.changes:
		case <-ctx.Done():
		}
		stop()
		if following.Wait(); change != nil {
			w.forget(ctx, change)
		}
	}
}

// Relearn stops the analysis, calls change, which may remove rows from the ledger, and returns its error. The watcher
// then learns from the ledger again, as after a restart.
func (w *Watcher) Relearn(ctx context.Context, change func() error) error {
	result := make(chan error, 1)
	select {
	case w.changes <- func() { result <- change() }:
		return <-result
	case <-w.ended:
		return change()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// forget discards all that was learned, and serves queries while change runs.
func (w *Watcher) forget(ctx context.Context, change func()) {
	old := &w.engine.book
	w.engine, w.engines, w.pages, w.live = newEngine(w.conf), make(chan rebuilt, 1), reader{}, false
	w.engine.book.mutes, w.engine.book.rules = old.mutes, old.rules // Raise needs them meanwhile
	w.replayed.Store(0)
	w.snapshot(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		change()
	}()
	for {
		select {
		case ask := <-w.asks:
			ask()
		case <-done:
			return
		}
	}
}

// reanalysis is the audit event of an import that was removed, replaced or backfilled.
type reanalysis struct {
	TS    time.Time
	Attrs imports.RemovedAttrs
}

// repeatWindow is for how long withdrawn findings are recognized when they are found again.
const repeatWindow = 7 * day

// reanalyses returns the recent ones.
func (w *Watcher) reanalyses(ctx context.Context) (all []reanalysis, err error) {
	page, err := w.conf.Ledger.Events(ctx, entropy.LedgerFilter{From: w.conf.Now().Add(-repeatWindow),
		Types: []string{imports.RemovedType, imports.BackfilledType}, Limit: pageRows})
	for _, row := range page.Entries {
		var r reanalysis
		if row.Origin == imports.Origin && json.Unmarshal(row.Event, &r) == nil {
			all = append(all, r)
		}
	}
	return all, err
}

// markReanalyzed tags a finding that repeats a withdrawn one.
func (e *engine) markReanalyzed(v *entropy.Event) {
	for i := 0; v.Type == analysis.EntropyDeviation && i < len(e.reanalyses); i++ {
		e.reanalyses[i].Attrs.MarkRepeat(v, e.reanalyses[i].TS)
	}
}

// restoreDeliveries reads from an audit event when the rows after it first arrived. They would otherwise count as one
// late delivery, and their source would no longer be watched.
func (e *engine) restoreDeliveries(v *entropy.Event) {
	var a imports.RemovedAttrs
	if json.Unmarshal(v.Attrs, &a) != nil {
		return
	}
	for _, entity := range slices.Sorted(maps.Keys(a.Deliveries)) {
		_, system := entropy.SplitEntity(entity)
		for _, d := range a.Deliveries[entity] {
			e.source(shortenName(system)).deliveries.add(d.At, d.Received)
		}
	}
}
