package journal

import (
	"context"
	"database/sql/driver"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
)

// indexedLookback is how far back a query by EachPast may reach and still use the finished_ms index.
const indexedLookback = 60 * 24 * time.Hour

// EachPast calls f for every job that ended at or after since, or has begun and not yet ended. If gpus is true, it
// includes only jobs that request GPUs. Like [Reader.EachQueued], it reads in several transactions.
func (r *Reader) EachPast(ctx context.Context, since time.Time, gpus bool, f func(*entropy.Job) error) error {
	which := fmt.Sprintf("(j.finished_ms >= %d OR j.finished_ms IS NULL AND j.version > 1)", since.UnixMilli())
	if time.Since(since) < indexedLookback { // few rows match, so use an index for each case
		which = fmt.Sprintf(`j.ordinal IN (SELECT ordinal FROM job WHERE finished_ms >= %d UNION ALL SELECT ordinal FROM lease
			UNION ALL SELECT ordinal FROM job WHERE version > 1 AND finished_ms IS NULL AND state <> 'assigned' AND state <> 'running')`, since.UnixMilli())
	}
	if gpus {
		which += " AND j.demand LIKE '%\"gpu%'"
	}
	return r.eachJob(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+" WHERE "+which+" AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?", f)
}

// Ended returns up to limit jobs that ended at or after since, most recently submitted first.
func (r *Reader) Ended(ctx context.Context, since time.Time, limit int) ([]*entropy.Job, error) {
	return r.newestJobs(ctx, fmt.Sprintf("j.finished_ms >= %d", since.UnixMilli()), limit)
}

// Interrupted returns up to limit jobs that wait for a worker and may have had an attempt, most recently submitted first.
func (r *Reader) Interrupted(ctx context.Context, limit int) ([]*entropy.Job, error) {
	return r.newestJobs(ctx, "j.finished_ms IS NULL AND j.state IN ('lost', 'retrying', 'pending') AND j.version > 3", limit)
}

func (r *Reader) newestJobs(ctx context.Context, which string, limit int) (jobs []*entropy.Job, err error) {
	sql := "SELECT " + jobColumns + " FROM job j " + jobJoins + " WHERE " + which + " ORDER BY j.ordinal DESC LIMIT ?"
	err = r.with(ctx, func(c *conn) error {
		var rows []stored
		if err := c.each(ctx, sql, []driver.Value{int64(limit)}, func(row []driver.Value) error {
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
