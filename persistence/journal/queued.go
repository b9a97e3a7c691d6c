package journal

import (
	"context"
	"database/sql/driver"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// QueuedJob holds the fields of a pending job that the scheduler's index needs.
type QueuedJob struct {
	ID            entropy.JobID
	EligibleAt    time.Time    // UTC, to the millisecond
	Priority      int          // the current priority
	Demand        *jobs.Demand // excludes the handler; shared between similar jobs, so do not modify it
	Handler       string
	Queue         string
	Tenant        string
	Held          bool
	HasExclusions bool // some workers may not run it; the full Job lists them
	Retried       bool // an attempt failed or was lost; the full Job has the details
}

// scanRows is the number of rows per read transaction in a long scan. A long transaction would prevent WAL resets.
const scanRows = 20_000

// queueRows replaces scanRows in scans of pending jobs. EachQueued is fastest for jobs that resemble the first job of
// their page, which is more likely in a small page.
const queueRows = 1_000

// EachQueued calls f for every pending job in submission order, and stops at f's first error. It reads in several
// transactions, so it does not see a consistent snapshot. It is meant for startup, before anything changes.
func (r *Reader) EachQueued(ctx context.Context, f func(QueuedJob) error) error {
	// Most of the time goes to the driver's conversion of column values. Each page is therefore returned as a single
	// row, with one line per job. The columns that rarely differ are joined into one hex word, which is omitted if it
	// equals that of the page's first job.
	const (
		pending = ` FROM job WHERE state='pending' AND state NOT IN ('assigned', 'running') AND ordinal > ?1 ORDER BY ordinal LIMIT `
		kind    = `priority, held, excluded, retried, queue, tenant, demand, handler`
		word    = `iif(ordinal > (SELECT ordinal` + pending + `1) AND (` + kind + `) = (SELECT ` + kind + pending + `1),
			'', hex(concat_ws(char(10), priority, held, excluded + 2*retried, queue, tenant, demand || ' ', handler || ' ')))`
	)
	sql := `SELECT max(ordinal), group_concat(line, char(10) ORDER BY ordinal) FROM (SELECT ordinal, concat(id, ' ', ifnull(eligible_ms, 0), ' ', ` +
		word + `) AS line` +
		pending + strconv.Itoa(queueRows) + `) HAVING count(*) > 0 LIMIT ?2`
	kinds := make(queuedKinds)
	return scan(ctx, r, sql, 1, func(lines string) error { return kinds.each(lines, f) },
		func(row []driver.Value) (string, error) { return str(row[1]), nil })
}

// queuedKinds caches the decoded fields that similar jobs share, keyed by the hex encoding of those columns. The query
// in EachQueued returns an empty encoding for a job that matches the first job of its page, so the key "" holds that
// first job's fields.
type queuedKinds map[string]QueuedJob

// each calls f for each job in one page.
func (kinds queuedKinds) each(lines string, f func(QueuedJob) error) error {
	delete(kinds, "")
	first := true
	for line := range strings.SplitSeq(lines, "\n") {
		id, rest, _ := strings.Cut(line, " ")
		eligible, word, _ := strings.Cut(rest, " ")
		ms, err := strconv.ParseInt(eligible, 10, 64)
		q, known := kinds[word]
		if err == nil && !known {
			q, err = decodeQueued(word)
			kinds[strings.Clone(word)] = q
		}
		if err != nil {
			return fmt.Errorf("job %s: %w", id, err)
		}
		if first {
			kinds[""], first = q, false
		}
		q.ID, q.EligibleAt = entropy.JobID(strings.Clone(id)), time.UnixMilli(ms).UTC()
		if err := f(q); err != nil {
			return err
		}
	}
	return nil
}

// decodeQueued decodes the hex string into which EachQueued's query joins a job's columns. The query appends a space to
// columns that may be empty, because concat_ws skips empty strings in some versions of SQLite.
func decodeQueued(word string) (q QueuedJob, err error) {
	joined, err := hex.DecodeString(word)
	f := strings.SplitN(string(joined), "\n", 7)
	if err != nil || len(f) < 7 {
		return q, fmt.Errorf("its row is damaged: %.200q", joined)
	}
	q = QueuedJob{Held: f[1] != "0", HasExclusions: f[2] == "1" || f[2] == "3", Retried: f[2] == "2" || f[2] == "3",
		Queue: f[3], Tenant: f[4], Demand: new(jobs.Demand), Handler: strings.TrimSuffix(f[6], " ")}
	if q.Priority, err = strconv.Atoi(f[0]); err == nil && f[5] != " " {
		err = json.Unmarshal([]byte(f[5]), q.Demand)
	}
	return q, err
}

// Retried returns how many jobs take up a retry slot (see Job.Retried), by queue.
func (r *Reader) Retried(ctx context.Context) (map[string]int, error) {
	n := make(map[string]int)
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT queue, count(*) FROM job WHERE retried=1 GROUP BY queue", nil, func(row []driver.Value) error {
			n[str(row[0])] = int(num(row[1]))
			return nil
		})
	})
	return n, err
}

