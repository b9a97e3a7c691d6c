package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

// RowQuery selects one page of a job list.
type RowQuery struct {
	Filter    entropy.JobFilter // Cursor is ignored; Limit must be positive
	Collapse  bool              // list each array as one row, which matches if any member does
	Ascending bool              // the lowest key first, and among equal keys the oldest
	After     int64             // the Row.No of the previous page's last row; 0 for the first page

	Sort     string    // "name", "state", "owner" or "duration"; "" sorts only by age
	AfterKey string    // the Row.Key of the previous page's last row
	Now      time.Time // the end of running jobs' durations; it should be the same for all pages
}

// Row is a job, a collapsed array or a group.
type Row struct {
	No    int64         // the entity number, which increases in submission order
	Array entropy.JobID // "" for a job
	Job   *entropy.Job  // for an array, one matching member; for a group, its oldest job
	Key   string        // the sort key

	Group *service.JobGroup // nil unless the row is a group; see JobFilter.Group
}

// Rows returns the next page of a job list. A page with fewer rows than the limit is the last.
func (r *Reader) Rows(ctx context.Context, q RowQuery) (rows []Row, err error) {
	err = r.snapshot(ctx, func(c *conn) error {
		found, err := r.findRows(ctx, c, &q)
		if err != nil {
			return err
		}
		stored, err := readPage(ctx, c, found, "NULL")
		if err != nil {
			return err
		}
		jobs, err := loadPage(ctx, c, &q.Filter, stored)
		for i, j := range jobs {
			if found[i].Job = j; found[i].group != "" && err == nil {
				found[i].Group, err = tallyGroup(ctx, c, found[i].group)
			}
			rows = append(rows, found[i].Row)
		}
		return err
	})
	return rows, err
}

// match is a row whose job is not loaded yet.
type match struct {
	Row
	job   int64  // the ordinal of that job
	group string // job.grp, if the row is a group
}

// keyOf converts a sort key to text that sorts in the same way. Numbers must not be negative.
func keyOf(v driver.Value) string {
	if n, ok := v.(int64); ok {
		return fmt.Sprintf("%019d", n)
	}
	return str(v)
}

func stateKey(s entropy.State) string { return strconv.Itoa(slices.Index(entropy.States, s)) }

func (q *RowQuery) compare(a, b match) int {
	if !q.Ascending {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.No, b.No))
}

// passed reports whether a row belongs to an earlier page.
func (q *RowQuery) passed(m match) bool {
	return q.After != 0 && q.compare(m, match{No: q.After, Key: q.AfterKey}) <= 0
}

// firstPage sorts rows, and returns those on the requested page.
func (q *RowQuery) firstPage(found []match) []match {
	found = slices.DeleteFunc(found, q.passed)
	slices.SortFunc(found, q.compare)
	return found[:min(len(found), q.Filter.Limit)]
}

