package live

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Ledger is the part of the ledger that a [Watcher] uses.
type Ledger interface {
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	// Last returns the number of the newest row, or 0 if the ledger is empty.
	Last(ctx context.Context) (uint64, error)
	// Changed returns a channel that is closed when something is committed after the call.
	Changed() <-chan struct{}
	// Cursor returns the last row that the named consumer has processed, or 0 if none.
	Cursor(ctx context.Context, name string) (uint64, error)
	SetCursor(ctx context.Context, name string, row uint64) error
	// Record stores events, skipping duplicates. If it returns no error, they are durable.
	Record(ctx context.Context, at time.Time, events []analysis.Observation, dead []analysis.DeadItem) (known []bool, ids []int64, err error)
}

// Predict selects which predictions are recorded automatically.
type Predict string

// The prediction modes.
const (
	PredictNone Predict = "none" // predictions are available only on request
	PredictSome Predict = "some" // the first confident prediction of each case, at most 60 a minute
	PredictAll  Predict = "all"  // one with every step of a case, at most 6,000 a minute
)

// Config configures a [Watcher]. Ledger is required.
type Config struct {
	Ledger Ledger
	// Archive supplies history in addition to the ledger's. It may be nil.
	Archive Archive
	// Kept returns the alarms that were open when the ledger's retention removed their events. It may be nil.
	Kept     func() []incident.Alarm
	Analyzer analyzer.Config
	// Memory is the approximate limit on learned state, in bytes. It determines Analyzer.Series, Analyzer.Cases and
	// Analyzer.Values if they are 0. 0 means 512 MiB.
	Memory int64
	// Past is the age up to which every ledger row is replayed at startup; 0 means 28 days. Of the older rows, only the
	// newest events of each series are learned (see [Historian]).
	Past time.Duration
	// Rows limits the number of rows in that replay; 0 means 10 million.
	Rows    uint64
	Predict Predict          // "" means PredictSome
	Now     func() time.Time // nil means time.Now
	Logger  *slog.Logger     // nil discards
}

// bytesPerSeries is the measured size of a series with data for every hour of the week, including its share of the
// cases.
const bytesPerSeries = 16 << 10

// DefaultMemory is the default for Config.Memory, in bytes.
const DefaultMemory = 512 << 20

// LeastMemory is the minimum for Config.Memory, in bytes.
const LeastMemory = 16 << 20

func (c Config) withDefaults() Config {
	if c.Memory <= 0 {
		c.Memory = DefaultMemory
	}
	n := int(max(c.Memory, LeastMemory) / bytesPerSeries)
	if c.Analyzer.Series <= 0 {
		c.Analyzer.Series = n
	}
	if c.Analyzer.Cases <= 0 {
		c.Analyzer.Cases = n
	}
	if c.Analyzer.Values <= 0 {
		c.Analyzer.Values = min(4096, max(1, n/8)) // a numeric series is about as large as any other
	}
	if c.Past <= 0 {
		c.Past = 28 * 24 * time.Hour
	}
	c.Rows = cmp.Or(c.Rows, 10_000_000)
	c.Predict = cmp.Or(c.Predict, PredictSome)
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// Validate checks the settings. Its errors refer to command-line flags.
func (c Config) Validate() error {
	switch c.Predict {
	case "", PredictNone, PredictSome, PredictAll:
	default:
		return entropy.Errorf(entropy.CodeInvalid, "invalid prediction mode %q", string(c.Predict)).WithHint("use none, some or all")
	}
	if c.Memory != 0 && c.Memory < LeastMemory {
		return entropy.Errorf(entropy.CodeInvalid, "%d bytes of memory are not enough for the analyzer", c.Memory).
			WithHint("give it at least 16 MiB, or disable it with --no-analyzer")
	}
	return nil
}
