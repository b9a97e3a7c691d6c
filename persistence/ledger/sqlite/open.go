// Package sqlite implements the embedded ledger: a single SQLite file next to the journal, with no server.
//
// Events are stored in packs, which are database rows that each hold many events. Job events can be stored as
// references to the journal instead; see [Ledger.Refer].
package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/persistence/sqlite3" // registers the driver, too
)

//go:embed schema/0001_ledger.sql
var schema1 string

//go:embed schema/0002_counts.sql
var schema2 string

//go:embed schema/0003_named.sql
var schema3 string

//go:embed schema/0004_referred.sql
var schema4 string

//go:embed schema/0005_checksum.sql
var schema5 string

//go:embed schema/0006_packs.sql
var schema6 string

//go:embed schema/0007_history.sql
var schema7 string

//go:embed schema/0008_imports.sql
var schema8 string

// migrations[i] upgrades a file from format i to format i+1.
var migrations = []func(ctx context.Context, tx *sql.Tx) error{
	script(schema1),
	func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, schema2); err != nil {
			return err
		}
		return recount(ctx, tx)
	},
	script(schema3),
	script(schema4),
	script(schema5),
	packEvents,
	script(schema7),
	addImports,
	hideVariables,
}

func script(text string) func(context.Context, *sql.Tx) error {
	return func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, text)
		return err
	}
}

// applicationID marks a SQLite file as a ledger; it is "EntL" in ASCII. The file's user_version is its format: the
// number of migrations applied.
const applicationID = 0x456e744c

// Ledger is an open ledger. It is safe for concurrent use.
type Ledger struct {
	path   string
	w      *sql.DB // one connection: SQLite has one writer
	r      *sql.DB
	mu     sync.Mutex // held during each write transaction
	closed bool
	steps  steps // the last step of each referenced job; guarded by mu
	facts  Facts // if nil, the journal's events are copied instead of referenced

	ids         ids // guarded by mu
	mostWaiting int // the constant mostWaiting, except in tests

	summing sync.Mutex // held while the history is computed
	limits  recall.Limits
	log     *slog.Logger

	changedMu sync.Mutex // guards changed
	changed   chan struct{}
}

// Open opens or creates the ledger at path. It returns CodeInvalid if the file is not a ledger or is from a newer
// release, CodeConflict if it is damaged, and CodeDiskFull if the disk is full.
func Open(ctx context.Context, path string) (_ *Ledger, err error) {
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	l := &Ledger{path: path, mostWaiting: mostWaiting, limits: recall.Default, log: slog.New(slog.DiscardHandler), changed: make(chan struct{})}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600) // only the owner may read the events
	if err != nil {
		return nil, l.classify(fmt.Errorf("open the ledger %s: %w", path, err))
	}
	_ = f.Close() // nothing was written
	defer func() {
		if err != nil {
			err = l.classify(fmt.Errorf("open the ledger %s: %w", path, errors.Join(err, l.Close())))
		}
	}()
	// The driver defaults to synchronous=NORMAL, but acknowledged writes must be durable.
	if l.w, err = sql.Open("sqlite3", dsn(path, url.Values{"mode": {"rw"}, "_journal_mode": {"WAL"},
		"_synchronous": {"FULL"}, "_txlock": {"immediate"}, "_cache_size": {"-8192"}, sqlite3.Shrinkable: {"2"}})); err != nil {
		return nil, err
	}
	l.w.SetMaxOpenConns(1)
	if err = l.migrate(ctx); err != nil {
		return nil, err
	}
	if err = l.check(ctx); err != nil {
		return nil, err
	}
	if err = l.transact(ctx, func(tx *sql.Tx) error { return l.ids.load(ctx, tx) }); err != nil { // detect damage now, while the caller can replace the file
		return nil, err
	}
	// Successive writes change the same pages of counts, so a longer WAL checkpoints those pages less often.
	if _, err = l.w.ExecContext(ctx, "PRAGMA wal_autocheckpoint=6000"); err != nil {
		return nil, err
	}
	_ = sqlite3.MakeShrinkable(ctx, l.w) // on failure, Prune tries again
	// Each commit empties the cache of every reader, so a large cache would only cost time.
	if l.r, err = sql.Open("sqlite3", dsn(path, url.Values{"mode": {"ro"}, "_query_only": {"1"}, "_cache_size": {"-256"}})); err != nil {
		return nil, err
	}
	l.r.SetMaxOpenConns(4)
	return l, nil
}

func dsn(path string, q url.Values) string {
	q.Set("_busy_timeout", "5000")
	q.Set("_stmt_cache_size", "64")
	q.Set("_mutex", "no") // database/sql gives a connection to one goroutine at a time
	u := url.URL{Scheme: "file", OmitHost: true, Path: path, RawQuery: q.Encode()}
	return u.String()
}