// findRows returns the rows of a page, in order.
func (r *Reader) findRows(ctx context.Context, c *conn, q *RowQuery) (found []match, err error) {
	if !r.backfilled && (q.Sort != "" || q.collapses()) || r.format < groupsFormat && q.groups() {
		return nil, errNotBackfilled
	}
	p, err := r.plan(ctx, c, &q.Filter)
	if err == nil && sortFields[q.Sort] != byNothing {
		err = p.weighTenant(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	for _, s := range q.statements(&p) {
		if err := c.each(ctx, s.sql, s.args, func(row []driver.Value) (err error) {
			no, key := num(row[0]), row[1]
			if key == nil {
				key, err = runningFor(ctx, c, no, q.Now)
			}
			found = append(found, match{No: no, Key: keyOf(key), job: no})
			return err
		}); err != nil {
			return nil, err
		}
	}
	if found = q.firstPage(found); q.collapses() {
		found, err = q.addArrays(ctx, c, p, found)
	}
	if err == nil && q.groups() {
		return q.addGroups(ctx, c, p, found)
	}
	return found, err
}

func (q *RowQuery) collapses() bool { return q.Collapse && q.Filter.Array == "" }

// runningFor returns the duration of a job that has a lease, in milliseconds.
func runningFor(ctx context.Context, c *conn, no int64, now time.Time) (int64, error) {
	s, err := storedJob(ctx, c, no)
	if err != nil || s == nil {
		return 0, err
	}
	s.omitEnv = true
	j, err := s.load(ctx, c)
	if err != nil {
		return 0, err
	}
	return j.Elapsed(now).Milliseconds(), nil
}

// statement selects the ordinals and sort keys of some jobs. The key is NULL for a duration that still grows.
type statement struct {
	sql  string
	args []driver.Value
}

var sortFields = map[string]field{"name": byTitle, "owner": byOwner, "duration": byDuration}

// statements returns the statements whose merged results contain the page's jobs. A list of all jobs, or of a large
// tenant, is read in the order of an index. Otherwise SQLite sorts the jobs that match.
func (q *RowQuery) statements(p *plan) (all []statement) {
	members, by := allJobs, sortFields[q.Sort]
	if q.collapses() {
		members = onlySingles
	}
	if q.groups() {
		p = new(*p)
		p.base.ungrouped = true
	}
	ordered := by != byNothing && (len(p.base.args)+len(p.f.States) == 0 || p.largeTenant)
	if ordered {
		for _, s := range p.base.throughBlocks(by, nil, members) {
			if p.largeTenant { // skip the blocks of other tenants; SQLite would join an EXISTS only after reading their jobs
				s.and("(SELECT 1 FROM job_block t WHERE t.field = ? AND t.member = b.member AND t.value = ? AND t.block = b.block)", int64(byTenant), p.f.Tenant)
			}
			all = append(all, q.byKey(s, "b.value"))
		}
	}
	for _, s := range p.queries(members, q.Sort == "state" || by == byDuration) {
		switch {
		case q.Sort == "state":
			all = append(all, q.byAge(s, stateKey(s.state)))
		case by == byNothing:
			all = append(all, q.byAge(s, ""))
		case by == byDuration && isLeased(s.state):
			sql, args := s.sql("j.ordinal, NULL")
			all = append(all, statement{sql, args})
		case by == byDuration && !s.state.Terminal():
			all = append(all, q.byKey(s, "j.duration_ms"))
		case !ordered:
			all = append(all, q.byKey(s, fieldSQL[by]))
		}
	}
	return all
}

// byAge returns the statement for a query whose jobs all have the same key.
func (q *RowQuery) byAge(s query, key string) statement {
	switch {
	case q.After == 0 || key != q.AfterKey:
	case q.Ascending:
		s.low = max(s.low, q.After)
	default:
		s.high = min(s.high, q.After)
	}
	if s.blocks {
		return q.limited(s, "'"+key+"'", "b.block", s.ordinal)
	}
	return q.limited(s, "'"+key+"'", s.ordinal)
}

// byKey returns the statement for a query that is sorted by a SQL expression.
func (q *RowQuery) byKey(s query, key string) statement {
	after, beyond := driver.Value(q.AfterKey), "<"
	if q.Sort == "duration" {
		after, _ = strconv.ParseInt(q.AfterKey, 10, 64) // the first page has no key
	}
	if q.Ascending {
		beyond = ">"
	}
	if q.After != 0 {
		s.and("(+"+key+", +j.ordinal) "+beyond+" (?, ?)", after, q.After)
	}
	if key != "b.value" {
		return q.limited(s, key, key, "j.ordinal")
	}
	if q.After != 0 {
		s.and("(b.value, b.block) "+beyond+"= (?, ?)", after, q.After/blockSize)
	}
	return q.limited(s, key, key, "b.block", "j.ordinal")
}

func (q *RowQuery) direction() string {
	if q.Ascending {
		return " ASC"
	}
	return " DESC"
}

func (q *RowQuery) limited(s query, key string, order ...string) statement {
	sql, args := s.sql("j.ordinal, " + key)
	return statement{sql + " ORDER BY " + strings.Join(order, q.direction()+", ") + q.direction() + " LIMIT +?", append(args, int64(q.Filter.Limit))}
}

// readPage reads the stored form of the rows' jobs, in order. It leaves an array member's spec as a delta, because
// most rows do not need the full text. fold is the SQL for stored.foldKey.
func readPage(ctx context.Context, c *conn, found []match, fold string) (rows []stored, err error) {
	ordinals := make([]int64, len(found))
	for i := range found {
		ordinals[i] = found[i].job
	}
	sql := "SELECT j.ordinal, j.id, j.version, s.spec, r.version, r.record, " + fold +
		" FROM json_each(?) x CROSS JOIN job j ON j.ordinal = x.value CROSS " + jobJoins
	err = c.each(ctx, sql, []driver.Value{asJSON(ordinals)}, func(row []driver.Value) error {
		s := scanJob(row)
		s.foldKey = str(row[6])
		rows = append(rows, s)
		return nil
	})
	if err == nil && len(rows) != len(found) {
		err = damagedAt(0, "%d jobs have no spec", len(found)-len(rows))
	}
	return rows, err
}
