package fabric

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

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

const (
	ledgerKeep       = 90 * 24 * time.Hour
	ledgerKeepCounts = 400 * 24 * time.Hour
	pruneEvery       = time.Hour
)

// openClickHouse makes the mirror, when one is configured. It connects to nothing.
func (c *Control) openClickHouse(ctx context.Context) (err error) {
	cfg := c.cfg.Ledger.ClickHouse
	if cfg.URL == "" {
		return nil
	}
	if c.clickhouse, err = clickhouse.New(cfg, c.journal.ClusterID(), c.cfg.Logger); err != nil {
		return err
	}
	m, err := clickhouse.NewMirror(ctx, c.clickhouse, confirmedRows{c.ledger, c})
	if err != nil {
		return err
	}
	c.mirror.Store(m)
	return nil
}

// runLedger copies the ledger to ClickHouse and removes what is old, until ctx ends.
func (c *Control) runLedger(ctx context.Context) {
	var running sync.WaitGroup
	if m := c.mirror.Load(); m != nil {
		running.Go(func() {
			if err := m.Run(ctx); err != nil {
				c.cfg.Logger.Error("copying the ledger to ClickHouse has stopped; restart the control plane", "error", err)
			}
		})
	}
	running.Go(func() { c.pruneLedger(ctx) })
	if c.watch != nil {
		running.Go(func() { c.summarizeLedger(ctx) })
	}
	running.Wait()
}

// The analyzer's history is updated when so many rows are not in it, because a start must read them.
const (
	summarizeRows     = 200_000
	summarizeInterval = 10 * time.Second
)

// summarizeLedger keeps the analyzer's history close to the newest row, until ctx ends.
func (c *Control) summarizeLedger(ctx context.Context) {
	for pause := summarizeInterval; retry.Sleep(ctx, pause) == nil; {
		pause = summarizeInterval
		if err := c.ledger.Summarize(ctx, summarizeRows); err != nil && ctx.Err() == nil {
			pause = pruneEvery
			c.cfg.Logger.Warn("cannot update the analyzer's history; retrying in an hour", "error", err)
		}
	}
}

// pruneLedger removes what is old from the embedded ledger, now and once an hour.
func (c *Control) pruneLedger(ctx context.Context) {
	tick := time.NewTicker(pruneEvery)
	defer tick.Stop()
	for {
		c.pruneOnce(ctx, time.Now())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (c *Control) pruneOnce(ctx context.Context, now time.Time) {
	if !c.mayRemove("events of the ledger") {
		return
	}
	var r ledgerdb.Retention
	before := func(keep, usual time.Duration) time.Time {
		switch {
		case keep < 0:
			return time.Time{}
		case keep == 0:
			keep = usual
		}
		return now.Add(-keep)
	}
	r.Events, r.Counts = before(c.cfg.Ledger.Keep, ledgerKeep), before(c.cfg.Ledger.KeepCounts, ledgerKeepCounts)
	if c.mirror.Load() != nil {
		r.Mirrors = []string{clickhouse.MirrorName}
	}
	n, holder, err := c.ledger.Prune(ctx, r)
	switch {
	case err != nil && ctx.Err() == nil:
		c.cfg.Logger.Warn("cannot remove old events from the ledger; retrying in an hour", "error", err)
	case holder != "":
		c.cfg.Logger.Warn("expired events stay in the ledger until every consumer has read them", "waits_for", holder, "removed", n)
	case n > 0:
		c.cfg.Logger.Info("removed old events from the ledger", "events", n)
	}
}

// ClickHouse returns how far the ledger is copied to ClickHouse; ok is false when none is
// configured.
func (c *Control) ClickHouse() (s clickhouse.Stats, ok bool) {
	m := c.mirror.Load()
	if m == nil {
		return s, false
	}
	s, err := m.Stats(context.Background(), time.Now())
	if err != nil && s.Error == "" {
		s.Error = err.Error()
	}
	return s, true
}

// alarms says what is wrong with the parts around the actors.
func (c *Control) alarms(context.Context) (all []string) {
	analyzer, missing := "", ""
	if c.watch != nil {
		analyzer, missing = "; the analyzer continues without it", c.watch.MissingHistory()
	}
	if s, ok := c.ClickHouse(); ok && !s.Down.IsZero() {
		all = append(all, fmt.Sprintf("ClickHouse has accepted no events since %s; %d are waiting in the embedded ledger, the oldest for %s, and nothing is lost%s: %s",
			s.Down.UTC().Format(time.RFC3339), s.Behind, s.For.Round(time.Second), analyzer, s.Error))
	} else if missing != "" {
		all = append(all, "the analyzer has not read its history from ClickHouse; it continues with the embedded ledger's, which may be shorter, and retries: "+missing)
	}
	return append(all, c.restoreAlarms()...)
}

// analytics asks ClickHouse where one is configured and there, else the embedded
// ledger, which has counted the same. It implements [entropy.AnalyticsService].
type analytics struct{ *Control }

// ActionStats implements [entropy.AnalyticsService].
func (a analytics) ActionStats(ctx context.Context, f entropy.ActionStatsFilter) ([]entropy.ActionStats, error) {
	return ask(ctx, a, func(ctx context.Context, l ledger.Analytics) ([]entropy.ActionStats, error) {
		return l.ActionStats(ctx, f)
	})
}

// Steps implements [entropy.AnalyticsService].
func (a analytics) Steps(ctx context.Context, f entropy.StepFilter) ([]entropy.StepCounts, error) {
	return ask(ctx, a, func(ctx context.Context, l ledger.Analytics) ([]entropy.StepCounts, error) { return l.Steps(ctx, f) })
}

// Transitions implements [entropy.AnalyticsService].
func (a analytics) Transitions(ctx context.Context, f entropy.StepFilter) ([]entropy.TransitionCount, error) {
	return ask(ctx, a, func(ctx context.Context, l ledger.Analytics) ([]entropy.TransitionCount, error) {
		return l.Transitions(ctx, f)
	})
}

// clickHouseAnswer is how long a query waits for ClickHouse. It leaves the embedded ledger time
// to answer within the client's timeout of 30 s.
const clickHouseAnswer = 10 * time.Second

// ask asks ClickHouse, and the embedded ledger when that cannot answer.
func ask[T any](ctx context.Context, a analytics, question func(ctx context.Context, l ledger.Analytics) ([]T, error)) ([]T, error) {
	if s, ok := a.ClickHouse(); ok && s.Error == "" && s.Met {
		limited, cancel := context.WithTimeout(ctx, clickHouseAnswer)
		defer cancel()
		all, err := question(limited, a.clickhouse)
		if err == nil || entropy.ErrorCode(err) == entropy.CodeInvalid || ctx.Err() != nil {
			return all, err
		}
		a.cfg.Logger.Warn("ClickHouse is not responding; using the embedded ledger", "error", err)
	}
	return question(ctx, a.ledger)
}

// Analytics returns who answers questions about the ledger, without HTTP.
func (c *Control) Analytics() entropy.AnalyticsService { return analytics{c} }
