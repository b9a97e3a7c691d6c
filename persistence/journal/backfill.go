package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	// rowsFormat is the first format with rows for listings, usage and storage.
	rowsFormat = 12
	// backfillCursor selects the ordinal after which jobs still lack those rows. It selects nothing once all have them.
	backfillCursor = "SELECT CAST(v AS INTEGER) FROM meta WHERE k = 'backfill_after'"
	// backfillJobs is the number of jobs per transaction.
	backfillJobs = 1000
	// backfillJobBytes is the space that the rows of a job with the longest search text take.
	backfillJobBytes = maxSearchText + 512
)

// checkBackfillSpace refuses an upgrade that may not fit on the disk, while the previous release can still open the journal.
func (w *writer) checkBackfillSpace(ctx context.Context, cfg *Config) error {
	format, err := w.number(ctx, "PRAGMA user_version")
	if err != nil || format == 0 || format >= rowsFormat {
		return err
	}
	jobs, err := w.number(ctx, "SELECT count(*) FROM job NOT INDEXED") // this also finds corrupt pages that the backfill could not skip
	if err != nil {
		return err
	}
	const schemaBytes, walBytes = 1 << 20, 128 << 20
	rows := schemaBytes + jobs*backfillJobBytes
	need := rows + min(rows, walBytes)
	if free, err := cfg.freeSpace(filepath.Dir(cfg.Path)); err == nil && free < need {
		return entropy.Errorf(entropy.CodeDiskFull, "upgrading the journal %s needs %s of disk space, but only %s is free; its format is unchanged",
			cfg.Path, human.Size(need), human.Size(free)).WithHint("free space on its file system")
	}
	return nil
}

// backfill writes the rows of the jobs that an earlier format stored. Each transaction also advances the cursor, so
// an interrupted backfill resumes, and counts no usage twice. It skips what it cannot read, because one old job must
// not keep the cluster down.
func (w *writer) backfill(ctx context.Context, path string, log *slog.Logger) error {
	cursor, err := w.one(ctx, backfillCursor)
	if err != nil || cursor == nil {
		return err
	}
	after := num(cursor[0])
	count, err := w.one(ctx, "SELECT count(*), sum(ordinal <= ?) FROM job", after)
	if err != nil {
		return err
	}
	from, err := connect(path, modeRead, "") // SQLite cannot commit a transaction that has read a corrupt page
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // it was only read
	var reported time.Time
	for total, done := num(count[0]), num(count[1]); done < total; done += backfillJobs {
		if time.Since(reported) > 2*time.Second {
			// A warning, because "entropy up" hides lower levels on a terminal.
			log.Warn("upgrading the journal; if interrupted, the upgrade resumes at the next start", "jobs_done", done, "jobs", total)
			reported = time.Now()
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := w.chore(func(w *writer) (err error) {
			after, err = w.backfillAfter(context.WithoutCancel(ctx), from, after, log)
			return err
		}); err != nil {
			return err
		}
	}
	return w.chore(func(w *writer) error {
		if err := w.rebuildArrays(context.WithoutCancel(ctx), from, log); err != nil {
			return err
		}
		return w.run("DELETE FROM meta WHERE k = 'backfill_after'")
	})
}

// backfillAfter writes the rows of the next jobs, and returns the last one's ordinal.
func (w *writer) backfillAfter(ctx context.Context, from *conn, after int64, log *slog.Logger) (last int64, err error) {
	usage, last := hourlyUsage{}, after
	const sql = "SELECT ordinal, id FROM job WHERE ordinal > ? ORDER BY ordinal LIMIT ?"
	err = from.each(ctx, sql, []driver.Value{after, int64(backfillJobs)}, func(row []driver.Value) error {
		last = num(row[0])
		j, err := usage.addJob(ctx, from, last)
		if err != nil {
			log.Error("cannot upgrade a damaged job; check the journal with entropy verify", "job_id", str(row[1]), "error", err)
		}
		if j == nil {
			return w.exec("UPDATE job SET search = '' WHERE ordinal = ?", last) // with NULL, every search would decode it
		}
		return w.storeListing(last, j)
	})
	if err != nil {
		return 0, err
	}
	if err := w.reindex(fmt.Sprintf("j.ordinal > %d AND j.ordinal <= %d", after, last)); err != nil {
		return 0, err
	}
	if err := w.addUsage(usage); err != nil {
		return 0, err
	}
	return last, w.setBackfillCursor(last)
}

func (w *writer) setBackfillCursor(after int64) error {
	return w.exec("INSERT OR REPLACE INTO meta(k, v) VALUES ('backfill_after', ?)", strconv.FormatInt(after, 10))
}

// addJob adds the past usage of a stored job, and returns the job. If only its older events are unreadable, it returns
// both the job and an error.
func (u hourlyUsage) addJob(ctx context.Context, c *conn, no int64) (*entropy.Job, error) {
	s, err := storedJob(ctx, c, no)
	if s == nil {
		return nil, cmp.Or(err, damagedAt(0, "entity %d has no spec", no))
	}
	s.omitEnv = true
	j, err := s.load(ctx, c)
	if err != nil {
		return nil, err
	}
	var history accounting.History
	if accounting.NeedsEvents(j) {
		const sql = "SELECT " + eventColumns + keptTables + "WHERE v.entity = ?1 UNION ALL SELECT " + eventColumns + eventTables + "WHERE v.entity = ?1 ORDER BY 3"
		err = c.each(ctx, sql, []driver.Value{s.ordinal}, func(row []driver.Value) error {
			e, err := decodeRow(row)
			if err != nil {
				return err
			}
			return history.Add(e)
		})
	}
	accounting.Past(j, &history, u.add)
	return j, err
}

// rebuildArrays derives the table array_row from the arrays' records and their members' rows.
func (w *writer) rebuildArrays(ctx context.Context, from *conn, log *slog.Logger) error {
	err := from.each(ctx, "SELECT no, name FROM entity WHERE name GLOB 'array:*'", nil, func(row []driver.Value) error {
		var a jobs.Array
		_, id := entropy.SplitEntity(str(row[1]))
		record, err := from.one(ctx, "SELECT record FROM doc WHERE kind = 'array' AND id = ?", id)
		if record != nil {
			err = json.Unmarshal([]byte(str(record[0])), &a)
		} else if err == nil {
			return nil
		}
		if err != nil {
			log.Error("cannot upgrade a damaged array; check the journal with entropy verify", "job_id", id, "error", err)
			a = jobs.Array{ID: entropy.JobID(id)} // without a row, listings would silently omit its members
		}
		return w.storeArray(num(row[0]), &a)
	})
	if err != nil {
		return err
	}
	return w.run("UPDATE array_row AS y SET finished_ms = " + lastEnd)
}
