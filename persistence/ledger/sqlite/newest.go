package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"net/url"
	"os"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// Newest reads the values by which two copies of a ledger are compared, without modifying the file at path. It returns
// the highest row number, and the last event of one pack (a database row that holds many events). That is the pack that
// ends at the given row, or the newest pack if row is 0. Both results are zero if the file is missing or its format
// predates packs. If the event was removed with its import, only its row and time of receipt are returned.
func Newest(ctx context.Context, path string, row uint64) (rows uint64, event analysis.LedgerEntry, err error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return 0, event, nil
	}
	db, err := sql.Open("sqlite3", dsn(path, url.Values{"mode": {"ro"}}))
	if err != nil {
		return 0, event, err
	}
	defer db.Close() //nolint:errcheck // it was only read
	var format int
	if err := db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&format); err != nil || format < packsFrom {
		return 0, event, err
	}
	if err := db.QueryRowContext(ctx, "SELECT "+nextRow+" - 1").Scan(&rows); err != nil {
		return 0, event, err
	}
	const query = "SELECT heads, bodies FROM pack WHERE row = coalesce(nullif(?, 0), (SELECT max(row) FROM pack))"
	err = eachPack(ctx, db, query, []any{int64(row)}, func(pack []stored) bool {
		event = pack[len(pack)-1].entry()
		return false
	})
	if err == nil && event.Row != row && row != 0 && format >= importsFrom {
		err = eachRow(ctx, db, "SELECT received_at FROM removed WHERE pack = ? LIMIT 1", []any{int64(row)}, func(found *sql.Rows) error {
			s := stored{row: int64(row)}
			err := found.Scan(&s.received)
			event = s.entry()
			return err
		})
	}
	return rows, event, err
}
