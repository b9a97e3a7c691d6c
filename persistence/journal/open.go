package journal

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// applicationID marks a SQLite file as a journal; it is "Entr" in ASCII. The file's user_version is the number of
// the latest migration applied.
const applicationID = 0x456e7472

// minSQLite is the first SQLite version without the WAL-reset bug, which could corrupt a database when a checkpoint
// raced with a write.
const minSQLite = 3_051_003

//go:embed schema/*.sql
var schema embed.FS

// Open opens or creates the journal at cfg.Path, recovers from any crash, and verifies the most recent events. The
// caller must close it. ctx applies only to opening.
//
// It returns an [entropy.Error] with CodeInvalid if the file is not a journal or is from a newer release,
// CodeConflict if it is damaged, or CodeDiskFull if there is not enough space to open or upgrade it.
func Open(ctx context.Context, cfg Config) (_ *Journal, err error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Path, err = filepath.Abs(cfg.Path); err != nil {
		return nil, err
	}
	if err := CheckRestored(cfg.Path); err != nil {
		return nil, err
	}
	start := time.Now()
	w, err := openWriter(ctx, &cfg)
	if err != nil {
		return nil, openError(cfg.Path, err)
	}
	r, k, err := openRest(ctx, w, &cfg)
	if err != nil {
		_ = w.close() // the original error is the one to report
		return nil, openError(cfg.Path, err)
	}
	j := &Journal{Reader: r, cfg: cfg, queue: newQueue(cfg.QueueLimit), w: w, checkpoints: k,
		chores: make(chan *chore, 1), fatal: make(chan struct{}), quit: make(chan struct{}), stopped: make(chan struct{})}
	j.seq.Store(w.seq)
	r.newest, r.recent = j.Seq, new(recent)
	cfg.Logger.Info("journal open", "path", cfg.Path, "cluster_id", r.clusterID, "epoch", r.epoch, "seq", w.seq, "took", time.Since(start))
	go k.run(func(err error) {
		cfg.Logger.Error("checkpoint failed; no data was lost, but check the disk", "path", cfg.Path, "error", err)
	})
	go j.commitLoop()
	return j, nil
}

// openRest completes Open: it opens the reader and the checkpointer, runs recovery, and starts a new epoch.
func openRest(ctx context.Context, w *writer, cfg *Config) (r *Reader, k *checkpointer, err error) {
	if r, err = newReader(ctx, cfg.Path); err != nil {
		return nil, nil, err
	}
	if err = w.recover(ctx, r.clusterID); err == nil {
		err = w.backfill(ctx, cfg.Path, cfg.Logger)
	}
	if err == nil {
		err = w.backfillDirs(ctx, cfg.Path)
	}
	if r.backfilled = true; err == nil {
		w.sealVariables(ctx, r.clusterID, cfg.Seal, cfg.Logger)
		err = w.newEpoch(ctx, w.made)
	}
	if err == nil {
		err = r.with(ctx, func(c *conn) error { return r.readStarts(ctx, c) })
	}
	if err == nil {
		k, err = newCheckpointer(ctx, cfg)
	}
	if err != nil {
		_ = r.Close() // a reader has written nothing
	}
	return r, k, err
}

// openWriter opens the connection that writes and brings the schema up to date.
func openWriter(ctx context.Context, cfg *Config) (_ *writer, err error) {
	if _, v, _ := sqlite3.Version(); v < minSQLite {
		return nil, entropy.Errorf(entropy.CodeInternal, "this build uses SQLite %d, which can corrupt a journal; 3.51.3 or newer is required", v).
			WithHint("build without the tag libsqlite3")
	}
	if err := inspect(ctx, cfg.Path); err != nil {
		return nil, err
	}
	keepPrivate(cfg.Path)
	c, err := connect(cfg.Path, modeCreate, cfg.synchronous())
	if err != nil {
		return nil, err
	}
	w := &writer{conn: c, mark: cfg.CommitMark, now: func() int64 { return cfg.Now().UnixMilli() },
		claims: make(map[entropy.WorkerID]*Claim), numbers: make(map[string]int64),
		knownBlocks: make(map[blockRow]bool), tracked: make(map[string]bool)}
	for _, step := range []func() error{
		func() error { return w.tune(ctx, cfg) },
		func() error { return w.checkBackfillSpace(ctx, cfg) },
		func() error { return w.migrate(ctx, cfg.Now()) },
		func() error { return atomicfile.SyncDir(filepath.Dir(cfg.Path)) },
		w.prepareStatements,
		func() error { return w.readTracked(ctx) },
	} {
		if err := step(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return w, nil
}

// keepPrivate restricts the journal's files to their owner, because they contain jobs' environment variables.
// Earlier releases left them readable by others.
func keepPrivate(path string) {
	if f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600); err == nil {
		_ = f.Close() // nothing was written; SQLite reports any failure to open
	}
	for _, file := range []string{path, path + "-wal", path + "-shm"} {
		if fi, err := os.Stat(file); err == nil && fi.Mode().Perm()&0o077 != 0 {
			_ = os.Chmod(file, 0o600) // best effort: the directory's mode also protects it
		}
	}
}

// inspect checks, without modifying the file, that it is a journal that this release may write.
func inspect(ctx context.Context, path string) error {
	switch fi, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case fi.IsDir():
		return entropy.Errorf(entropy.CodeInvalid, "the journal %s cannot be opened: it is a directory", path).WithHint("specify a file")
	case fi.Size() == 0:
		return nil
	}
	c, err := connect(path, modeRead, "")
	if err != nil {
		return err
	}
	defer c.Close() //nolint:errcheck // it was only read
	_, err = formatOf(ctx, c, path)
	return err
}

