package sqlite

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// findBackfill returns the rows that only m supplied, and the first row of the imports of its source that arrived before
// them, but begin after they end. That row is 0 if there is no such import.
func findBackfill(ctx context.Context, tx *sql.Tx, m *importRow) (own imports.Rows, before int64, err error) {
	if own, err = soleRows(ctx, tx, m.ID); err != nil || len(own) == 0 {
		return nil, 0, err
	}
	last, err := storedAt(ctx, tx, own[len(own)-1].Last)
	if err != nil || last == nil {
		return nil, 0, err
	}
	starts, err := selectNumbers(ctx, tx, `SELECT min(first) AS start FROM import JOIN supply ON import = id
		WHERE id != ? AND spec ->> 'source' = ? GROUP BY id HAVING start < ? ORDER BY start DESC`, m.ID, m.Source, own[0].First)
	for _, row := range starts {
		if first, err := storedAt(ctx, tx, row); err != nil || first == nil || first.ts <= last.ts {
			return own, before, err
		}
		before = row
	}
	return own, before, err
}

// soleRows returns the rows that only one import supplied.
func soleRows(ctx context.Context, tx *sql.Tx, id int64) (imports.Rows, error) {
	own, err := suppliedRows(ctx, tx, "import = ?", id)
	if err != nil || len(own) == 0 {
		return nil, err
	}
	others, err := suppliedRows(ctx, tx, "import != ? AND first > ?", id, own[0].First-maxSupply)
	return own.Minus(others), err
}

// followsNewer reports whether m's first event is stored after a newer one of its source. It reads only the ends of that
// source's imports, which are sorted, and the entity's preceding pack, for live events. Expired events are compared by the hour.
func followsNewer(ctx context.Context, tx *sql.Tx, m *importRow) (found bool, err error) {
	own, err := soleRows(ctx, tx, m.ID)
	if err != nil || len(own) == 0 {
		return false, err
	}
	first, err := storedAt(ctx, tx, own[0].First)
	if err != nil || first == nil {
		return false, err
	}
	const ends = `WITH ends AS (SELECT max(last) AS tail FROM import JOIN supply ON import = id WHERE spec ->> 'source' = ?1 AND first < ?2 GROUP BY id) `
	err = eachPack(ctx, tx, ends+`SELECT heads, bodies FROM pack WHERE latest > ?3 AND row IN (
		SELECT (SELECT min(row) FROM pack WHERE row >= tail) FROM ends UNION SELECT max(row) FROM mention WHERE name = ?4 AND row < ?2)`,
		[]any{m.Source, first.row, first.ts, first.entity}, func(pack []stored) bool {
			found = slices.ContainsFunc(pack, func(s stored) bool {
				return s.row < first.row && s.ts > first.ts && s.event().Source.System == m.Source
			})
			return !found
		})
	if err != nil || found {
		return found, err
	}
	expired := tally{}
	err = eachRow(ctx, tx, ends+"SELECT counts FROM expired WHERE last IN ends", []any{m.Source, first.row}, func(rows *sql.Rows) error {
		var blob sql.RawBytes
		if err := rows.Scan(&blob); err != nil {
			return err
		}
		return expired.addEncoded(blob)
	})
	for k := range expired {
		found = found || k.hour*time.Hour.Microseconds() > first.ts
	}
	return found, err
}

// storedAt returns the event in a row, or nil if it has expired.
func storedAt(ctx context.Context, tx *sql.Tx, row int64) (*stored, error) {
	pack, _, err := packFrom(ctx, tx, row)
	if i := slices.IndexFunc(pack, func(s stored) bool { return s.row == row }); i >= 0 {
		return &pack[i], err
	}
	return nil, err
}

// backfill puts an import before the newer imports of its source, as if it had arrived first.
func (l *Ledger) backfill(ctx context.Context, tx *sql.Tx, at time.Time, m *importRow) (c analysis.ImportChange, err error) {
	x := l.newExtraction(tx, at)
	if x.plan.gone, x.plan.from, err = findBackfill(ctx, tx, m); err != nil || x.plan.from == 0 {
		return c, err
	}
	if err := l.ids.moveAll(ctx, tx); err != nil {
		return c, err
	}
	c.ID, x.early = m.ID, m.ID
	if err := x.run(ctx); err != nil {
		return c, err
	}
	return x.finish(ctx, imports.BackfilledType, &imports.RemovedAttrs{ImportChange: c, By: core.PrincipalFrom(ctx).String(), File: m.File}, m.ID)
}
