package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// These SQL fragments describe the members of the array_row y.
const (
	memberLinks = " FROM job_link l WHERE l.kind = 'array' AND l.target = y.id AND l.ordinal > y.ordinal"
	lastMember  = "(SELECT max(l.ordinal)" + memberLinks + ")"
	lastEnd     = "(SELECT ifnull(max(finished_ms), 0) FROM job WHERE ordinal IN (SELECT l.ordinal" + memberLinks + "))"
)

const arrayColumns = "ordinal, id, number, principal, title, rest, created_ms"

// arrayValues returns an array's values for arrayColumns.
func arrayValues(no int64, a *jobs.Array) []driver.Value {
	var rest entropy.State
	if a.Unmade() > 0 {
		rest = entropy.Pending
	} else if a.Rest != nil {
		rest = entropy.Canceled
	}
	return []driver.Value{no, string(a.ID), int64(a.Number), a.Principal, titleOf(&a.Spec), string(rest), a.CreatedAt.UnixMilli()}
}

func (w *writer) storeArray(no int64, a *jobs.Array) error {
	return w.exec("INSERT INTO array_row("+arrayColumns+", finished_ms) VALUES (?,?,?,?,?,?,?,0) "+
		"ON CONFLICT DO UPDATE SET title = excluded.title, rest = excluded.rest", arrayValues(no, a)...)
}

// forgetArray deletes the row of a pruned array. Its remaining members are then listed as single jobs.
func (w *writer) forgetArray(no int64) error {
	if err := w.reindex(fmt.Sprintf(`j.ordinal IN (SELECT l.ordinal FROM array_row y
		JOIN job_link l ON l.kind = 'array' AND l.target = y.id WHERE y.ordinal = %d)`, no)); err != nil {
		return err
	}
	return w.exec("DELETE FROM array_row WHERE ordinal = ?", no)
}

func (v *verifier) compareArray(p *replay, a *jobs.Array) error {
	if !v.backfilled {
		return nil
	}
	row, err := v.c.one(v.ctx, "SELECT "+arrayColumns+", finished_ms >= "+lastEnd+" FROM array_row y WHERE ordinal = ?", p.no)
	if want := append(arrayValues(p.no, a), int64(1)); err == nil && !slices.Equal(row, want) {
		v.problem(p.lastSeq, p.name, "the table array_row has %v, a replay gives %v", row, want)
	}
	return err
}

// inArray is a SQL condition that is true if the job x is a member of the array y.
const inArray = "EXISTS (SELECT 1 FROM job_link m WHERE m.kind = 'array' AND m.target = y.id AND m.ordinal = x.ordinal)"

// hasMember returns a SQL condition that is true if the array or group y has a member in one of the states. belongs is
// true if the job x is a member.
func hasMember(belongs string, states ...entropy.State) string {
	conds := make([]string, len(states))
	for i, s := range states {
		from := "job x INDEXED BY job_state WHERE x.state NOT IN ('assigned', 'running') AND x.state"
		if isLeased(s) {
			from = "lease x CROSS JOIN job j ON j.ordinal = x.ordinal WHERE j.state"
		}
		conds[i] = fmt.Sprintf("EXISTS (SELECT 1 FROM %s = '%s' AND x.ordinal BETWEEN y.ordinal AND y.last AND %s)", from, s, belongs)
	}
	return strings.Join(conds, " OR ")
}

// rowKey returns the SQL for the sort key of the array or group y. The parameter ?1 is the current time.
func rowKey(sort, belongs string) string {
	unfinished := []entropy.State{entropy.Running, entropy.Assigned, entropy.Lost, entropy.Retrying, entropy.Pending, entropy.Scheduled}
	switch sort {
	case "state": // as in jobs.ArrayTally.State
		sql := "CASE"
		when := func(cond string, s entropy.State) { sql += " WHEN " + cond + " THEN '" + stateKey(s) + "'" }
		for _, s := range unfinished {
			when(hasMember(belongs, s), s)
		}
		when("y.rest = 'pending'", entropy.Pending)
		when(hasMember(belongs, entropy.Failed), entropy.Failed)
		when("y.rest = 'canceled' OR "+hasMember(belongs, entropy.Canceled), entropy.Canceled)
		when("true", entropy.Succeeded)
		return sql + " END"
	case "duration": // an array has no start time, so it counts from its submission once a member has run
		return "iif(" + hasMember(belongs, entropy.Succeeded, entropy.Failed, entropy.Running) +
			", max(0, iif(y.rest = 'pending' OR " + hasMember(belongs, unfinished...) + ", ?1, y.finished_ms) - y.created_ms), 0)"
	}
	return strings.ReplaceAll(fieldSQL[sortFields[sort]], "j.", "y.")
}

