package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// defaultList is the default page size.
const defaultList = 100

// Jobs returns a page of jobs, most recently submitted first, each summarized to one representative attempt. The
// cursor is the previous page's Next; an invalid one gives CodeInvalid. Only the last page is shorter than
// the limit, unless the filter folds members.
func (r *Reader) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	limit := min(cmp.Or(f.Limit, defaultList), entropy.MaxBatch)
	before, err := parseCursor(f.Cursor)
	if err != nil || limit < 0 {
		return entropy.JobPage{}, entropy.Errorf(entropy.CodeInvalid, "invalid cursor or limit").
			WithHint("use the previous page's next value as the cursor, and a limit of 1 to %d", entropy.MaxBatch)
	}
	key := "NULL"
	if f.Fold {
		key = foldKey
	}
	var page entropy.JobPage
	f.Limit = limit + 1
	err = r.snapshot(ctx, func(c *conn) error {
		found, err := r.findRows(ctx, c, &RowQuery{Filter: f, After: max(before, 1)})
		if err != nil {
			return err
		}
		if len(found) > limit {
			found = found[:limit]
			page.Next = strconv.FormatInt(found[limit-1].No, 36)
		}
		rows, err := readPage(ctx, c, found, key)
		if err != nil {
			return err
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
	err = r.eachMatch(ctx, &f, "count(*)", func(row []driver.Value) error {
		n += num(row[0])
		return nil
	})
	return n, err
}

// LabelValues returns the values that a label has, each with its number of jobs.
func (r *Reader) LabelValues(ctx context.Context, key string) (map[string]int64, error) {
	counts := make(map[string]int64)
	err := r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT value, count(*) FROM job_label WHERE key = ? GROUP BY value", []driver.Value{key}, func(row []driver.Value) error {
			counts[str(row[0])] = num(row[1])
			return nil
		})
	})
	return counts, err
}

// eachMatch selects columns from the jobs that match a filter. An aggregate may yield several rows.
func (r *Reader) eachMatch(ctx context.Context, f *entropy.JobFilter, columns string, each func([]driver.Value) error) error {
	return r.snapshot(ctx, func(c *conn) error {
		p, err := r.plan(ctx, c, f)
		if err != nil {
			return err
		}
		for _, q := range p.queries(allJobs, false) {
			sql, args := q.sql(columns)
			if err := c.each(ctx, sql, args, each); err != nil {
				return err
			}
		}
		return nil
	})
}

// Runs returns all jobs that match the filter, in no particular order, without replaying them. It sets only the fields
// that summarize retries: ID, State, Held, CreatedAt, FinishedAt, Spec.RetryOf and Spec.Array.
func (j *Journal) Runs(ctx context.Context, f entropy.JobFilter) (runs []*entropy.Job, err error) {
	// One text for all rows avoids several cgo calls for each. IDs contain no white space.
	const columns = "group_concat(concat(j.id, ' ', j.state, ' ', j.created_ms, ' ', j.member, ' ', j.retry_of, " +
		"' ', j.held, ' ', j.finished_ms), char(10))"
	err = j.eachMatch(ctx, &f, columns, func(row []driver.Value) error {
		for line := range strings.Lines(str(row[0])) {
			c := strings.Split(strings.TrimSuffix(line, "\n"), " ")
			if len(c) != 7 {
				return fmt.Errorf("invalid row in the table job: %q", line)
			}
			created, _ := strconv.ParseInt(c[2], 10, 64) // the column is an integer
			run := &entropy.Job{ID: entropy.JobID(c[0]), State: entropy.State(c[1]), CreatedAt: time.UnixMilli(created).UTC()}
			if dot := strings.LastIndexByte(c[0], '.'); c[3] == "1" && dot > 0 {
				index, _ := strconv.Atoi(c[0][dot+1:]) // a member's ID ends in its index
				run.Spec.Array = &entropy.ArrayMember{Of: run.ID[:dot], Index: index}
			}
			if finished, err := strconv.ParseInt(c[6], 10, 64); err == nil {
				run.FinishedAt = new(time.UnixMilli(finished).UTC())
			}
			run.Spec.RetryOf, run.Held, runs = entropy.JobID(c[4]), c[5] == "1", append(runs, run)
		}
		return nil
	})
	return runs, err
}