// migrate verifies the SQLite settings that the ledger depends on, and brings the schema up to date.
func (l *Ledger) migrate(ctx context.Context) error {
	var sync, app, have int
	for name, to := range map[string]*int{"synchronous": &sync, "application_id": &app, "user_version": &have} {
		if err := l.w.QueryRowContext(ctx, "PRAGMA "+name).Scan(to); err != nil {
			return err
		}
	}
	switch {
	case sync != 2:
		return fmt.Errorf("synchronous is %d and not FULL", sync)
	case app != 0 && app != applicationID:
		return entropy.Errorf(entropy.CodeInvalid, "the file is not a ledger").WithHint("move it aside; a new ledger will be created")
	case have > len(migrations):
		return entropy.Errorf(entropy.CodeInvalid, "it has format %d, but this release supports up to %d", have, len(migrations)).WithHint("use the newer release")
	case have == len(migrations):
		return nil
	}
	err := l.convert(ctx, have)
	if have == 0 {
		return err
	}
	_, emptying := l.w.ExecContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)") // the WAL may be as large as the file, even after a failure
	if err = cmp.Or(err, emptying); entropy.ErrorCode(l.classify(err)) == entropy.CodeDiskFull {
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space to convert it to format %d; nothing is lost", len(migrations)).
			WithHint("free four times the size of that file, keep its -wal file, and restart")
	}
	return err
}

// convert migrates the file from the given format to the current one, in one transaction.
func (l *Ledger) convert(ctx context.Context, have int) error {
	tx, err := l.w.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // after a commit it does nothing
	for _, m := range migrations[have:] {
		if err := m(ctx, tx); err != nil {
			return err
		}
	}
	for _, stmt := range []string{fmt.Sprintf("PRAGMA application_id=%d", applicationID), fmt.Sprintf("PRAGMA user_version=%d", len(migrations))} {
		if _, err := tx.ExecContext(ctx, stmt); err != nil {
			return err
		}
	}
	return tx.Commit()
}

// Close releases the file. It is idempotent.
func (l *Ledger) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	var errs []error
	for _, db := range []*sql.DB{l.r, l.w} {
		if db != nil {
			errs = append(errs, db.Close())
		}
	}
	return errors.Join(errs...)
}

// BadMark is the suffix of the marker file that is created next to a damaged ledger.
const BadMark = "-bad"

// maxCheckedBytes is the size limit, in bytes, up to which Open verifies the whole file.
const maxCheckedBytes = 32 << 20

// check returns an error if the file is damaged. It scans a small file; for a large one it relies on [BadMark].
func (l *Ledger) check(ctx context.Context) error {
	if _, err := os.Stat(l.path + BadMark); err == nil {
		return l.damaged(errors.New("damage was detected when it was last used"))
	}
	if info, err := os.Stat(l.path); err != nil || info.Size() > maxCheckedBytes {
		return err
	}
	var found string
	err := l.w.QueryRowContext(ctx, "PRAGMA quick_check(1)").Scan(&found)
	if err == nil && found == "ok" {
		err = eachPack(ctx, l.w, "SELECT heads, bodies FROM pack", nil, func(pack []stored) bool {
			if slices.ContainsFunc(pack, func(s stored) bool { return !skim.Valid(s.body) }) {
				found = "an event is not JSON"
			}
			return found == "ok"
		})
	}
	if err == nil && found != "ok" {
		err = l.damaged(errors.New(found))
	}
	return err
}

func (l *Ledger) damaged(why error) error {
	return entropy.Errorf(entropy.CodeConflict, "the ledger %s is damaged: %v", l.path, why).
		WithHint("restart the control plane: it moves the file aside and rebuilds the ledger from the journal")
}

// classify assigns codes to storage errors. On corruption it also leaves a marker for the next start.
func (l *Ledger) classify(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*entropy.Error](err); ok {
		return err
	}
	switch e, _ := errors.AsType[sqlite3.Error](err); {
	case e.Code == sqlite3.ErrFull:
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space for the ledger").WithHint("free space on its disk; the ledger resumes automatically")
	case e.Code == sqlite3.ErrNotADB, e.Code == sqlite3.ErrCorrupt:
		return l.markDamaged(e)
	case errors.Is(err, errBlob):
		return l.markDamaged(errBlob)
	}
	return err
}

func (l *Ledger) markDamaged(why error) error {
	_ = os.WriteFile(l.path+BadMark, nil, 0o600) // on failure, the damage is reported again when it is next read
	return l.damaged(why)
}
