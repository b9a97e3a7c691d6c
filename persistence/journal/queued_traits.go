package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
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
	sql := `SELECT j.id, json_extract(` + fullSpec + `, '$.name', '$.array.of', '$.retry', '$.here', '$.batch', '$.cwd', '$.checkpoint', '$.actor')
		FROM job j CROSS JOIN job_spec s ON s.ordinal = j.ordinal
		WHERE state='pending' AND state NOT IN ('assigned', 'running') ORDER BY j.ordinal LIMIT ` + strconv.Itoa(maxExamined)
	all := make(map[entropy.JobID]QueuedTraits)
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			var s entropy.JobSpec
			var array entropy.JobID
			err := json.Unmarshal([]byte(str(row[1])), &[]any{&s.Name, &array, &s.Retry, &s.Here, &s.Batch, &s.Cwd, &s.Checkpoint, &s.Actor})
			all[entropy.JobID(str(row[0]))] = QueuedTraits{s.Name, array, s.AllowsRetry()}
			return err
		})
	})
	return all, err
}
