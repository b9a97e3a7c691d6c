package sqlite

import (
	"context"
	"database/sql"
	"math"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

var _ ledger.Analytics = (*Ledger)(nil)

func ofSteps(f ledger.StepFilter) *ledger.Where {
	w := new(ledger.Where)
	w.Equal("entity", f.Entity)
	w.Equal("step", f.Step)
	w.And("hour >= ?", ledger.HourOf(f.From, math.MinInt64))
	w.And("hour < ?", ledger.HourOf(f.To, math.MaxInt64))
	return w
}

// Steps implements [ledger.Analytics].
func (l *Ledger) Steps(ctx context.Context, f ledger.StepFilter) ([]ledger.Step, error) {
	f, err := f.Check()
	if err != nil {
		return nil, err
	}
	all := []ledger.Step{}
	var s *stepSum
	const selection = "SELECT entity, step, hour, bucket, n FROM %slatency WHERE %s"
	if err := l.eachCount(ctx, latencySeries, selection, "entity, step, hour, bucket", f, func(rows *sql.Rows) error {
		var entity, step string
		var hour int64
		var c ledger.Cell
		if err := rows.Scan(&entity, &step, &hour, &c.Bucket, &c.N); err != nil {
			return err
		}
		if s == nil || s.Entity != entity || s.Step.Step != step {
			if s != nil {
				all, s = append(all, s.end(f.Least)), nil
			}
			if len(all) == f.Limit {
				return rows.Close()
			}
			s = &stepSum{Step: ledger.Step{Entity: entity, Step: step, Histogram: []ledger.Cell{}}, hour: hour}
		}
		s.add(hour, c, f.Least)
		return nil
	}); err != nil {
		return nil, err
	}
	if s != nil {
		all = append(all, s.end(f.Least))
	}
	return all, nil
}

// stepSum accumulates the counts of one step, which must be added in hour order.
type stepSum struct {
	ledger.Step
	counts   [core.LatencyBuckets]uint64
	hour     int64
	window   []ledger.Cell // the current hour's histogram
	windows  []float64     // the entropies of the hours with enough samples
	inWindow uint64
}

func (s *stepSum) add(hour int64, c ledger.Cell, least int) {
	if hour != s.hour {
		s.close(least)
		s.hour = hour
	}
	s.N += c.N
	if c.Bucket < 0 || c.Bucket >= len(s.counts) {
		return
	}
	s.counts[c.Bucket] += c.N
	s.inWindow += c.N
	if last := len(s.window) - 1; last >= 0 && s.window[last].Bucket == c.Bucket {
		s.window[last].N += c.N
		return
	}
	s.window = append(s.window, c)
}

func (s *stepSum) close(least int) {
	if s.inWindow >= uint64(least) {
		bits, _ := ledger.Entropy(s.window)
		s.windows = append(s.windows, bits)
	}
	s.window, s.inWindow = s.window[:0], 0
}

func (s *stepSum) end(least int) ledger.Step {
	s.close(least)
	for b, n := range s.counts {
		if n > 0 {
			s.Timed += n
			s.Histogram = append(s.Histogram, ledger.Cell{Bucket: b, N: n})
		}
	}
	s.Entropy, s.Variance = ledger.Entropy(s.Histogram)
	s.Windows = len(s.windows)
	s.Median, s.Scale = ledger.MedianMAD(s.windows)
	return s.Step
}

// Transitions implements [ledger.Analytics].
func (l *Ledger) Transitions(ctx context.Context, f ledger.StepFilter) ([]ledger.Transition, error) {
	f, err := f.Check()
	if err != nil {
		return nil, err
	}
	all := []ledger.Transition{}
	const key = "entity, prev, step"
	first := "SELECT * FROM (SELECT " + key + ", sum(n) FROM %stransition WHERE %s GROUP BY " + key + " ORDER BY " + key + " LIMIT " + strconv.Itoa(f.Limit) + ")"
	err = l.eachCount(ctx, transitionSeries, first, key, f, func(rows *sql.Rows) error {
		var t ledger.Transition
		if err := rows.Scan(&t.Entity, &t.From, &t.To, &t.N); err != nil {
			return err
		}
		switch last := len(all) - 1; {
		case last >= 0 && all[last].Entity == t.Entity && all[last].From == t.From && all[last].To == t.To:
			all[last].N += t.N
		case len(all) == f.Limit:
			return rows.Close()
		default:
			all = append(all, t)
		}
		return nil
	})
	return all, err
}

func ofActions(f analysis.ActionStatsFilter) *ledger.Where {
	w := new(ledger.Where)
	w.And("requested IS NOT NULL")
	w.Equal("command", f.Command)
	w.Equal("tenant", f.Tenant)
	if !f.From.IsZero() {
		w.And("requested >= ?", f.From.UnixMicro())
	}
	if !f.To.IsZero() {
		w.And("requested < ?", f.To.UnixMicro())
	}
	return w
}

// triggered is a SQL subquery for the time of the last deviation with the action's correlation ID, at or before its request.
const triggered = "(SELECT max(d.ts) FROM deviation d WHERE d.correlation = action.correlation AND d.correlation <> '' AND d.ts <= action.requested)"

// ActionStates implements [ledger.Analytics].
func (l *Ledger) ActionStates(ctx context.Context, f analysis.ActionStatsFilter) ([]ledger.ActionState, error) {
	w := ofActions(f)
	rows, err := l.r.QueryContext(ctx,
		"SELECT id, command, tenant, correlation, dry_run, state, reason, requested, accepted, iif(terminal, ts, NULL), retries, "+triggered+
			" FROM action WHERE "+w.String()+" ORDER BY requested, id LIMIT ?", append(w.Args, ledger.Limit(f.Limit))...)
	if err != nil {
		return nil, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	all := []ledger.ActionState{}
	for rows.Next() {
		var a ledger.ActionState
		var requested int64
		var accepted, finished, trigger sql.NullInt64
		if err := rows.Scan(&a.ID, &a.Command, &a.Tenant, &a.Correlation, &a.DryRun, &a.State,
			&a.Reason, &requested, &accepted, &finished, &a.Retries, &trigger); err != nil {
			return nil, err
		}
		a.RequestedAt, a.AcceptedAt, a.FinishedAt, a.TriggeredAt = time.UnixMicro(requested).UTC(), when(accepted), when(finished), when(trigger)
		all = append(all, a)
	}
	return all, l.classify(rows.Err())
}

func when(us sql.NullInt64) *time.Time {
	if !us.Valid {
		return nil
	}
	t := time.UnixMicro(us.Int64).UTC()
	return &t
}

// ActionStats implements [ledger.Analytics].
func (l *Ledger) ActionStats(ctx context.Context, f analysis.ActionStatsFilter) ([]analysis.ActionStats, error) {
	w := ofActions(f)
	w.And("dry_run = 0")
	rows, err := l.r.QueryContext(ctx, `SELECT command, tenant, count(*), sum(state = 'succeeded'), sum(state = 'failed'), sum(state = 'canceled'), sum(NOT terminal), sum(retries),
		count(accepted), coalesce(total(accepted - requested), 0), count(repaired), coalesce(total(repaired), 0)
		FROM (SELECT *, iif(state = 'succeeded', ts - `+triggered+`, NULL) AS repaired FROM action WHERE `+w.String()+`)
		GROUP BY command, tenant ORDER BY command, tenant LIMIT ?`, append(w.Args, ledger.Limit(f.Limit))...)
	if err != nil {
		return nil, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	all := []analysis.ActionStats{}
	for rows.Next() {
		var s analysis.ActionStats
		var toAccept, toRepair float64
		if err := rows.Scan(&s.Command, &s.Tenant, &s.Requested, &s.Succeeded, &s.Failed, &s.Canceled,
			&s.Open, &s.Retries, &s.Accepted, &toAccept, &s.Resolved, &toRepair); err != nil {
			return nil, err
		}
		ledger.Rates(&s, toAccept, toRepair)
		all = append(all, s)
	}
	if err := rows.Err(); err != nil {
		return nil, l.classify(err)
	}
	return all, l.addErrors(ctx, w, all)
}

// addErrors adds the error counts by kind to the given statistics.
func (l *Ledger) addErrors(ctx context.Context, w *ledger.Where, all []analysis.ActionStats) error {
	rows, err := l.r.QueryContext(ctx, "SELECT command, tenant, kind, sum(n) AS total FROM action JOIN action_error USING (id) WHERE "+w.String()+
		" GROUP BY command, tenant, kind ORDER BY command, tenant, total DESC, kind", w.Args...)
	if err != nil {
		return l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	for rows.Next() {
		var command, tenant string
		var e analysis.ActionErrors
		if err := rows.Scan(&command, &tenant, &e.Kind, &e.N); err != nil {
			return err
		}
		ledger.AddError(all, command, tenant, e)
	}
	return l.classify(rows.Err())
}
