package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// Retention says what is no longer kept.
type Retention struct {
	Events time.Time // what came in before it; zero: nothing
	Counts time.Time // what was counted of events and actions before it; zero: nothing
	// Mirrors are the copies that are kept up. What one of these, or a follower with a
	// cursor, has not got stays, however old.
	Mirrors []string
}

// pruneStep bounds what is removed in one transaction: others want to write.
const pruneStep = 500

// Prune removes what is old, in small steps, until nothing is or ctx ends, and gives the
// room back to the disk. It returns how many events went, and who holds older ones back;
// "": nobody.
//
// The newest row always stays: the next one has to be numbered after it.
func (l *Ledger) Prune(ctx context.Context, r Retention) (removed int, holder string, err error) {
	// On a full disk these three may fail. Old events go nevertheless, and make room.
	unsettled := cmp.Or(l.indexAll(ctx), l.quietly(ctx, func(tx *sql.Tx) error { return foldTallies(ctx, tx) }), l.summarize(ctx, 0, r.Counts))
	for !r.Events.IsZero() {
		var n int
		if n, holder, err = l.pruneEvents(ctx, r); err != nil || n == 0 {
			break
		}
		removed += n
	}
	if err == nil && !r.Events.IsZero() {
		var n int
		n, err = l.pruneFacts(ctx, r)
		removed += n
	}
	if err == nil && !r.Counts.IsZero() {
		err = l.pruneCounts(ctx, r.Counts)
	}
	if err == nil {
		err = l.classify(sqlite3.Shrink(ctx, l.alone))
	}
	return removed, holder, cmp.Or(err, unsettled)
}

// held returns the row up to which everybody has everything, and who has not more.
func (l *Ledger) held(ctx context.Context, mirrors []string) (row int64, holder string, err error) {
	marks, args := make([]string, len(mirrors)), make([]any, len(mirrors))
	for i, m := range mirrors {
		marks[i], args[i] = "?", m
	}
	err = l.r.QueryRowContext(ctx, `SELECT least, who FROM (
		SELECT `+nextRow+` - 2 AS least, '' AS who
		UNION ALL SELECT seq, substr(source, `+fmt.Sprint(len(follower)+1)+`) FROM cursor WHERE source GLOB '`+follower+`*'
		UNION ALL SELECT sent, name FROM mirror WHERE name IN (`+strings.Join(marks, ", ")+`)
	) ORDER BY least, who LIMIT 1`, args...).Scan(&row, &holder)
	return row, holder, l.classify(err)
}

// pruneEvents removes the oldest events, about pruneStep, as far as their IDs are indexed.
func (l *Ledger) pruneEvents(ctx context.Context, r Retention) (n int, holder string, err error) {
	through, holder, err := l.held(ctx, r.Mirrors)
	if err != nil {
		return 0, "", err
	}
	var gone removal
	young := false
	err = l.quietly(ctx, func(tx *sql.Tx) error {
		if err := eachPack(ctx, tx, "SELECT heads, bodies FROM pack WHERE row <= "+indexedRow+" ORDER BY row", nil, func(pack []stored) bool {
			old := 0
			for ; old < len(pack); old++ {
				if young = pack[old].received >= r.Events.UnixMicro(); young || pack[old].row > through {
					break
				}
			}
			gone.add(pack, old)
			return old == len(pack) && len(gone.ids) < pruneStep
		}); err != nil || len(gone.ids) == 0 {
			return err
		}
		return gone.apply(ctx, tx)
	})
	if young {
		holder = ""
	}
	return len(gone.ids), holder, err
}

// removal is the oldest events, and what goes with them.
type removal struct {
	ids, mentions, cases []any    // tuples of the tables
	pack                 int64    // the last pack that goes
	rest                 []stored // its events that stay
}