// formatOf returns a journal's format version, or 0 if its schema has not been created yet.
func formatOf(ctx context.Context, c *conn, path string) (int, error) {
	app, err1 := c.number(ctx, "PRAGMA application_id")
	version, err2 := c.number(ctx, "PRAGMA user_version")
	tables, err3 := c.number(ctx, "SELECT count(*) FROM sqlite_schema")
	if err := errors.Join(err1, err2, err3); err != nil {
		return 0, err
	}
	switch known := len(migrations()); {
	case app == 0 && tables == 0:
		return 0, nil
	case app != applicationID:
		return 0, entropy.Errorf(entropy.CodeInvalid, "%s is another program's database", path).
			WithHint("move it away, or choose another data directory")
	case version > int64(known):
		return 0, entropy.Errorf(entropy.CodeInvalid, "%s has format %d, but this release supports only up to %d", path, version, known).
			WithHint("use the release that wrote it, or a newer one")
	}
	return int(version), nil
}

// tune sets the pragmas that the driver does not, and verifies the settings that durability depends on.
func (w *writer) tune(ctx context.Context, cfg *Config) error {
	for _, p := range []string{"cache_size=-16384", autocheckpoint(cfg), "journal_size_limit=67108864"} {
		if err := w.run("PRAGMA " + p); err != nil {
			return err
		}
	}
	journal, err1 := w.text(ctx, "PRAGMA journal_mode")
	sync, err2 := w.number(ctx, "PRAGMA synchronous")
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if journal != "wal" || sync != 2 && !cfg.unsafe {
		return entropy.Errorf(entropy.CodeInternal,
			"SQLite did not apply the required settings: journal_mode=%s, synchronous=%d; acknowledged events could be lost", journal, sync).
			WithHint("if the data directory is on a network file system, move it to a local disk")
	}
	return nil
}

// migrations returns the names of the schema migrations, in order. Migration i produces format i+1. A released
// migration never changes.
func migrations() []string {
	names, err := fs.Glob(schema, "schema/*.sql")
	if err != nil {
		panic(err) // the pattern is a constant
	}
	return names
}

// migrate applies the missing migrations. Each runs in one transaction that also updates the format version.
func (w *writer) migrate(ctx context.Context, now time.Time) error {
	have, err := w.number(ctx, "PRAGMA user_version")
	if err != nil {
		return err
	}
	w.made = have == 0
	for i, name := range migrations() {
		if int64(i) < have {
			continue
		}
		step, err := schema.ReadFile(name)
		if err != nil {
			return err
		}
		sql := "BEGIN IMMEDIATE;\n" + string(step) + fmt.Sprintf("\nPRAGMA application_id=%d;\nPRAGMA user_version=%d;\n", applicationID, i+1)
		if i == 0 {
			sql += fmt.Sprintf("INSERT INTO meta(k, v) VALUES ('cluster_id', '%s'), ('epoch', '1'), ('created', '%s'), ('remedies', 'on');\n",
				entropy.NewID(), now.UTC().Format(time.RFC3339Nano))
		}
		if err := w.run(sql + "COMMIT;"); err != nil {
			return fmt.Errorf("migrate to format %d: %w", i+1, err) // closing the connection rolls it back
		}
	}
	return nil
}

// openError converts a failure to open the journal into an error with a cause and a remedy.
func openError(path string, err error) error {
	if _, ok := errors.AsType[*entropy.Error](err); ok {
		return err
	}
	if d, ok := errors.AsType[*damageError](err); ok {
		return damaged(path, d)
	}
	e, ok := errors.AsType[sqlite3.Error](err)
	switch {
	case !ok:
		return fmt.Errorf("open journal %s: %w", path, err)
	case e.Code == sqlite3.ErrNotADB:
		return entropy.Errorf(entropy.CodeInvalid, "%s is not a journal", path).WithHint("move it away, or choose another data directory")
	case isFull(e) || e.SystemErrno == syscall.ENOSPC:
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space to open the journal %s", path).WithHint("free space on its file system")
	case e.Code == sqlite3.ErrCorrupt:
		return damaged(path, err)
	case e.Code == sqlite3.ErrCantOpen, e.Code == sqlite3.ErrReadonly, e.Code == sqlite3.ErrPerm:
		return entropy.Errorf(entropy.CodeInvalid, "the journal %s cannot be opened: %v", path, err).
			WithHint("check that its directory exists and is writable by this user")
	case e.Code == sqlite3.ErrBusy:
		return entropy.Errorf(entropy.CodeConflict, "another program has locked the journal %s", path).WithHint("find it with: fuser %s", path)
	}
	return fmt.Errorf("open journal %s: %w", path, err)
}

func damaged(path string, why error) error {
	return entropy.Errorf(entropy.CodeConflict, "the journal %s is damaged: %v", path, why).
		WithHint("stop the control plane and keep a copy of the file; check the damage with: entropy verify --data %[1]s; "+
			"then restore a backup, or salvage the intact data with: entropy repair --data %[1]s", filepath.Dir(path))
}
