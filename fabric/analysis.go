package fabric

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	apianalysis "github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/activity"
	"github.com/entropy-fabric/entropy/fabric/internal/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/notices"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// The data directory files that belong to the ledger, the event database that anomaly detection reads.
const (
	LedgerFile  = analysis.LedgerFile
	HashKeyFile = analysis.HashKeyFile // key for hashing personal data; if it is lost, old and new hashes no longer match
)

// AnalyzerConfig configures the analyzer of a control plane. The zero value runs it.
type AnalyzerConfig struct {
	Off bool
	// Zone is the time zone for weekly patterns, such as Europe/Berlin; "" means UTC.
	Zone string
	// Memory is the approximate size limit of the learned models, in bytes; 0 means 512 MiB.
	Memory int64
	// Predict selects which predictions are recorded; "" is the same as "some".
	Predict live.Predict
	// Learn holds the learning parameters. The zero value selects the defaults with which the analyzer was
	// evaluated. Zone overrides Learn.Zone.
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

// Validate returns an error if the settings are invalid.
func (a *AnalyzerConfig) Validate() error {
	_, err := a.settings()
	return err
}

// RulesConfig selects the rules that respond to the analyzer's findings.
type RulesConfig struct {
	// File is the path of the rule file, which is reloaded when it changes. "" selects the built-in rules, which act on
	// faulty workers and stuck jobs, and only suggest actions for other findings (docs/analysis/rules.md).
	File string
	// Off disables all rules.
	Off bool
}

func (c RulesConfig) validate() error {
	if c.Off && c.File != "" {
		return entropy.Errorf(entropy.CodeInvalid, "a rules file was given, but rules are disabled").WithHint("remove --rules or --no-rules")
	}
	return nil
}

// LedgerConfig configures the ledger's storage and retention. The zero value stores it only in the data directory.
type LedgerConfig struct {
	// ClickHouse configures long-term storage. All events go to the embedded ledger first, so ClickHouse may be
	// unavailable, even when the control plane starts.
	ClickHouse clickhouse.Config
	// Keep is how long the embedded ledger retains events; 0 means 90 days. Events are kept longer if ClickHouse
	// or another consumer has not received them. KeepCounts is how long it retains their aggregate counts; 0 means
	// 400 days. A negative value means forever.
	Keep, KeepCounts time.Duration
}

// Validate returns an error if the settings are invalid.
func (l *LedgerConfig) Validate() error {
	if l.Keep > 0 && l.Keep < time.Hour || l.KeepCounts > 0 && l.KeepCounts < time.Hour {
		return entropy.Errorf(entropy.CodeInvalid, "the ledger retention is too short: events could be removed before they are processed").
			WithHint("set --ledger-keep and --ledger-keep-counts to at least 1h, for example 2160h")
	}
	return l.ClickHouse.Validate()
}

// notifiedFile holds the notifier's progress as a timestamp. Notifications have been requested for all jobs that ended
// before that time.
const notifiedFile = "notified"

// incidentsFile holds what each alarm target was told.
const incidentsFile = "incidents.json"

// openAnalysis opens the analysis engine, the notifier and the activity watcher. All three subscribe to the journal's commits.
func (c *Control) openAnalysis(ctx context.Context) (err error) {
	cfg := &c.cfg
	if c.notifier, err = notices.Open(c.journal, cfg.Executors.Notify, c.dir.Join(notifiedFile)); err != nil {
		return orders.SettingsError(err)
	}
	if c.activity, err = activity.Open(ctx, c.journal); err != nil {
		return err
	}
	conf := analysis.Config{
		Dir: cfg.DataDir, Journal: c.journal, Logger: cfg.Logger, Barrier: cfg.pair.barrier, MayRemove: c.retention.MayRemove,
		Normalize: cfg.Normalize, ClickHouse: cfg.Ledger.ClickHouse, Keep: cfg.Ledger.Keep, KeepCounts: cfg.Ledger.KeepCounts,
		RulesFile: cfg.Rules.File, NoRules: cfg.Rules.Off, Room: c.store.CheckpointRoom,
		LoadRules: c.settings.loadRules, RulesPause: c.settings.pause(settings.Rules),
		OwnSendActor:  func() bool { return c.orders.OwnSendActor() }, // c.orders is set later
		RemediesOptIn: cfg.Builtin != nil,                             // if the admin has limited the built-in commands, do not add any by default
	}
	if !cfg.Analyzer.Off {
		learning, _ := cfg.Analyzer.settings() // OpenControl has already validated the settings
		conf.Analyzer = &learning
	}
	c.analysis, err = analysis.Open(ctx, conf)
	return err
}

// connectAnalysis connects the analysis and the notifier to the running actors.
func (c *Control) connectAnalysis(ctx context.Context) error {
	if err := c.analysis.Connect(ctx, c.system, c.Bus()); err != nil {
		return err
	}
	c.activity.Connect(activity.Config{Healer: c.analysis.Healer(), Policy: c.system.Policy, Notify: c.notifier.Tell, Logger: c.cfg.Logger})
	// Batch for longer than the other relays do, because each delivery also wakes all consumers of the ledger.
	if err := c.addRelay(outbox.Config{Name: "ledger", Sink: c.analysis.Sink(), Gather: 5 * relayInterval}); err != nil {
		return err
	}
	return c.notifier.Connect(ctx, notices.Config{Service: c.Service(), Ledger: c.analysis.Ledger(), Secrets: c.vault.UsedBy, Variables: c.variables,
		IncidentsFile: c.dir.Join(incidentsFile), Ready: c.ready, Problems: c.problems.Cached, Dismissed: c.overview().Dismissed,
		Console: c.workerURL(), Logger: c.cfg.Logger})
}

// Entropy returns the analyzer's service for in-process use, or nil if the analyzer is off.
func (c *Control) Entropy() entropy.EntropyService { return c.analysis.Entropy() }

// Rules returns the rule engine for in-process use, or nil if it is off.
func (c *Control) Rules() apianalysis.RuleService { return c.analysis.Rules() }

// Analytics returns the ledger's query service for in-process use.
func (c *Control) Analytics() apianalysis.AnalyticsService { return c.analysis }

// Ingest returns the service that accepts external events, for in-process use.
func (c *Control) Ingest() entropy.IngestService { return c.analysis.Intake() }

// ClickHouse returns the progress of copying the ledger to ClickHouse. ok is false if none is configured.
func (c *Control) ClickHouse() (s clickhouse.Stats, ok bool) { return c.analysis.ClickHouse() }