// add adds the first n events of the next pack.
func (r *removal) add(pack []stored, n int) {
	if n == 0 {
		return
	}
	r.mentions, r.pack = appendMentions(r.mentions, pack), pack[len(pack)-1].row
	for i := range pack[:n] {
		r.ids = append(r.ids, pack[i].id)
		var e entropy.Event
		if skim.Event(pack[i].body, &e) == nil {
			if m := ledger.MarkOf(&e); m.Case != "" {
				r.cases = append(r.cases, m.Case, pack[i].row)
			}
		}
	}
	r.rest = slices.Clone(pack[n:])
	for i := range r.rest {
		r.rest[i].body = slices.Clone(r.rest[i].body)
	}
}

// apply removes the events, and the cases that end with them.
func (r *removal) apply(ctx context.Context, tx *sql.Tx) error {
	for _, d := range []struct {
		from   string
		tuples []any
	}{{"event_id WHERE id = ?", r.ids}, {"mention WHERE name = ? AND row = ?", r.mentions},
		{"case_step WHERE id = ? AND row <= ?", r.cases}, {"pack WHERE row <= ?", []any{r.pack}}} {
		for tuple := range slices.Chunk(d.tuples, strings.Count(d.from, "?")) {
			if _, err := tx.ExecContext(context.WithoutCancel(ctx), "DELETE FROM "+d.from, tuple...); err != nil {
				return err
			}
		}
	}
	return writePacks(ctx, tx, r.rest)
}

// pruneFacts forgets old references to the journal.
func (l *Ledger) pruneFacts(ctx context.Context, r Retention) (n int, err error) {
	through, _, err := l.held(ctx, r.Mirrors)
	if err != nil {
		return 0, err
	}
	err = l.quietly(ctx, func(tx *sql.Tx) error {
		const old = " FROM referred WHERE row <= ? AND received_at < ?"
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(sum(n), 0)"+old, through, r.Events.UnixMicro()).Scan(&n); err != nil || n == 0 {
			return err
		}
		_, err := tx.ExecContext(ctx, "DELETE"+old, through, r.Events.UnixMicro())
		return err
	})
	return n, err
}

// pruneCounts removes old counts. What is old is looked for without the lock of the
// writer.
func (l *Ledger) pruneCounts(ctx context.Context, before time.Time) error {
	hour, us := ledger.HourOf(before, 0), before.UnixMicro()
	for _, c := range []struct {
		table, key, old string
		limit           int64
	}{
		{"latency", "entity, step, hour, bucket", "hour < ?", hour},
		{"transition", "entity, prev, step, hour", "hour < ?", hour},
		{"deviation", "correlation, ts", "ts < ?", us},
		{"action_error", "id, kind", "id IN (SELECT id FROM action WHERE ts < ?)", us},
		{"action", "id", "ts < ?", us},
	} {
		for {
			n, err := l.pruneTable(ctx, c.table, strings.Split(c.key, ", "), c.old, c.limit)
			if err != nil {
				return err
			}
			if n < pruneStep {
				break
			}
		}
	}
	return nil
}

func (l *Ledger) pruneTable(ctx context.Context, table string, key []string, old string, limit int64) (n int, err error) {
	rows, err := l.r.QueryContext(ctx, "SELECT "+strings.Join(key, ", ")+" FROM "+table+" WHERE "+old+" LIMIT ?", limit, pruneStep)
	if err != nil {
		return 0, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	var keys [][]any
	for rows.Next() {
		k, to := make([]any, len(key)), make([]any, len(key))
		for i := range k {
			to[i] = &k[i]
		}
		if err := rows.Scan(to...); err != nil {
			return 0, err
		}
		keys = append(keys, k)
	}
	if err := rows.Err(); err != nil || len(keys) == 0 {
		return 0, l.classify(err)
	}
	return len(keys), l.quietly(ctx, func(tx *sql.Tx) error {
		for _, k := range keys {
			if _, err := tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE "+strings.Join(key, " = ? AND ")+" = ?", k...); err != nil {
				return err
			}
		}
		return nil
	})
}
