// Package analysis owns the ledger and the components around it: the inbox for external events, the ClickHouse
// mirror, the analyzer, the rules, and the healer that compares workers with their peers.
package analysis

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/fabric/internal/healing"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// Config configures an [Engine].
type Config struct {
	Dir     string // the data directory
	Journal *journal.Journal
	Logger  *slog.Logger
	// Barrier returns once the standby of a pair has everything that was written.
	Barrier func(context.Context) error
	// MayRemove reports whether the wall clock is trusted, so that expired data may be deleted. Its argument names that
	// data for the log.
	MayRemove func(what string) bool
	// Room returns CodeDiskFull if n bytes would take the journal's disk space. It may be nil.
	Room func(n int64) error

	Normalize        ingest.Config
	ClickHouse       clickhouse.Config // without a URL there is no mirror
	Keep, KeepCounts time.Duration     // the ledger's retention; 0 means the default, and negative means forever
	Analyzer         *live.Config      // nil disables the analyzer
	RulesFile        string            // "" means the built-in rules
	NoRules          bool
	RemediesOptIn    bool // remedies are off unless the policy turns them on

	LoadRules    func() (*rule.Set, error) // see reflex.Config.Load
	RulesPause   settings.Pause
	OwnSendActor func() bool // see reflex.Config
}

// Engine runs the ledger and its consumers. It is safe for concurrent use after [Engine.Connect].
type Engine struct {
	conf    Config
	journal *journal.Journal
	log     *slog.Logger
	system  *actors.System
	bus     *bus.Bus // nil if there is none

	ledger     *ledgerdb.Ledger
	imports    imports.Store
	inbox      *ingest.Inbox
	clickhouse *clickhouse.Ledger // nil if none is configured
	mirror     *clickhouse.Mirror // nil if ClickHouse is not configured
	watch      *live.Watcher      // the analyzer; nil if it is off
	reflex     *reflex.Reflex     // applies the rules; nil if they are off
	healer     *healing.Healer

	healsByDefault bool // false if RemediesOptIn is set or the journal was created before remedies existed
}

// Open subscribes to the journal's commits and opens the ledger. Call it before anything is appended. Also call it
// before the actors start: migrating the ledger after an upgrade may take minutes, during which leases would expire.
func Open(ctx context.Context, conf Config) (e *Engine, err error) {
	e = &Engine{conf: conf, journal: conf.Journal, log: conf.Logger}
	if e.healsByDefault, err = e.journal.RemediesByDefault(ctx); err != nil {
		return nil, err
	}
	e.healsByDefault = e.healsByDefault && !conf.RemediesOptIn
	if e.healer, err = healing.Open(ctx, e.journal, filepath.Join(conf.Dir, healing.StateFile), e.log); err != nil {
		return nil, err
	}
	if e.ledger, err = openOrReplace(ctx, filepath.Join(conf.Dir, LedgerFile), e.log); err != nil {
		return nil, err
	}
	return e, nil
}

// Connect supplies the engine's remaining dependencies. Call it before Run. Findings are published on b, which
// may be nil.
func (e *Engine) Connect(ctx context.Context, system *actors.System, b *bus.Bus) (err error) {
	e.system, e.bus = system, b
	for _, step := range []func(context.Context) error{e.openInbox, e.forgetFollowers, e.openClickHouse, e.openAnalyzer} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	e.healer.Connect(healing.Config{System: system, Ledger: e.ledger, Analyzer: e.watch, Logger: e.log,
		Remedies: func() bool { return e.Remedies() == service.RemediesOn }})
	if !e.conf.NoRules {
		e.reflex, err = reflex.New(reflex.Config{Ledger: e.ledger, Ask: system.RequestAction, File: e.conf.RulesFile, Load: e.conf.LoadRules,
			Remedies: e.remediesOn, OwnSendActor: e.conf.OwnSendActor, Logger: e.log})
	}
	return err
}

// Run runs the ledger's consumers and prunes the ledger, until ctx ends.
func (e *Engine) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, run := range []func(context.Context){e.healer.Run, e.runRules, e.publishFindings, e.runMirror, e.runPrune, e.summarizeLedger} {
		all.Go(func() { run(ctx) })
	}
	if e.watch != nil {
		e.watch.Run(ctx)
	}
	all.Wait()
}

// Close closes the ledger and the connection to ClickHouse.
func (e *Engine) Close() {
	if e.clickhouse != nil {
		_ = e.clickhouse.Close() // unsent rows are sent after the next start
	}
	if err := e.ledger.Close(); err != nil {
		e.log.Error("cannot close the ledger", "error", err)
	}
}

// Ledger returns the embedded ledger.
func (e *Engine) Ledger() *ledgerdb.Ledger { return e.ledger }

// Inbox returns the inbox for external events.
func (e *Engine) Inbox() *ingest.Inbox { return e.inbox }

// Sink returns the sink that writes the journal's events to the ledger.
func (e *Engine) Sink() outbox.Sink { return ledgerSink{e.ledger, e.journal.Epoch()} }

// Register adds the healer's commands to an executor.
func (e *Engine) Register(to executor.Registry) { e.healer.Register(to) }

// AddMetrics sets the sources of the metrics of the healer, the analyzer and the rules.
func (e *Engine) AddMetrics(conf *telemetry.Config) {
	conf.Healing = e.healingStats
	if e.watch != nil {
		conf.Analyzer = e.analyzerStats
	}
	if e.reflex != nil {
		conf.Rules = e.ruleStats
	}
}

// Healer returns the component that detects faulty workers and stuck jobs.
func (e *Engine) Healer() *healing.Healer { return e.healer }
