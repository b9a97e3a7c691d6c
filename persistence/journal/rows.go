package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// arrayOf is a SQL expression for the ID of the array that the job j would be a member of: its own ID without the index.
const arrayOf = "substr(j.id, 1, length(rtrim(j.id, '0123456789')) - 1)"

// isMember is a SQL condition that is true if the job j belongs to an array that still exists.
const isMember = `(instr(j.id, '.') AND EXISTS (SELECT 1 FROM job_link m JOIN entity e ON e.name = 'array:' || m.target
	WHERE m.kind = 'array' AND m.target = ` + arrayOf + ` AND m.ordinal = j.ordinal AND e.no < j.ordinal))`

// RowQuery selects one page of a job list.
type RowQuery struct {
	Filter    entropy.JobFilter // Cursor is ignored; Limit must be positive
	Collapse  bool              // list each array as one row, which matches if any member does
	Ascending bool              // the oldest first
	After     int64             // the Row.No of the previous page's last row; 0 for the first page
}

// Row is a job or a collapsed array.
type Row struct {
	No    int64         // the entity number, which increases in submission order
	Array entropy.JobID // "" for a job
	Job   *entropy.Job  // for an array, one matching member; nil if the row turned out not to match
}

// Rows returns the next page of candidate rows for a job list. A page with fewer rows than the limit is the last. Rows
// that turn out not to match are included without a job, so that the cost of a call is bounded and the caller can
// continue after them.
func (r *Reader) Rows(ctx context.Context, q RowQuery) (rows []Row, err error) {
	low, high, order := int64(0), cmp.Or(q.After, math.MaxInt64), " DESC"
	if q.Ascending {
		low, high, order = q.After, math.MaxInt64, ""
	}
	f, limit := &q.Filter, q.Filter.Limit
	collapse := q.Collapse && f.Array == ""
	err = r.snapshot(ctx, func(c *conn) error {
		found := map[int64]stored{}
		for _, s := range rowQueries(f, high) {
			if collapse {
				s.where += " AND NOT " + isMember
			}
			sql := "SELECT " + jobColumns + " FROM " + s.from + " " + jobJoins + " WHERE " + s.where + " AND j.ordinal > ? ORDER BY j.ordinal" + order + " LIMIT ?"
			if err := c.each(ctx, sql, append(s.args, low, int64(limit)), func(row []driver.Value) error {
				found[num(row[0])], rows = scanJob(row), append(rows, Row{No: num(row[0])})
				return nil
			}); err != nil {
				return err
			}
		}
		if collapse {
			s := arraysQuery(f)
			sql := "SELECT e.no, d.id FROM " + s.from + " WHERE " + s.where + " AND e.no > ? AND e.no < ? ORDER BY e.no" + order + " LIMIT ?"
			if err := c.each(ctx, sql, append(s.args, low, high, int64(limit)), func(row []driver.Value) error {
				rows = append(rows, Row{No: num(row[0]), Array: entropy.JobID(str(row[1]))})
				return nil
			}); err != nil {
				return err
			}
		}
		slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.No, b.No) })
		if !q.Ascending {
			slices.Reverse(rows)
		}
		rows = rows[:min(len(rows), limit)]
		return loadRows(ctx, c, f, rows, found)
	})
	return rows, err
}

// arraysQuery selects the arrays, with the alias d, that belong to the filter's tenant and have a member in one of
// its states. It uses indexes instead of reading each member.
func arraysQuery(f *entropy.JobFilter) query {
	const (
		members = " FROM job_link l WHERE l.kind = 'array' AND l.target = d.id AND l.ordinal > e.no"
		first   = "(SELECT min(l.ordinal)" + members + ")"
		member  = "x.ordinal BETWEEN " + first + " AND (SELECT max(l.ordinal)" + members + `)
			AND EXISTS (SELECT 1 FROM job_link m WHERE m.kind = 'array' AND m.target = d.id AND m.ordinal = x.ordinal)`
	)
	q := query{from: "doc d JOIN entity e ON e.name = 'array:' || d.id", where: "d.kind = 'array'"}
	if f.Tenant != "" {
		q.where += " AND (SELECT tenant FROM job WHERE ordinal = " + first + ") = ?"
		q.args = append(q.args, f.Tenant)
	}
	var states []string
	for _, s := range uniqueStates(f.States) {
		from := "job x INDEXED BY job_state WHERE x.state = ? AND x.state NOT IN ('assigned', 'running')"
		if s == entropy.Assigned || s == entropy.Running {
			from = "lease x CROSS JOIN job j ON j.ordinal = x.ordinal WHERE j.state = ?"
		}
		states, q.args = append(states, "EXISTS (SELECT 1 FROM "+from+" AND "+member+")"), append(q.args, string(s))
	}
	if len(states) > 0 {
		q.where += " AND (" + strings.Join(states, " OR ") + ")"
	}
	return q
}

// rowQueries is listQueries with the filter's search terms added.
func rowQueries(f *entropy.JobFilter, before int64) []query {
	all := listQueries(f, before)
	for i := range all {
		all[i].addWords(f.Search)
	}
	return all
}

