package fabric

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/fabric/internal/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/notices"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// The files of the ledger in the data directory.
const (
	LedgerFile  = analysis.LedgerFile
	HashKeyFile = analysis.HashKeyFile // keys the hashes of personal data; without it they cannot be compared any more
)

// AnalyzerConfig configures the analyzer of a control plane. The zero value runs it.
type AnalyzerConfig struct {
	Off bool
	// Zone is the location of the hours of the week, as in Europe/Berlin; "" means UTC.
	Zone string
	// Memory bounds what is learned, in bytes, about; 0 means 512 MiB.
	Memory int64
	// Predict says which predictions are written down; "" means some.
	Predict live.Predict
	// Learn is how the analyzer learns; the zero value is what it was measured at. Its
	// Zone is Zone's.
	Learn analyzer.Config
}

// settings returns the analyzer's configuration.
func (a *AnalyzerConfig) settings() (live.Config, error) {
	c := live.Config{Analyzer: a.Learn, Memory: a.Memory, Predict: a.Predict}
	if a.Zone != "" {
		zone, err := time.LoadLocation(a.Zone)
		if err != nil {
			return c, entropy.Errorf(entropy.CodeInvalid, "unknown time zone %q: %v", a.Zone, err).WithHint("use an IANA name such as Europe/Berlin")
		}
		c.Analyzer.Zone = zone
	}
	return c, c.Validate()
}

// Room returns how much memory the analyzer may take, in bytes.
func (a *AnalyzerConfig) Room() int64 {
	switch {
	case a.Off:
		return 0
	case a.Memory == 0:
		return live.DefaultMemory
	}
	return a.Memory
}

// Validate reports what is wrong with the settings as they are written.
func (a *AnalyzerConfig) Validate() error {
	_, err := a.settings()
	return err
}

// RulesConfig says by which rules the fabric acts on what the analyzer finds.
type RulesConfig struct {
	// File is the file of rules, which is read again when it changes; "" means the
	// built-in rules, which apply remedies and otherwise only suggest (docs/analysis/rules.md).
	File string
	// Off applies none.
	Off bool
}

// validate reads the file, so that a mistake in it is reported before anything runs.
func (c RulesConfig) validate() error {
	if c.Off && c.File != "" {
		return entropy.Errorf(entropy.CodeInvalid, "a rules file was given, but rules are disabled").WithHint("remove --rules or --no-rules")
	}
	_, _, err := reflex.Load(c.File)
	return err
}

// LedgerConfig says where the ledger is kept, and how long. The zero value keeps it in
// the data directory alone.
type LedgerConfig struct {
	// ClickHouse is the long memory. Everything comes into the embedded ledger first,
	// so that it may be away, also when the control plane starts.
	ClickHouse clickhouse.Config
	// Keep is how long the embedded ledger keeps events; 0 means 90 days. What
	// ClickHouse or another follower has not got stays longer. KeepCounts is how long it
	// keeps what was counted of them; 0 means 400 days. Negative: without end.
	Keep, KeepCounts time.Duration
}

// Validate reports what is wrong with the settings as they are written.
func (l *LedgerConfig) Validate() error {
	if l.Keep > 0 && l.Keep < time.Hour || l.KeepCounts > 0 && l.KeepCounts < time.Hour {
		return entropy.Errorf(entropy.CodeInvalid, "the ledger retention is too short: events could be removed before they are processed").
			WithHint("set --ledger-keep and --ledger-keep-counts to at least 1h, for example 2160h")
	}
	return l.ClickHouse.Validate()
}

// notifiedFile holds the time up to which the notifications of ended jobs were requested.
const notifiedFile = "notified"

// openAnalysis opens the analysis and the notifier. Both tap the journal.
func (c *Control) openAnalysis(ctx context.Context) (err error) {
	cfg := &c.cfg
	if c.notifier, err = notices.Open(c.journal, cfg.Executors.Notify, c.dir.Join(notifiedFile)); err != nil {
		return orders.SettingsError(err)
	}
	conf := analysis.Config{
		Dir: cfg.DataDir, Journal: c.journal, Logger: cfg.Logger, Barrier: cfg.pair.barrier, MayRemove: c.retention.MayRemove,
		Normalize: cfg.Normalize, ClickHouse: cfg.Ledger.ClickHouse, Keep: cfg.Ledger.Keep, KeepCounts: cfg.Ledger.KeepCounts,
		RulesFile: cfg.Rules.File, NoRules: cfg.Rules.Off,
		RemediesOptIn: cfg.Builtin != nil, // an admin who limits the built-in commands wants no further ones unasked
	}
	if !cfg.Analyzer.Off {
		settings, _ := cfg.Analyzer.settings() // OpenControl has validated them
		conf.Analyzer = &settings
	}
	c.analysis, err = analysis.Open(ctx, conf)
	return err
}

// connectAnalysis connects the analysis and the notifier to the running actors.
func (c *Control) connectAnalysis(ctx context.Context) error {
	if err := c.analysis.Connect(ctx, c.system, c.Bus()); err != nil {
		return err
	}
	// This relay gathers for longer, because each delivery also wakes all followers of the ledger.
	if err := c.addRelay(outbox.Config{Name: "ledger", Sink: c.analysis.Sink(), Gather: 5 * relayGathers}); err != nil {
		return err
	}
	return c.notifier.Connect(ctx, notices.Config{Service: c.Service(), Ledger: c.analysis.Ledger(), Secrets: c.vault.UsedBy,
		Ready: c.ready, Logger: c.cfg.Logger})
}

// Entropy returns what the analyzer knows, without HTTP; nil when there is none.
func (c *Control) Entropy() entropy.EntropyService { return c.analysis.Entropy() }

// Rules returns the rule engine, without HTTP; nil when it is off.
func (c *Control) Rules() entropy.RuleService { return c.analysis.Rules() }

// Analytics returns the service that answers questions about the ledger, without HTTP.
func (c *Control) Analytics() entropy.AnalyticsService { return c.analysis }

// Ingest returns the service that takes external events, without HTTP.
func (c *Control) Ingest() entropy.IngestService { return c.analysis.Inbox() }

// ClickHouse returns how far the ledger is copied to ClickHouse; ok is false when none is
// configured.
func (c *Control) ClickHouse() (s clickhouse.Stats, ok bool) { return c.analysis.ClickHouse() }
