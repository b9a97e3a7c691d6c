package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// defaultList is the default page size.
const defaultList = 100

// pageColumns is like jobColumns, but leaves an array member's spec in its stored form, a delta against the array's
// spec. Most rows do not need the full text.
const pageColumns = "j.ordinal, j.id, j.version, s.spec, r.version, r.record"

// Jobs returns a page of jobs, most recently submitted first, each summarized to one representative attempt. The
// cursor is the previous page's Next; an invalid one gives CodeInvalid. Filters on label, name, state and
// non-default queue use an index; the others are checked row by row.
func (r *Reader) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	limit := min(cmp.Or(f.Limit, defaultList), entropy.MaxBatch)
	before, err := parseCursor(f.Cursor)
	if err != nil || limit < 0 {
		return entropy.JobPage{}, entropy.Errorf(entropy.CodeInvalid, "invalid cursor or limit").
			WithHint("use the previous page's next value as the cursor, and a limit of 1 to %d", entropy.MaxBatch)
	}
	if searched(&f) {
		return r.search(ctx, f, before, limit)
	}
	columns := pageColumns + ", NULL"
	if f.Fold {
		columns = pageColumns + ", " + foldKey
	}
	var page entropy.JobPage
	err = r.snapshot(ctx, func(c *conn) error {
		var rows []stored
		for _, q := range listQueries(&f, before) {
			if err := c.each(ctx, q.page(columns), append(q.args, int64(limit+1)), func(row []driver.Value) error {
				s := scanJob(row)
				s.foldKey = str(row[6])
				rows = append(rows, s)
				return nil
			}); err != nil {
				return err
			}
		}
		slices.SortFunc(rows, func(a, b stored) int { return cmp.Compare(b.ordinal, a.ordinal) })
		if len(rows) > limit {
			rows = rows[:limit]
			page.Next = strconv.FormatInt(rows[limit-1].ordinal, 36)
		}
		if f.Fold {
			rows, page.Folded = fold(rows)
		}
		page.Jobs, err = loadPage(ctx, c, &f, rows)
		return err
	})
	return page, err
}

func loadPage(ctx context.Context, c *conn, f *entropy.JobFilter, rows []stored) ([]*entropy.Job, error) {
	jobs := make([]*entropy.Job, len(rows))
	for i := range rows {
		j, err := rows[i].listed(ctx, c, f)
		if err != nil {
			return nil, err
		}
		jobs[i] = j.Summary()
	}
	return jobs, nil
}

// parseCursor decodes a page cursor into an exclusive upper bound on the page's ordinals.
func parseCursor(s string) (int64, error) {
	if s == "" {
		return 1<<63 - 1, nil
	}
	return strconv.ParseInt(s, 36, 64)
}

// CountJobs returns the number of jobs that match the filter, ignoring its Limit and Cursor.
func (r *Reader) CountJobs(ctx context.Context, f entropy.JobFilter) (n int64, err error) {
	if searched(&f) {
		return r.countFound(ctx, f)
	}
	err = r.snapshot(ctx, func(c *conn) error {
		for _, q := range listQueries(&f, 1<<63-1) {
			some, err := c.number(ctx, "SELECT count(*) FROM "+q.from+" WHERE "+q.where, q.args...)
			if err != nil {
				return err
			}
			n += some
		}
		return nil
	})
	return n, err
}

// query holds the FROM and WHERE clauses of a job query and their arguments. The job table has the alias j.
type query struct {
	from, where string
	args        []driver.Value
}

// page returns the SQL for one page, newest first. Its last parameter is the page size.
func (q *query) page(columns string) string {
	order := "j.ordinal"
	if strings.HasPrefix(q.from, "job_link a ") { // otherwise SQLite sorts all members for each page
		order = "a.ordinal"
	}
	return "SELECT " + columns + " FROM " + q.from + " " + jobJoins + " WHERE " + q.where + " ORDER BY " + order + " DESC LIMIT ?"
}