// loadRows sets the job of each row that matches.
func loadRows(ctx context.Context, c *conn, f *entropy.JobFilter, rows []Row, found map[int64]stored) (err error) {
	for i := range rows {
		row := &rows[i]
		if row.Array != "" {
			row.Job, err = matchingMember(ctx, c, *f, row)
		} else {
			row.Job, err = loadMatching(ctx, c, f, found[row.No])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func loadMatching(ctx context.Context, c *conn, f *entropy.JobFilter, s stored) (*entropy.Job, error) {
	j, err := s.listed(ctx, c, f)
	if err != nil {
		return nil, err
	}
	if ok, err := selects(ctx, c, *f, j); !ok {
		return nil, err
	}
	return j.Summary(), nil
}

// selects is JobFilter.Selects, except that a search also finds a member by its array's number.
func selects(ctx context.Context, c *conn, f entropy.JobFilter, j *entropy.Job) (bool, error) {
	if ok := f.Selects(j); ok || j.Spec.Array == nil {
		return ok, nil
	}
	_, err := arrayNumber(ctx, c, j.Spec.Array.Of, &f)
	return err == nil && f.Selects(j), err
}

// memberTries limits how many members of an array are loaded to find one that matches a filter. Members differ only in
// their index or input line, so if this many candidates fail to match, the others are assumed to fail too.
const memberTries = 8

// matchingMember returns a member of the row's array that the filter selects, or nil.
func matchingMember(ctx context.Context, c *conn, f entropy.JobFilter, row *Row) (*entropy.Job, error) {
	number, err := arrayNumber(ctx, c, row.Array, &f)
	if err != nil || f.Number != 0 && f.Number != number {
		return nil, err
	}
	f.Array, f.Number = row.Array, 0
	q := rowQueries(&f, math.MaxInt64)[0] // an array filter yields exactly one query
	var found []stored
	sql := "SELECT " + jobColumns + " FROM " + q.from + " " + jobJoins + " WHERE " + q.where + " AND j.ordinal > ? LIMIT ?"
	if err := c.each(ctx, sql, append(q.args, row.No, int64(memberTries)), func(values []driver.Value) error {
		found = append(found, scanJob(values))
		return nil
	}); err != nil {
		return nil, err
	}
	for _, s := range found {
		if j, err := loadMatching(ctx, c, &f, s); j != nil || err != nil {
			return j, err
		}
	}
	return nil, nil //nolint:nilnil // no member matches
}

// arrayNumber returns an array's job number. It also removes that number from the search terms, because no member
// would match it.
func arrayNumber(ctx context.Context, c *conn, id entropy.JobID, f *entropy.JobFilter) (uint64, error) {
	if f.Number == 0 && !strings.ContainsAny(f.Search, "0123456789") {
		return 0, nil
	}
	record, err := c.text(ctx, "SELECT record FROM doc WHERE kind = 'array' AND id = ?", string(id))
	if err != nil || record == "" { // the array's record may be removed before its members
		return 0, err
	}
	var a struct{ Number json.Number }
	if err := json.Unmarshal([]byte(record), &a); err != nil || a.Number == "" {
		return 0, err
	}
	f.Search = strings.Join(slices.DeleteFunc(strings.Fields(f.Search), func(word string) bool { return word == a.Number.String() }), " ")
	n, err := a.Number.Int64()
	return uint64(n), err
}

// Failures is a group of failed jobs: the members of one array, or a tenant's other jobs that share a name.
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
	const sql = `WITH retry AS MATERIALIZED (SELECT CAST(key AS TEXT) AS old, value AS ms FROM json_each(?3))
		SELECT tenant, name, array, count(*), id, max(finished_ms) FROM (
			SELECT j.tenant, j.name, j.id, j.created_ms, j.finished_ms, CASE WHEN ` + isMember + ` THEN ` + arrayOf + ` ELSE '' END AS array FROM job j INDEXED BY %s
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
		const sql = `SELECT ` + fullSpec + `, j.created_ms FROM job_spec s JOIN job j ON j.ordinal = s.ordinal
			WHERE s.ordinal > ? AND instr(` + fullSpec + `, '"retry_of"')`
		return c.each(ctx, sql, []driver.Value{after}, func(row []driver.Value) error {
			var spec entropy.JobSpec
			err := json.Unmarshal([]byte(str(row[0])), &spec)
			if err == nil && spec.RetryOf != "" {
				f(spec.RetryOf, time.UnixMilli(num(row[1])))
			}
			return err
		})
	})
	return next, err
}

// EachRate calls f with job counts for each interval of the given width in [from, to). It may report an interval
// several times.
func (r *Reader) EachRate(ctx context.Context, from, to time.Time, width time.Duration, f func(at time.Time, n entropy.Rates)) error {
	const counts = `SELECT min(created_ms), count(*), 0, 0 FROM job WHERE ordinal > ` + createdBefore + ` AND created_ms >= ?1 AND created_ms < ?2 GROUP BY created_ms / ?3
		UNION ALL SELECT min(finished_ms), 0, sum(state = 'succeeded'), sum(state = 'failed') FROM job WHERE finished_ms >= ?1 AND finished_ms < ?2 GROUP BY finished_ms / ?3`
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, counts, []driver.Value{from.UnixMilli(), to.UnixMilli(), width.Milliseconds()}, func(row []driver.Value) error {
			f(time.UnixMilli(num(row[0])), entropy.Rates{Submitted: num(row[1]), Succeeded: num(row[2]), Failed: num(row[3])})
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
				f(*a.EndedAt, entropy.Rates{Lost: 1})
			}
		}
		return nil
	})
}