// Waiting returns the number of unfinished jobs that are not assigned to a worker, by tenant.
func (r *Reader) Waiting(ctx context.Context) (map[string]int, error) {
	// Both queries read only indexes. The default tenant's count is the total minus the other tenants' counts.
	const waiting = ` FROM job WHERE state IN ('scheduled', 'pending', 'lost', 'retrying')`
	n := make(map[string]int)
	err := r.snapshot(ctx, func(c *conn) error {
		left, err := c.number(ctx, "SELECT count(*)"+waiting+" AND state NOT IN ('assigned', 'running')")
		if err != nil {
			return err
		}
		err = c.each(ctx, "SELECT tenant, count(*)"+waiting+" AND tenant <> 'default' GROUP BY tenant", nil, func(row []driver.Value) error {
			n[str(row[0])] = int(num(row[1]))
			left -= num(row[1])
			return nil
		})
		if left > 0 {
			n[jobs.DefaultTenant] = int(left)
		}
		return err
	})
	return n, err
}

// EachLeased calls f for every job that has a live lease, that is, every assigned or running job. Like
// [Reader.EachQueued], it reads in several transactions.
func (r *Reader) EachLeased(ctx context.Context, f func(*entropy.Job) error) error {
	return r.eachJob(ctx,
		"SELECT "+jobColumns+" FROM lease l CROSS JOIN job j ON j.ordinal = l.ordinal "+jobJoins+" WHERE l.ordinal > ? ORDER BY l.ordinal LIMIT ?", f)
}

// eachJob loads each job that the query selects and passes it to f. The query must have the form that scan requires.
func (r *Reader) eachJob(ctx context.Context, sql string, f func(*entropy.Job) error) error {
	load := func(row stored) error {
		var j *entropy.Job
		err := r.with(ctx, func(c *conn) (err error) {
			j, err = row.load(ctx, c)
			return err
		})
		if err != nil {
			return err
		}
		return f(j)
	}
	return scan(ctx, r, sql, scanRows, load, func(row []driver.Value) (stored, error) { return scanJob(row), nil })
}

// EachWake calls f for every job whose WakeAt is set, with that time in UTC. Like [Reader.EachQueued], it reads in
// several transactions.
func (r *Reader) EachWake(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error {
	const sql = `SELECT ordinal, id, ` +
		`wake_ms FROM job WHERE ordinal IN (SELECT ordinal FROM job WHERE wake_ms IS NOT NULL) AND ordinal > ? ORDER BY ordinal LIMIT ?`
	type wake struct {
		id entropy.JobID
		at time.Time
	}
	return scan(ctx, r, sql, scanRows, func(w wake) error { return f(w.id, w.at) }, func(row []driver.Value) (wake, error) {
		return wake{entropy.JobID(str(row[1])), time.UnixMilli(num(row[2])).UTC()}, nil
	})
}

// Leases returns the assignments that hold a lease at a worker.
func (r *Reader) Leases(ctx context.Context, worker entropy.WorkerID) (held []entropy.Held, err error) {
	err = r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT j.id, l.assignment_id FROM lease l JOIN job j USING(ordinal) WHERE l.worker_id=? ORDER BY l.ordinal",
			[]driver.Value{string(worker)},
			func(row []driver.Value) error {
				held = append(held, entropy.Held{JobID: entropy.JobID(str(row[0])), AssignmentID: entropy.AssignmentID(str(row[1]))})
				return nil
			})
	})
	return held, err
}

// scan runs a query page by page and calls f with each decoded row. f runs without holding a connection, so it may
// read the journal itself. The query's first column must be the ordinal, and its parameters are the ordinal to
// start after and the page size.
func scan[T any](ctx context.Context, r *Reader, sql string, size int, f func(T) error, decode func(row []driver.Value) (T, error)) error {
	type piece struct {
		items []T
		last  int64 // ordinal
		err   error
	}
	read := func(p *piece, after int64) {
		p.items = p.items[:0]
		p.err = r.with(ctx, func(c *conn) error {
			return c.each(ctx, sql, []driver.Value{after, int64(size)}, func(row []driver.Value) error {
				v, err := decode(row)
				p.items, p.last = append(p.items, v), num(row[0])
				return err
			})
		})
	}
	var reading sync.WaitGroup // prefetches the next page while f handles this one
	defer reading.Wait()
	this, next := new(piece), new(piece)
	for read(this, 0); this.err == nil; this, next = next, this {
		more := len(this.items) == size
		if more {
			reading.Go(func() { read(next, this.last) })
		}
		for _, v := range this.items {
			if err := f(v); err != nil {
				return err
			}
		}
		if !more {
			return nil
		}
		reading.Wait()
	}
	return this.err
}
