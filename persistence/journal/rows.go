package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// arrayOf is a SQL expression for the ID of the array that the job j would be a member of: its own ID without the index.
const arrayOf = "substr(j.id, 1, length(rtrim(j.id, '0123456789')) - 1)"

// isMember is a SQL condition that is true if the job j belongs to an array that still exists.
const isMember = `(instr(j.id, '.') AND EXISTS (SELECT 1 FROM job_link m JOIN entity e ON e.name = 'array:' || m.target
	WHERE m.kind = 'array' AND m.target = ` + arrayOf + ` AND m.ordinal = j.ordinal AND e.no < j.ordinal))`

// Failures is a group of failed jobs: the members of one array, or a tenant's other jobs that share a name. The
// Name of a schedule's unnamed jobs is "schedule NAME".
type Failures struct {
	Tenant, Name string
	Array        entropy.JobID
	Count        int64
	Newest       entropy.JobID // the one that failed last
	At           time.Time     // when it failed
}

// Failures returns the jobs that failed at or after since, in groups, the newest first. It leaves out the jobs and
// arrays listed in the last argument. An empty tenant means all tenants.
func (r *Reader) Failures(ctx context.Context, tenant string, since time.Time, except []entropy.JobID) (all []Failures, err error) {
	retried := make(map[entropy.JobID]time.Time, len(except))
	for _, id := range except {
		retried[id] = time.UnixMilli(math.MaxInt64)
	}
	return r.UnretriedFailures(ctx, tenant, since, retried)
}

// UnretriedFailures is like [Reader.Failures], but leaves out the jobs and arrays that were resubmitted. The map
// retried gives the time of each resubmission. A job created after that time is still included, because it is a
// different job that reuses the ID of a pruned one.
func (r *Reader) UnretriedFailures(ctx context.Context, tenant string, since time.Time, retried map[entropy.JobID]time.Time) (all []Failures, err error) {
	millis := make(map[entropy.JobID]int64, len(retried))
	for id, at := range retried {
		millis[id] = at.UnixMilli()
	}
	ids, err := json.Marshal(millis)
	if err != nil {
		return nil, err
	}
	const name = `iif(j.name = '' AND NOT j.member AND ifnull(instr(j.search, 'schedule='), 1),
		ifnull((SELECT 'schedule ' || (` + fullSpec + ` ->> '$.labels.schedule') FROM job_spec s WHERE s.ordinal = j.ordinal), ''), j.name)`
	const sql = `WITH retry AS MATERIALIZED (SELECT CAST(key AS TEXT) AS old, value AS ms FROM json_each(?3))
		SELECT tenant, name, array, count(*), id, max(finished_ms) FROM (
			SELECT j.tenant, ` + name + ` AS name, j.id, j.created_ms, j.finished_ms,
				CASE WHEN ` + isMember + ` THEN ` + arrayOf + ` ELSE '' END AS array FROM job j INDEXED BY %s
			WHERE j.state = 'failed' AND j.state NOT IN ('assigned', 'running') AND j.finished_ms >= ?1 AND ?2 IN ('', j.tenant))
		LEFT JOIN retry own ON own.old = id LEFT JOIN retry whole ON whole.old = array
		WHERE ifnull(own.ms < created_ms, 1) AND ifnull(whole.ms < created_ms, 1)
		GROUP BY tenant, array, CASE array WHEN '' THEN name END ORDER BY 6 DESC, id`
	err = r.with(ctx, func(c *conn) error {
		index, err := failureIndex(ctx, c, since)
		if err != nil {
			return err
		}
		return c.each(ctx, fmt.Sprintf(sql, index), []driver.Value{since.UnixMilli(), tenant, string(ids)}, func(row []driver.Value) error {
			all = append(all, Failures{Tenant: str(row[0]), Name: str(row[1]), Array: entropy.JobID(str(row[2])), Count: num(row[3]),
				Newest: entropy.JobID(str(row[4])), At: time.UnixMilli(num(row[5])).UTC()})
			return nil
		})
	})
	return all, err
}

// failureIndex returns the index with fewer rows to read: that of all failed jobs, or that of the jobs that ended at
// or after since. No index has both columns, and either can be huge, so it counts rows only until the smaller index is
// exhausted.
func failureIndex(ctx context.Context, c *conn, since time.Time) (string, error) {
	const sql = `SELECT (SELECT count(*) FROM (SELECT 1 FROM job WHERE state = 'failed' AND state NOT IN ('assigned', 'running') LIMIT ?2)),
		(SELECT count(*) FROM (SELECT 1 FROM job WHERE finished_ms >= ?1 LIMIT ?2))`
	for limit := int64(16); ; limit *= 4 {
		row, err := c.one(ctx, sql, since.UnixMilli(), limit)
		if err != nil {
			return "", err
		}
		switch failed, ended := num(row[0]), num(row[1]); {
		case failed < ended:
			return "job_state", nil
		case ended < limit:
			return "job_finished", nil
		}
	}
}

