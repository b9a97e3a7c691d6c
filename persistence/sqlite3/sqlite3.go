// Package sqlite3 is what the journal and the ledger use of the SQLite driver. It lets them
// be built without cgo, as part of a program that has a worker and opens neither.
package sqlite3

import (
	"context"
	"database/sql"
	"errors"
)

// The failures that are told apart, as sqlite3.h numbers them.
const (
	ErrPerm                 = 3
	ErrBusy                 = 5
	ErrReadonly             = 8
	ErrIoErr                = 10
	ErrCorrupt              = 11
	ErrFull                 = 13
	ErrCantOpen             = 14
	ErrConstraint           = 19
	ErrNotADB               = 26
	ErrIoErrWrite           = ErrIoErr | 3<<8
	ErrConstraintPrimaryKey = ErrConstraint | 6<<8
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
