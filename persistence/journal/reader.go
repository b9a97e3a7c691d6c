package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// readers is the maximum number of concurrent reads.
const readers = 4

// Reader reads a journal, which this or another process may be writing. Every [Journal] embeds one. Unless noted
// otherwise, each call sees a consistent snapshot of committed data. Its methods are safe for concurrent use, and
// return an [entropy.Error] with CodeUnavailable once it is closed.
type Reader struct {
	path       string
	numberJump uint64
	clusterID  string
	format     int
	backfilled bool // all jobs have the rows of rowsFormat
	epoch      uint64
	starts     []start       // sorted by epoch; the last is the current one
	cut        atomic.Uint64 // the events up to this seq have been removed
	damage     atomic.Pointer[error]
	newest     func() uint64 // returns the latest seq; if nil, it is read from the file
	recent     *recent       // nil unless the Reader belongs to a Journal

	free   chan *conn
	close  sync.Once
	closed chan struct{}
	err    error // the result of Close
}

// OpenReader opens the journal at path without writing to it. The caller closes
// it. It returns an [entropy.Error] as [Open] does, and CodeNotFound when there is
// no file.
func OpenReader(ctx context.Context, path string) (*Reader, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := CheckRestored(abs); err != nil {
		return nil, err
	}
	if err := exists(abs); err != nil {
		return nil, err
	}
	r, err := newReader(ctx, abs)
	if err != nil {
		return nil, openError(abs, err)
	}
	return r, nil
}

