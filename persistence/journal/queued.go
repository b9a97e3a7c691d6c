package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
)

// QueuedJob is what the scheduler's index holds of a pending job.
type QueuedJob struct {
	ID            entropy.JobID
	EligibleAt    time.Time       // UTC, to the millisecond
	Priority      int             // as it is now
	Demand        *entropy.Demand // shared between like jobs: do not change it; without the handler
	Handler       string
	Queue         string
	Tenant        string
	Held          bool
	HasExclusions bool // some worker may not run it: Job says which
}

// scanRows is how many rows one read transaction of a long scan covers: a long
// reader keeps the write-ahead log from being emptied.
const scanRows = 20_000

// queueRows is the same for the queue, where the jobs of a short piece are more often alike.
const queueRows = 1_000

// EachQueued calls f for every pending job, in order of acceptance, until f
// returns an error, which it returns. It does not see one moment: it reads in
// pieces. It is made for the start, before anything changes.
func (r *Reader) EachQueued(ctx context.Context, f func(QueuedJob) error) error {
	// The driver makes a value of every column, which takes most of the time. So the columns in
	// which jobs seldom differ come as one, and not at all for a job that is like the first of its piece.
	const (
		piece = ` FROM job WHERE state='pending' AND state NOT IN ('assigned', 'running') AND ordinal > ?1 ORDER BY ordinal LIMIT `
		kind  = `priority, held, excluded, queue, tenant, demand, handler`
		sql   = `SELECT ordinal, id, eligible_ms, iif(ordinal > (SELECT ordinal` + piece + `1) AND (` + kind + `) = (SELECT ` + kind + piece + `1),
			NULL, concat_ws(char(10), priority, held, excluded, queue, tenant, demand || ' ', handler || ' '))` + piece + `?2`
	)
	kinds, rows := make(map[string]QueuedJob), 0
	return scan(ctx, r, sql, queueRows, f, func(row []driver.Value) (q QueuedJob, err error) {
		q, known := kinds[str(row[3])]
		if !known {
			if q, err = decodeQueued(str(row[3])); err != nil {
				return q, fmt.Errorf("job %s: %w", str(row[1]), err)
			}
			kinds[str(row[3])] = q
		}
		if rows++; rows%queueRows == 1 {
			kinds[""] = q
		}
		q.ID, q.EligibleAt = entropy.JobID(str(row[1])), time.UnixMilli(num(row[2])).UTC()
		return q, nil
	})
}

// decodeQueued reads the joined columns of EachQueued. Those that may be empty end in a
// space, because some versions of SQLite leave empty ones out.
func decodeQueued(joined string) (q QueuedJob, err error) {
	f := strings.SplitN(joined, "\n", 7)
	if len(f) < 7 {
		return q, fmt.Errorf("its row is damaged: %.200q", joined)
	}
	q = QueuedJob{Held: f[1] != "0", HasExclusions: f[2] != "0", Queue: f[3], Tenant: f[4], Demand: new(entropy.Demand), Handler: strings.TrimSuffix(f[6], " ")}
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

// Waiting returns how many jobs have not ended and are at no worker, by tenant.
func (r *Reader) Waiting(ctx context.Context) (map[string]int, error) {
	// Both queries read indexes alone. The default tenant has what the others leave.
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
			n[entropy.DefaultTenant] = int(left)
		}
		return err
	})
	return n, err
}

// EachLeased calls f for every job that has a live lease: those assigned and
// running. As EachQueued, it reads in pieces.
func (r *Reader) EachLeased(ctx context.Context, f func(*entropy.Job) error) error {
	return r.eachJob(ctx, "SELECT "+jobColumns+" FROM lease l CROSS JOIN job j ON j.ordinal = l.ordinal "+jobJoins+" WHERE l.ordinal > ? ORDER BY l.ordinal LIMIT ?", f)
}

// eachJob calls f with the whole jobs of a query as scan takes it.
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

// EachWake calls f for every job whose WakeAt is set, with that time in UTC. As
// EachQueued, it reads in pieces.
func (r *Reader) EachWake(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error {
	const sql = `SELECT ordinal, id, wake_ms FROM job WHERE ordinal IN (SELECT ordinal FROM job WHERE wake_ms IS NOT NULL) AND ordinal > ? ORDER BY ordinal LIMIT ?`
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
		return c.each(ctx, "SELECT j.id, l.assignment_id FROM lease l JOIN job j USING(ordinal) WHERE l.worker_id=? ORDER BY l.ordinal", []driver.Value{string(worker)},
			func(row []driver.Value) error {
				held = append(held, entropy.Held{JobID: entropy.JobID(str(row[0])), AssignmentID: entropy.AssignmentID(str(row[1]))})
				return nil
			})
	})
	return held, err
}

// scan runs a query piece by piece and calls f with what decode makes of each row.
// F runs without a connection, so that it may read the journal itself. The query's
// first column is the ordinal, its arguments are the ordinal to start after and the
// size of a piece.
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
	var reading sync.WaitGroup // the next piece, while f gets this one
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