// LikeJobs is a group of queued jobs that can all run on the same set of workers.
type LikeJobs struct {
	Oldest entropy.JobID
	Count  int64
}

// QueuedAlike groups a tenant's pending jobs by their requirements, skipping held jobs. It returns at most limit
// groups, oldest first. A job that is barred from specific workers forms a group of its own.
func (r *Reader) QueuedAlike(ctx context.Context, tenant string, limit int) (all []LikeJobs, err error) {
	const sql = `SELECT (SELECT id FROM job WHERE ordinal = oldest), n FROM (SELECT min(oldest) AS oldest, sum(n) AS n FROM (
				SELECT min(ordinal) AS oldest, count(*) AS n, queue, handler, demand, excluded * ordinal AS alone FROM job INDEXED BY job_state
				WHERE state = 'pending' AND state NOT IN ('assigned', 'running') AND held = 0 AND tenant = ? GROUP BY queue, handler, demand, alone)
			GROUP BY queue, handler, alone, json_remove(iif(demand = '', '{}', demand), '$.priority', '$.concurrency_key', '$.array'))
		ORDER BY oldest LIMIT ?`
	err = r.with(ctx, func(c *conn) error {
		return c.each(ctx, sql, []driver.Value{tenant, int64(limit)}, func(row []driver.Value) error {
			all = append(all, LikeJobs{Oldest: entropy.JobID(str(row[0])), Count: num(row[1])})
			return nil
		})
	})
	return all, err
}

// createdBefore selects the newest job submitted before ?1. It walks back from the newest job.
const createdBefore = "ifnull((SELECT ordinal FROM job WHERE created_ms < ?1 ORDER BY ordinal DESC LIMIT 1), 0)"

// EachRetried calls f with the ID of each job that was resubmitted as a new job, and the time of that retry. It
// scans the jobs after the given ordinal or, if that is 0, those submitted at or after since. It returns the ordinal
// to continue from.
func (r *Reader) EachRetried(ctx context.Context, since time.Time, after int64, f func(old entropy.JobID, at time.Time)) (next int64, err error) {
	err = r.snapshot(ctx, func(c *conn) error {
		if next, err = c.number(ctx, "SELECT max(ordinal) FROM job"); err != nil {
			return err
		}
		if after == 0 || after > next { // pruning the newest jobs frees their ordinals
			if after, err = c.number(ctx, "SELECT "+createdBefore, since.UnixMilli()); err != nil {
				return err
			}
		}
		const sql = "SELECT retry_of, created_ms FROM job WHERE ordinal > ? AND retry_of <> ''"
		return c.each(ctx, sql, []driver.Value{after}, func(row []driver.Value) error {
			f(entropy.JobID(str(row[0])), time.UnixMilli(num(row[1])))
			return nil
		})
	})
	return next, err
}

// EachRate calls f with job counts for each interval of the given width in [from, to). It may report an interval
// several times.
func (r *Reader) EachRate(ctx context.Context, from, to time.Time, width time.Duration, f func(at time.Time, n jobs.Rates)) error {
	const counts = `SELECT min(created_ms), count(*), 0, 0 FROM job WHERE ordinal > ` + createdBefore + ` AND created_ms >= ?1 AND created_ms < ?2 GROUP BY created_ms / ?3
		UNION ALL SELECT min(finished_ms), 0, sum(state = 'succeeded'), sum(state = 'failed') FROM job WHERE finished_ms >= ?1 AND finished_ms < ?2 GROUP BY finished_ms / ?3`
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, counts, []driver.Value{from.UnixMilli(), to.UnixMilli(), width.Milliseconds()}, func(row []driver.Value) error {
			f(time.UnixMilli(num(row[0])), jobs.Rates{Submitted: num(row[1]), Succeeded: num(row[2]), Failed: num(row[3])})
			return nil
		})
	})
	if err != nil {
		return err
	}
	lost := fmt.Sprintf(`SELECT %s FROM job j %s WHERE j.ordinal IN (SELECT ordinal FROM job WHERE finished_ms >= %d UNION ALL SELECT ordinal FROM lease
			UNION ALL SELECT ordinal FROM job WHERE version > 1 AND finished_ms IS NULL AND state <> 'assigned' AND state <> 'running')
		AND EXISTS (SELECT 1 FROM event v WHERE v.entity = j.ordinal AND v.type = '%s') AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?`, jobColumns, jobJoins, from.UnixMilli(), entropy.JobLost)
	return r.eachJob(ctx, lost, func(j *entropy.Job) error {
		for i := range j.Attempts {
			if a := &j.Attempts[i]; a.End == entropy.EndLost && a.EndedAt != nil && !a.EndedAt.Before(from) && a.EndedAt.Before(to) {
				f(*a.EndedAt, jobs.Rates{Lost: 1})
			}
		}
		return nil
	})
}