func newReader(ctx context.Context, path string) (*Reader, error) {
	r := &Reader{path: path, free: make(chan *conn, readers), closed: make(chan struct{})}
	for range readers {
		c, err := connect(path, modeRead, "")
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		r.free <- c
	}
	err := r.with(ctx, func(c *conn) error {
		format, err := formatOf(ctx, c, path)
		if err != nil {
			return err
		}
		if r.format = format; format == 0 {
			return entropy.Errorf(entropy.CodeInvalid, "%s is not a journal yet", path).WithHint("start a control plane on it first")
		}
		return r.readMeta(ctx, c)
	})
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// ClusterID returns the random ID assigned to the journal when it was created.
func (r *Reader) ClusterID() string { return r.clusterID }

// OlderFormat reports whether the journal has an earlier release's format, which [Open] migrates.
func (r *Reader) OlderFormat() bool { return r.format < len(migrations()) }

// Removed returns the seq of the last event that [Journal.Cut] has removed, or 0 if it has removed none.
func (r *Reader) Removed() uint64 { return r.cut.Load() }

// Epoch returns the epoch of the latest control plane start on this journal. Epochs begin at 1 and increase with
// each start; a restore or promotion jumps far ahead.
func (r *Reader) Epoch() uint64 { return r.epoch }

// RemediesByDefault reports whether remedies, the control plane's corrective actions for problems that it detects, are
// applied automatically by default. That depends on the release that created the journal. In an older journal they are
// only suggested, until the policy says otherwise.
func (r *Reader) RemediesByDefault(ctx context.Context) (on bool, err error) {
	err = r.with(ctx, func(c *conn) error {
		n, err := c.number(ctx, "SELECT count(*) FROM meta WHERE k='remedies' AND v='on'")
		on = n > 0
		return err
	})
	return on, err
}

func (r *Reader) readMeta(ctx context.Context, c *conn) (err error) {
	id, err1 := c.text(ctx, "SELECT v FROM meta WHERE k='cluster_id'")
	jump, err2 := c.number(ctx, "SELECT CAST(v AS INTEGER) FROM meta WHERE k='number_jump'")
	r.numberJump = uint64(jump)
	cursor, err3 := c.one(ctx, backfillCursor)
	r.backfilled = r.format >= rowsFormat && cursor == nil
	if err := errors.Join(err1, err2, err3, r.readStarts(ctx, c)); err != nil {
		return err
	}
	if begin, err := beginning(ctx, c, id); err != nil {
		return err
	} else {
		r.cut.Store(begin.last)
	}
	if r.clusterID = id; id == "" || r.epoch == 0 {
		return damaged(r.path, errors.New("it names no cluster or epoch"))
	}
	return nil
}

// readStarts loads the epoch of each control plane start on this journal.
func (r *Reader) readStarts(ctx context.Context, c *conn) error {
	sql := "SELECT epoch, seq FROM start ORDER BY epoch"
	if has, err := c.hasTable(ctx, "start"); err != nil {
		return err
	} else if !has { // an older format, opened without migrating it
		sql = "SELECT CAST(v AS INTEGER), 0 FROM meta WHERE k = 'epoch'"
	}
	r.starts = nil
	err := c.each(ctx, sql, nil, func(row []driver.Value) error {
		r.starts = append(r.starts, start{uint64(num(row[0])), uint64(num(row[1]))})
		r.epoch = r.starts[len(r.starts)-1].epoch
		return nil
	})
	return err
}

// Close closes the reader. It waits for reads under way, and is idempotent.
func (r *Reader) Close() error {
	r.close.Do(func() {
		close(r.closed)
		var errs []error
		for range cap(r.free) {
			select {
			case c := <-r.free:
				errs = append(errs, c.Close())
			default: // the connection is in use, or newReader never opened it
				if r.clusterID == "" {
					continue
				}
				c := <-r.free
				errs = append(errs, c.Close())
			}
		}
		r.err = errors.Join(errs...)
	})
	return r.err
}

// with runs f with exclusive use of a pooled connection.
func (r *Reader) with(ctx context.Context, f func(*conn) error) error {
	var c *conn
	select {
	case <-r.closed:
		return entropy.Errorf(entropy.CodeUnavailable, "the journal is closed")
	case <-ctx.Done():
		return ctx.Err()
	case c = <-r.free:
	}
	defer func() { r.free <- c }()
	err := f(c)
	c.lastShared = nil // drop the cache, so that a later verification reads the file
	e, ok := errors.AsType[sqlite3.Error](err)
	_, rows := errors.AsType[*damageError](err)
	switch {
	case rows, ok && (e.Code == sqlite3.ErrCorrupt || e.Code == sqlite3.ErrIoErr):
		return r.recordDamage(err)
	case ok:
		return fmt.Errorf("read journal: %w", err)
	}
	return err
}

// snapshot runs f in one read transaction, so that all its reads are consistent.
func (r *Reader) snapshot(ctx context.Context, f func(*conn) error) error {
	return r.with(ctx, func(c *conn) error {
		if err := c.run("BEGIN"); err != nil {
			return err
		}
		err := f(c)
		_ = c.run("ROLLBACK") // this only ends a read, and fails if the file is damaged
		return err
	})
}

// Worker returns a worker, or CodeNotFound.
func (r *Reader) Worker(ctx context.Context, id entropy.WorkerID) (w *jobs.Worker, err error) {
	err = r.with(ctx, func(c *conn) error {
		record, err := c.text(ctx, "SELECT record FROM doc WHERE kind=? AND id=?", core.KindWorker, string(id))
		if err != nil {
			return err
		}
		if record == "" {
			return entropy.Errorf(entropy.CodeNotFound, "worker %s not found", id).WithHint("list the workers with: entropy workers")
		}
		w, err = jobs.DecodeWorker([]byte(record))
		return err
	})
	return w, err
}

// Workers returns every worker, ordered by name.
func (r *Reader) Workers(ctx context.Context) ([]*jobs.Worker, error) {
	return docs[jobs.Worker](ctx, r, core.KindWorker)
}

// Tokens returns every token, including revoked ones, ordered by ID.
func (r *Reader) Tokens(ctx context.Context) ([]*auth.Token, error) {
	return docs[auth.Token](ctx, r, core.KindToken)
}

// Documents calls f for every document of a kind, in ID order. It stops at f's first error and returns it.
func (r *Reader) Documents(ctx context.Context, kind string, f func(core.Document) error) error {
	return r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT id, record FROM doc WHERE kind=? ORDER BY id", []driver.Value{kind}, func(row []driver.Value) error {
			d := service.NewDocument(core.Entity(kind, str(row[0])))
			if d == nil {
				return fmt.Errorf("unknown document kind %s", kind)
			}
			if err := json.Unmarshal([]byte(str(row[1])), d); err != nil {
				return fmt.Errorf("%s %s: %w", kind, str(row[0]), err)
			}
			return f(d)
		})
	})
}

