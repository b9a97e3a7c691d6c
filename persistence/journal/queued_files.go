package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// queuedWithNewFileRules returns the pending jobs whose inputs or artifact patterns need features that older workers
// lack; see [jobs.Demand.NewFileRules]. It derives that flag from the specs. The demand column cannot hold it,
// because replaying old events must reproduce the column's existing text.
func (r *Reader) queuedWithNewFileRules(ctx context.Context) (map[entropy.JobID]bool, error) {
	last, err := r.lastExamined(ctx)
	if err != nil {
		return nil, err
	}
	sql := `SELECT j.ordinal, j.id, ` + fullSpec + ` FROM job j CROSS JOIN job_spec s ON s.ordinal = j.ordinal
		WHERE state='pending' AND state NOT IN ('assigned', 'running') AND j.ordinal > ? AND j.ordinal <= ` + strconv.FormatInt(last, 10) + `
		AND (instr(` + fullSpec + `, '"inputs":[') OR instr(` + fullSpec + `, '**')
			OR json_extract(` + fullSpec + `, '$.artifacts') GLOB '*[{!/]*') ORDER BY j.ordinal LIMIT ?`
	type job struct{ id, spec string }
	ids := make(map[entropy.JobID]bool)
	err = scan(ctx, r, sql, queueRows, func(j job) error {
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

// maxExamined limits how many specs of pending jobs are read at startup, because reading a million would take longer
// than the rest of startup. If all known workers support NewFileRules, looking for that flag is only a precaution in
// case an older worker joins later.
const maxExamined = 10_000

// lastExamined returns the ordinal of the last pending job whose spec is read at startup. There is no limit if a known
// worker does not support NewFileRules.
func (r *Reader) lastExamined(ctx context.Context) (last int64, _ error) {
	workers, err := r.Workers(ctx)
	probe := (&jobs.Demand{NewFileRules: true}).Spec()
	if err != nil || slices.ContainsFunc(workers, func(w *jobs.Worker) bool { return !w.Offers(&probe) }) {
		return math.MaxInt64, err
	}
	err = r.with(ctx, func(c *conn) (err error) {
		last, err = c.number(ctx, `SELECT ifnull(max(ordinal), 0) FROM (SELECT ordinal FROM job
			WHERE state='pending' AND state NOT IN ('assigned', 'running') ORDER BY ordinal LIMIT ?)`, int64(maxExamined))
		return err
	})
	return last, err
}
