package journal

import (
	"context"
	"database/sql/driver"
	"strconv"

	"github.com/entropy-fabric/entropy"
)

// QueuedTraits holds the fields that, together with a job's [jobs.Demand], determine whether the job may run on a
// worker that is slow or quarantined as faulty.
type QueuedTraits struct {
	Name        string
	Array       entropy.JobID
	AllowsRetry bool
}

// maxExamined limits how many specs of pending jobs are read at startup, because reading a million would take longer
// than the rest of startup.
const maxExamined = 10_000

// QueuedTraits returns the traits of the oldest pending jobs, at most maxExamined.
func (r *Reader) QueuedTraits(ctx context.Context) (map[entropy.JobID]QueuedTraits, error) {
	sql := `SELECT j.id, ifnull(j.name, ''), ifnull(json_extract(` + fullSpec + `, '$.array.of'), ''),
			json_extract(` + fullSpec + `, '$.retry.no_retry') IS NOT 1 AND json_extract(` + fullSpec + `, '$.retry.max_attempts') IS NOT 1
		FROM job j CROSS JOIN job_spec s ON s.ordinal = j.ordinal
		WHERE state='pending' AND state NOT IN ('assigned', 'running') ORDER BY j.ordinal LIMIT ` + strconv.Itoa(maxExamined)
	all := make(map[entropy.JobID]QueuedTraits)
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			all[entropy.JobID(str(row[0]))] = QueuedTraits{str(row[1]), entropy.JobID(str(row[2])), num(row[3]) == 1}
			return nil
		})
	})
	return all, err
}