// Document returns one document, or CodeNotFound.
func (r *Reader) Document(ctx context.Context, entity string) (d core.Document, err error) {
	kind, id := entropy.SplitEntity(entity)
	err = r.with(ctx, func(c *conn) error {
		record, err := c.text(ctx, "SELECT record FROM doc WHERE kind=? AND id=?", kind, id)
		if err != nil {
			return err
		}
		if record == "" {
			return entropy.Errorf(entropy.CodeNotFound, "%s %s not found", kind, id)
		}
		if d = service.NewDocument(entity); d == nil {
			return fmt.Errorf("unknown document kind %s", kind)
		}
		return json.Unmarshal([]byte(record), d)
	})
	return d, err
}

func docs[T any](ctx context.Context, r *Reader, kind string) (all []*T, err error) {
	err = r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT id, record FROM doc WHERE kind=? ORDER BY id", []driver.Value{kind}, func(row []driver.Value) error {
			v := new(T)
			if err := json.Unmarshal([]byte(str(row[1])), v); err != nil {
				return fmt.Errorf("%s %s: %w", kind, str(row[0]), err)
			}
			all = append(all, v)
			return nil
		})
	})
	return all, err
}

// Counts returns how many jobs are in each state, except unfinished named actors. States without jobs are absent.
func (r *Reader) Counts(ctx context.Context) (map[entropy.State]int64, error) {
	counts := make(map[entropy.State]int64)
	err := r.with(ctx, func(c *conn) error {
		const sql = `SELECT state, count(*) FROM job WHERE state NOT IN ('assigned', 'running') GROUP BY state
			UNION ALL SELECT j.state, count(*) FROM lease l CROSS JOIN job j USING (ordinal) GROUP BY j.state
			UNION ALL SELECT j.state, -count(*) FROM job_label t CROSS JOIN job j USING (ordinal)
				WHERE t.key = '` + jobs.LabelKind + `' AND ` + isLiveActor + ` GROUP BY j.state`
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			state := entropy.State(str(row[0]))
			if counts[state] += num(row[1]); counts[state] == 0 {
				delete(counts, state)
			}
			return nil
		})
	})
	return counts, err
}

// LastClaim returns the worker's latest request for jobs that received an assignment, or the zero Claim.
func (r *Reader) LastClaim(ctx context.Context, worker entropy.WorkerID) (Claim, error) {
	var claim Claim
	err := r.with(ctx, func(c *conn) error {
		got, err := readClaim(ctx, c, "claim", worker)
		if err == nil {
			claim = *got
		}
		return err
	})
	return claim, err
}

// Operation returns the record of an operation that was carried out, or nil.
func (r *Reader) Operation(ctx context.Context, principal, id string) (op *core.OperationRecord, err error) {
	err = r.with(ctx, func(c *conn) error {
		row, err := c.one(ctx, "SELECT digest, entity FROM operation WHERE principal=? AND id=?", principal, id)
		if row != nil {
			op = &core.OperationRecord{Principal: principal, ID: id, Digest: str(row[0]), Entity: str(row[1])}
		}
		return err
	})
	return op, err
}

// exists returns an error unless path is an existing file. SQLite's own error would be less clear.
func exists(path string) error {
	fi, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return entropy.Errorf(entropy.CodeNotFound, "no journal found at %s", path).
			WithHint("the journal is the file journal.db in the control plane's data directory")
	case err == nil && fi.IsDir():
		return entropy.Errorf(entropy.CodeInvalid, "%s is a directory", path).WithHint("specify the file journal.db in that directory")
	}
	return err
}