var errPageDone = errors.New("no further row belongs on the page")

// missesBeforeTrim delays trim, which may read every job that matches, until several arrays have had no matching member.
const missesBeforeTrim = 8

// addArrays merges the arrays that have a matching member into a page of single jobs.
func (q *RowQuery) addArrays(ctx context.Context, c *conn, p plan, found []match) ([]match, error) {
	f := q.Filter
	if f.Number != 0 { // it must be the array's number, not a member's
		f.Number = 0
		p.base = filterQuery(&f)
	}
	mode := ""
	if q.Sort != "" {
		mode = "MATERIALIZED"
	}
	sql := "WITH arrays AS " + mode + " (SELECT *, " + lastMember + " AS last FROM array_row y WHERE ?2 IN (0, number) AND ?3 IN ('', principal, " +
		"substr(principal, instr(principal, ':') + 1))) SELECT y.ordinal, y.id, y.last, " + rowKey(q.Sort, inArray) + " FROM arrays y ORDER BY " + q.rowOrder()
	s := statement{sql, []driver.Value{q.Now.UnixMilli(), int64(q.Filter.Number), f.User}}
	return q.addSets(ctx, c, s, p.queries(onlyMembers, false), found, func(m *match, id string) string {
		m.Array = entropy.JobID(id)
		return arrayOf + " = ?"
	})
}

// rowOrder returns the ORDER BY clause of a statement for addSets.
func (q *RowQuery) rowOrder() string {
	if q.Sort == "" {
		return "y.ordinal" + q.direction()
	}
	return "4" + q.direction() + ", y.ordinal" + q.direction()
}

// addSets merges arrays or groups into a page, if one of the queries selects a member. sets selects the ordinal, ID, last
// member and sort key of each, in order. identify completes its row, and returns the condition for its members, whose
// parameter is the ID.
func (q *RowQuery) addSets(ctx context.Context, c *conn, sets statement, queries []query, found []match,
	identify func(m *match, id string) string) ([]match, error) {
	misses := 0
	err := c.each(ctx, sets.sql, sets.args, func(row []driver.Value) error {
		m := match{No: num(row[0]), Key: keyOf(row[3])}
		belongs := statement{identify(&m, str(row[1])), []driver.Value{str(row[1])}}
		at, _ := slices.BinarySearchFunc(found, m, q.compare)
		switch {
		case q.passed(m):
			return nil
		case at >= q.Filter.Limit || len(queries) == 0:
			return errPageDone
		}
		member, err := matchingMember(ctx, c, queries, belongs, m.No, num(row[2]))
		if member != 0 {
			m.job = cmp.Or(m.job, member)
			found = slices.Insert(found, at, m)
		} else if misses++; err == nil && misses == missesBeforeTrim { // the filter is selective, so avoid a query for every array
			queries, err = trim(ctx, c, queries)
		}
		return err
	})
	if errors.Is(err, errPageDone) {
		err = nil
	}
	return q.firstPage(found), err
}

// trim narrows each query's bounds to its first and last job, and drops the queries that select nothing.
func trim(ctx context.Context, c *conn, queries []query) (kept []query, err error) {
	end := func(q query, oldest bool) (no int64) {
		if s := (&RowQuery{Filter: entropy.JobFilter{Limit: 1}, Ascending: oldest}).byAge(q, ""); err == nil {
			no, err = c.number(ctx, s.sql, s.args...)
		}
		return no
	}
	for _, q := range queries {
		if last := end(q, false); last != 0 {
			q.low, q.high = end(q, true)-1, last+1
			kept = append(kept, q)
		}
	}
	return kept, err
}

// matchingMember returns the ordinal of a job from first to last that meets a condition and that one of the queries
// selects, or 0.
func matchingMember(ctx context.Context, c *conn, queries []query, belongs statement, first, last int64) (int64, error) {
	for _, q := range queries {
		if q.low, q.high = max(q.low, first-1), min(q.high, last+1); q.low >= q.high {
			continue
		}
		q.and(belongs.sql, belongs.args...)
		sql, args := q.sql("j.ordinal")
		if no, err := c.number(ctx, sql+" LIMIT 1", args...); err != nil || no != 0 {
			return no, err
		}
	}
	return 0, nil
}
