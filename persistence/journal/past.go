package journal

import (
	"context"
	"database/sql/driver"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
)

// lately is how far back EachPast looks by the index of when jobs ended.
const lately = 60 * 24 * time.Hour

// EachPast calls f for every job that ended at a time or later, and for those that have
// begun and not ended; with gpus, for those that ask for GPUs. As EachQueued, it reads in
// pieces.
func (r *Reader) EachPast(ctx context.Context, since time.Time, gpus bool, f func(*entropy.Job) error) error {
	which := fmt.Sprintf("(j.finished_ms >= %d OR j.finished_ms IS NULL AND j.version > 1)", since.UnixMilli())
	if time.Since(since) < lately { // few of many: there is an index for each kind
		which = fmt.Sprintf(`j.ordinal IN (SELECT ordinal FROM job WHERE finished_ms >= %d UNION ALL SELECT ordinal FROM lease
			UNION ALL SELECT ordinal FROM job WHERE version > 1 AND finished_ms IS NULL AND state <> 'assigned' AND state <> 'running')`, since.UnixMilli())
	}
	if gpus {
		which += " AND j.demand LIKE '%\"gpu%'"
	}
	return r.eachJob(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+" WHERE "+which+" AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?", f)
}

// Ended returns the newest jobs, by when they were accepted, that ended at a time or
// later, at most limit.
func (r *Reader) Ended(ctx context.Context, since time.Time, limit int) (jobs []*entropy.Job, err error) {
	const sql = "SELECT " + jobColumns + " FROM job j " + jobJoins + " WHERE j.finished_ms >= ? ORDER BY j.ordinal DESC LIMIT ?"
	err = r.with(ctx, func(c *conn) error {
		var rows []stored
		if err := c.each(ctx, sql, []driver.Value{since.UnixMilli(), int64(limit)}, func(row []driver.Value) error {
			rows = append(rows, scanJob(row))
			return nil
		}); err != nil {
			return err
		}
		for i := range rows {
			j, err := rows[i].load(ctx, c)
			if err != nil {
				return err
			}
			jobs = append(jobs, j)
		}
		return nil
	})
	return jobs, err
}
