package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"

	"github.com/entropy-fabric/entropy"
)

// queuedWithNewFileRules returns the pending jobs whose demand has NewFileRules. The column
// demand lacks that field, because a replay of old events must give the stored text.
func (r *Reader) queuedWithNewFileRules(ctx context.Context) (map[entropy.JobID]bool, error) {
	const sql = `SELECT j.ordinal, j.id, s.spec FROM job j CROSS JOIN job_spec s ON s.ordinal = j.ordinal
		WHERE state='pending' AND state NOT IN ('assigned', 'running') AND j.ordinal > ?
		AND (instr(s.spec, '"inputs":[') OR instr(s.spec, '"artifacts":[')) ORDER BY j.ordinal LIMIT ?`
	type job struct{ id, spec string }
	ids := make(map[entropy.JobID]bool)
	err := scan(ctx, r, sql, queueRows, func(j job) error {
		var spec entropy.JobSpec
		if err := json.Unmarshal([]byte(j.spec), &spec); err != nil {
			return fmt.Errorf("job %s: %w", j.id, err)
		}
		if spec.Demand().NewFileRules {
			ids[entropy.JobID(j.id)] = true
		}
		return nil
	}, func(row []driver.Value) (job, error) { return job{str(row[1]), str(row[2])}, nil })
	return ids, err
}
