package sqlite3

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"time"
)

// SQLite keeps freed pages for reuse. It can return them to the file system incrementally only if the database was
// created with auto_vacuum, or has since been rewritten by VACUUM.

const (
	incremental = "2"      // the value of auto_vacuum
	stepPages   = 256      // pages freed per step of Shrink, which takes a few milliseconds
	sparePart   = 16       // up to 1/sparePart of the pages may stay free, since new data soon fills them
	smallFile   = 32 << 20 // a file of up to this many bytes can be vacuumed quickly
)

// Shrinkable is the DSN parameter that enables auto_vacuum, so that a newly created database can shrink.
const Shrinkable = "_auto_vacuum"

// MakeShrinkable enables incremental vacuuming on a small database from an earlier release. It leaves a larger one to
// [Shrink]. db must have a single connection, opened with [Shrinkable].
func MakeShrinkable(ctx context.Context, db *sql.DB) error {
	f, err := fileOf(ctx, db)
	if err != nil || f.shrinks || f.pages*f.page > smallFile {
		return err
	}
	_, err = db.ExecContext(ctx, "VACUUM")
	return err
}

// Shrink returns a database's free pages to the file system in small steps, sleeping after each for as long as it
// took. The callback must run each step with exclusive use of the write connection. A database without incremental
// vacuuming is converted by one full VACUUM when more than half of it is free.
func Shrink(ctx context.Context, alone func(step func(*sql.DB) error) error) error {
	for shrunk := false; ; {
		began, more := time.Now(), false
		err := alone(func(db *sql.DB) error {
			f, err := fileOf(ctx, db)
			switch {
			case err != nil:
				return err
			case f.free <= max(f.pages/sparePart, stepPages) || !f.shrinks && f.free <= f.pages/2:
				if shrunk { // the file is truncated only at a checkpoint
					_, err = db.ExecContext(ctx, "PRAGMA wal_checkpoint(PASSIVE)")
				}
				return err
			}
			more, shrunk = true, true
			if !f.shrinks {
				_, err = db.ExecContext(ctx, "VACUUM")
				return err
			}
			return vacuumStep(ctx, db)
		})
		if err != nil || !more {
			return err
		}
		select {
		case <-time.After(time.Since(began)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// file holds a database's page statistics and vacuum mode.
type file struct {
	page, pages, free int64
	shrinks           bool
}

func fileOf(ctx context.Context, db *sql.DB) (f file, err error) {
	var mode string
	for _, p := range []struct {
		name string
		to   any
	}{{"page_size", &f.page}, {"page_count", &f.pages}, {"freelist_count", &f.free}, {"auto_vacuum", &mode}} {
		if err := db.QueryRowContext(ctx, "PRAGMA "+p.name).Scan(p.to); err != nil {
			return f, err
		}
	}
	f.shrinks = mode == incremental
	return f, nil
}

// vacuumStep frees up to stepPages pages. SQLite frees one for each result row that is read.
func vacuumStep(ctx context.Context, db *sql.DB) error {
	rows, err := db.QueryContext(ctx, "PRAGMA incremental_vacuum("+strconv.Itoa(stepPages)+")")
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	for rows.Next() {
	}
	return errors.Join(rows.Err(), rows.Close())
}
