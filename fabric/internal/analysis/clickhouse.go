package analysis

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
)

// openClickHouse creates the mirror that copies the ledger to ClickHouse, if that is configured. It does not connect yet.
func (e *Engine) openClickHouse(ctx context.Context) (err error) {
	if e.conf.ClickHouse.URL == "" {
		return nil
	}
	if e.clickhouse, err = clickhouse.New(e.conf.ClickHouse, e.journal.ClusterID(), e.log); err != nil {
		return err
	}
	e.mirror, err = clickhouse.NewMirror(ctx, e.clickhouse, confirmedRows{e.ledger, e.imports, e.conf.Barrier})
	return err
}

// confirmedRows delays sending ledger rows to ClickHouse until the standby has replicated them.
type confirmedRows struct {
	ledger.Mirrored
	imports.Remover
	barrier func(context.Context) error
}

// SetMirror implements [ledger.Mirrored]. The mirror calls it before sending each batch, so waiting for the standby
// here delays that batch.
func (s confirmedRows) SetMirror(ctx context.Context, name string, state ledger.MirrorState) error {
	if err := s.Mirrored.SetMirror(ctx, name, state); err != nil {
		return err
	}
	return s.barrier(ctx)
}

// runMirror copies the ledger to ClickHouse until ctx ends.
func (e *Engine) runMirror(ctx context.Context) {
	if e.mirror == nil {
		return
	}
	if err := e.mirror.Run(ctx); err != nil {
		e.log.Error("copying the ledger to ClickHouse has stopped; restart the control plane", "error", err)
	}
}

// ClickHouse returns the progress of copying the ledger to ClickHouse. ok is false if none is configured.
func (e *Engine) ClickHouse() (s clickhouse.Stats, ok bool) {
	if e.mirror == nil {
		return s, false
	}
	s, err := e.mirror.Stats(context.Background(), time.Now())
	if err != nil && s.Error == "" {
		s.Error = err.Error()
	}
	return s, true
}

// ActionStats implements [analysis.AnalyticsService].
func (e *Engine) ActionStats(ctx context.Context, f analysis.ActionStatsFilter) ([]analysis.ActionStats, error) {
	return query(ctx, e, func(ctx context.Context, l ledger.Analytics) ([]analysis.ActionStats, error) {
		return statsWithRecovery(ctx, l, f)
	})
}

// Steps implements [analysis.AnalyticsService].
func (e *Engine) Steps(ctx context.Context, f analysis.StepFilter) ([]analysis.StepCounts, error) {
	return query(ctx, e, func(ctx context.Context, l ledger.Analytics) ([]analysis.StepCounts, error) { return l.Steps(ctx, f) })
}

// Transitions implements [analysis.AnalyticsService].
func (e *Engine) Transitions(ctx context.Context, f analysis.StepFilter) ([]analysis.TransitionCount, error) {
	return query(ctx, e, func(ctx context.Context, l ledger.Analytics) ([]analysis.TransitionCount, error) {
		return l.Transitions(ctx, f)
	})
}

// clickHouseTimeout is how long a query waits for ClickHouse. It leaves the embedded ledger time
// to answer within the client's timeout of 30 s.
const clickHouseTimeout = 10 * time.Second

// query asks ClickHouse if it is configured and reachable, and otherwise the embedded ledger,
// which has the same counts.
func query[T any](ctx context.Context, e *Engine,
	question func(ctx context.Context, l ledger.Analytics) ([]T, error)) ([]T, error) {
	if s, ok := e.ClickHouse(); ok && s.Error == "" && s.Met && !s.Removing {
		limited, cancel := context.WithTimeout(ctx, clickHouseTimeout)
		defer cancel()
		all, err := question(limited, e.clickhouse)
		if err == nil || entropy.ErrorCode(err) == entropy.CodeInvalid || ctx.Err() != nil {
			return all, err
		}
		e.log.Warn("ClickHouse is not responding; using the embedded ledger", "error", err)
	}
	return question(ctx, e.ledger)
}

// ClickHouseAlarms returns an alarm if ClickHouse is not accepting events, or if the analyzer has not been able to read
// its history from there.
func (e *Engine) ClickHouseAlarms() (all []service.Alarm) {
	analyzer, missing := "", ""
	if e.watch != nil {
		analyzer, missing = "; the analyzer continues without it", e.watch.MissingHistory()
	}
	if s, ok := e.ClickHouse(); ok && !s.Down.IsZero() {
		all = append(all, alarms.New(alarms.ClickHouseDown, "", "ClickHouse has accepted no events since %s; "+
			"%d are waiting in the embedded ledger, the oldest for %s, and nothing is lost%s: %s",
			s.Down.UTC().Format(time.RFC3339), s.Behind, s.For.Round(time.Second), analyzer, s.Error))
	} else if missing != "" {
		all = append(all, alarms.New(alarms.HistoryMissing, "", "the analyzer has not read its history from ClickHouse; "+
			"it continues with the embedded ledger's, which may be shorter, and retries: %s", missing))
	}
	return all
}