// listQueries returns the queries whose merged results contain the page. Each scans one index from its newest end.
// Each state needs its own query, because the index is ordered by age only within a state. A unary "+" stops SQLite
// from choosing another index.
func listQueries(f *entropy.JobFilter, before int64) []query {
	var q query
	from := "job j"
	where := []string{"j.ordinal < ?"}
	q.args = append(q.args, before)
	and := func(cond string, args ...driver.Value) {
		where = append(where, cond)
		q.args = append(q.args, args...)
	}
	indexed := listLabels(f, &from, and)
	if f.Array != "" {
		if !indexed {
			from = "job_link a JOIN job j ON j.ordinal = a.ordinal"
			and("a.kind = 'array' AND a.target = ?", string(f.Array))
		} else {
			and("EXISTS (SELECT 1 FROM job_link a WHERE a.kind = 'array' AND a.target = ? AND a.ordinal = j.ordinal)", string(f.Array))
		}
		indexed = true
	}
	indexed = listTree(f, indexed, &from, and)
	if f.Number != 0 {
		and("j.ordinal = (SELECT entity FROM job_number WHERE number = ?)", int64(f.Number))
		indexed = true
	}
	if !f.Since.IsZero() {
		and("j.created_ms >= ?", f.Since.Add(time.Millisecond-1).UnixMilli())
	}
	if !f.Until.IsZero() {
		and("j.created_ms < ?", f.Until.Add(time.Millisecond-1).UnixMilli())
	}
	if !f.ActiveSince.IsZero() {
		and("(+j.finished_ms IS NULL OR +j.finished_ms >= ?)", f.ActiveSince.Add(time.Millisecond-1).UnixMilli())
	}
	if f.Held {
		and("+j.held = 1 AND +j.finished_ms IS NULL")
	}
	if f.Tenant != "" {
		and("+j.tenant = ?", f.Tenant)
	}
	if f.Name != "" {
		and(plus(indexed)+"j.name = ? AND j.name <> ''", f.Name)
		indexed = true
	}
	if q := f.Queue; q == entropy.DefaultQueue {
		and("+j.queue = ?", q)
	} else if q != "" {
		and(plus(indexed)+"j.queue = ? AND j.queue <> 'default'", q)
		indexed = true
	}
	finish := func(where []string, args []driver.Value) query {
		return query{from, strings.Join(where, " AND "), args}
	}
	if indexed && len(f.States) > 0 {
		and("+j.state IN (?"+strings.Repeat(",?", len(f.States)-1)+")", stateArgs(f.States)...)
	}
	if indexed || len(f.States) == 0 {
		return []query{finish(where, q.args)}
	}
	var out []query
	for _, s := range uniqueStates(f.States) {
		cond := "j.state = ? AND j.state NOT IN ('assigned', 'running')"
		if s == entropy.Assigned || s == entropy.Running { // these jobs are few, and are found through the lease table
			cond = "+j.state = ? AND j.ordinal IN (SELECT ordinal FROM lease)"
		}
		out = append(out, finish(append(slices.Clone(where), cond), append(slices.Clone(q.args), string(s))))
	}
	return out
}

// listLabels adds the label conditions. The query scans the index for the alphabetically first label and looks up
// the others. It reports whether the filter has any labels.
func listLabels(f *entropy.JobFilter, from *string, and func(string, ...driver.Value)) bool {
	for i, k := range slices.Sorted(maps.Keys(f.Labels)) {
		if i == 0 {
			*from = "job_label l JOIN job j ON j.ordinal = l.ordinal"
			and("l.key = ? AND l.value = ?", k, f.Labels[k])
			continue
		}
		and("EXISTS (SELECT 1 FROM job_label m WHERE m.key = ? AND m.value = ? AND m.ordinal = j.ordinal)", k, f.Labels[k])
	}
	return len(f.Labels) > 0
}

func plus(indexed bool) string {
	if indexed {
		return "+"
	}
	return ""
}

func uniqueStates(states []entropy.State) []entropy.State {
	return slices.Compact(slices.Sorted(slices.Values(states)))
}

func stateArgs(states []entropy.State) []driver.Value {
	args := make([]driver.Value, len(states))
	for i, s := range states {
		args[i] = string(s)
	}
	return args
}
