package sqlite3

import (
	"context"
	"database/sql"
	"errors"
)

// CheckIntegrity has SQLite read a whole file and compare its tables with their indexes. It
// returns the first damage.
func CheckIntegrity(ctx context.Context, db *sql.DB) error {
	var found string
	if err := db.QueryRowContext(ctx, "PRAGMA integrity_check(1)").Scan(&found); err != nil || found == "ok" {
		return err
	}
	return errors.New(found)
}
