package analysis

import (
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/fabric/internal/healing"
	"github.com/entropy-fabric/entropy/fabric/internal/timeline"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
)

// openAnalyzer creates the analyzer. Call it before anything is recorded in the ledger.
func (e *Engine) openAnalyzer(ctx context.Context) (err error) {
	e.ledger.LogTo(e.log)
	if e.conf.Analyzer == nil {
		return nil
	}
	conf := *e.conf.Analyzer
	conf.Ledger, conf.Logger, conf.Kept = e.ledger, e.log, e.keptAlarms
	if e.mirror != nil {
		conf.Archive = historyArchive{e.mirror}
	}
	e.watch, err = live.Open(ctx, conf)
	return err
}

// historyArchive gives the analyzer the history in ClickHouse. It implements [live.Archive].
type historyArchive struct{ *clickhouse.Mirror }

// History implements [live.Historian].
func (a historyArchive) History(ctx context.Context) ([]recall.Entry, error) {
	return a.Mirror.History(ctx, recall.Default)
}

// Entropy returns the analyzer, or nil if it is off.
func (e *Engine) Entropy() entropy.EntropyService {
	if e.watch == nil {
		return nil
	}
	return detectors{e.watch, timeline.Reader{Ledger: e.ledger, Jobs: e.journal, Analyzer: e.watch, Now: time.Now}, e.healer}
}

// Muted reports for each entity whether its alarms are currently muted. The result is empty if the analyzer is
// rebuilding or too busy to answer.
func (e *Engine) Muted(ctx context.Context, entities []string) map[string]bool {
	probes, none := make([]entropy.Event, len(entities)), make(map[string]bool)
	for i, entity := range entities {
		none[entity] = false
		probes[i] = entropy.Event{ID: entity, EntityID: entity, TS: time.Now()}
	}
	if e.watch == nil {
		return none
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	muted, err := e.watch.Muted(ctx, probes)
	if err != nil {
		return nil
	}
	return muted
}

// detectors is the analyzer's service, extended so that Adopt also ends the healer's alarms about workers and jobs.
// It also reads the timelines of anomalies.
type detectors struct {
	*live.Watcher
	timeline.Reader

	healer *healing.Healer
}

// Adopt implements [entropy.EntropyService].
func (d detectors) Adopt(ctx context.Context, entity, step, reason string) error {
	if err := d.Watcher.Adopt(ctx, entity, step, reason); err != nil {
		return err
	}
	return d.healer.Adopt(ctx, entity, step)
}

// analyzerStats returns the analyzer's metrics.
func (e *Engine) analyzerStats() telemetry.AnalyzerStats {
	s := e.watch.Stats()
	return telemetry.AnalyzerStats{Live: s.State == entropy.EntropyLive, Lag: s.LastRow - min(s.Row, s.LastRow), Phi: s.Phi, Silent: s.Silent,
		Series: s.Health.Series, Open: s.Health.Open, Evicted: s.Health.Evicted,
		Events: s.Health.Events, Deviations: s.Health.Deviations, FalseAlarms: s.Health.FalseAlarms}
}

// busFollower names the ledger cursor that tracks which findings were published on the bus.
const busFollower = "bus.entropy"

// publishFindings publishes the analyzer's findings on the bus until ctx ends. Delivery is at least once, and resumes
// where it last stopped. If the NATS stream was recreated, all findings in the ledger are published again.
func (e *Engine) publishFindings(ctx context.Context) {
	if e.bus != nil {
		e.bus.RelayFindings(ctx, e.relayFindings)
	}
}

func (e *Engine) relayFindings(ctx context.Context, refilled func()) error {
	f := ledger.Follower{Source: e.ledger, Name: busFollower, Types: []string{analyzer.OwnPrefix}, Batch: 256, Logger: e.log,
		Handle: func(ctx context.Context, rows []analysis.LedgerEntry) error {
			if err := e.conf.Barrier(ctx); err != nil {
				return err
			}
			return e.bus.PublishFindings(ctx, ownFindings(rows))
		}}
	if refilled != nil {
		if err := e.ledger.Forget(ctx, busFollower); err != nil {
			return err
		}
		f.Reached = func(uint64) { refilled() }
	}
	return f.Run(ctx)
}

// ownFindings returns the events that the analyzer, the rules or a removal recorded, except those that only mark a start of the analyzer.
func ownFindings(rows []analysis.LedgerEntry) (events []entropy.Event) {
	for i := range rows {
		var e entropy.Event
		own := rows[i].Origin == live.Origin || rows[i].Origin == reflex.Name || rows[i].Origin == imports.Origin
		if own && json.Unmarshal(rows[i].Event, &e) == nil && e.Type != analysis.EntropyStarted {
			events = append(events, e)
		}
	}
	return events
}
