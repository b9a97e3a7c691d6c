package overview

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// Jobs lists jobs sorted by number, name, state, owner or duration. A leading "-" reverses the order, and "" means
// newest first. With collapse, an array is listed as one row if any of its members matches.
func (o *Overview) Jobs(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (page entropy.JobPage, err error) {
	if !collapse || !f.Group || len(f.States) > 0 { // a kind's row leads to its actors, but does not count as waiting
		f = f.Listed()
	}
	list := func(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
		return o.runs(ctx, f, order, collapse)
	}
	if collapse && f.Array == "" || o.conf.Latest == nil {
		page, err = list(ctx, f)
	} else {
		page, err = o.conf.Latest(ctx, f, list)
	}
	for i, j := range page.Jobs {
		if o.conf.Listed != nil && err == nil && j.Array == nil {
			page.Jobs[i] = o.conf.Listed(ctx, j, i)
		}
	}
	return page, err
}

// runs is like Jobs, but lists every run of a member.
func (o *Overview) runs(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (entropy.JobPage, error) {
	key, descending := strings.CutPrefix(cmp.Or(order, "-number"), "-")
	if !slices.Contains([]string{"number", "name", "state", "owner", "duration"}, key) {
		return entropy.JobPage{}, entropy.Errorf(entropy.CodeInvalid, "cannot sort by %.40q", order).
			WithHint("use number, name, state, owner or duration, with a leading - for descending order")
	}
	limit := min(cmp.Or(f.Limit, 100), entropy.MaxBatch)
	f.Limit = limit + 1
	q := journal.RowQuery{Filter: f, Collapse: collapse, Ascending: !descending, Sort: strings.TrimPrefix(key, "number"), Now: o.conf.Now()}
	if limit < 0 || f.Cursor != "" && !resume(&q, f.Cursor) {
		return entropy.JobPage{}, entropy.Errorf(entropy.CodeInvalid, "invalid cursor").WithHint("use the previous page's next value as the cursor")
	}
	page := entropy.JobPage{Jobs: []*entropy.Job{}, Groups: map[entropy.JobID]service.JobGroup{}}
	rows, err := o.conf.Journal.Rows(ctx, q)
	if len(rows) > limit {
		rows, page.Next = rows[:limit], cursorAfter(&q, rows[limit-1])
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		page.Jobs, err = o.appendRow(ctx, page.Jobs, rows[i])
		if group := rows[i].Group; group != nil {
			page.Groups[rows[i].Job.ID] = *group
		}
	}
	if err == nil && key == "number" { // a batch is not stored in the order of its numbers
		slices.SortStableFunc(page.Jobs, func(a, b *entropy.Job) int {
			if descending {
				a, b = b, a
			}
			return cmp.Compare(a.Number, b.Number)
		})
	}
	return page, err
}

// cursorAfter returns the cursor of the page after a row. It includes the time, so that running jobs keep their places.
func cursorAfter(q *journal.RowQuery, last journal.Row) string {
	cursor := strconv.FormatInt(last.No, 36)
	if q.Sort != "" {
		cursor += "." + strconv.FormatInt(q.Now.UnixMilli(), 36) + "." + base64.RawURLEncoding.EncodeToString([]byte(last.Key))
	}
	return cursor
}

// resume makes q continue at a cursor, and reports whether the cursor is valid.
func resume(q *journal.RowQuery, cursor string) bool {
	parts := strings.Split(cursor, ".")
	after, err := strconv.ParseInt(parts[0], 36, 64)
	if q.After = after; err != nil || after < 0 {
		return false
	}
	if q.Sort == "" || len(parts) != 3 {
		return q.Sort == "" && len(parts) == 1
	}
	now, err1 := strconv.ParseInt(parts[1], 36, 64)
	key, err2 := base64.RawURLEncoding.DecodeString(parts[2])
	q.Now, q.AfterKey = time.UnixMilli(now), string(key)
	return err1 == nil && err2 == nil
}

func (o *Overview) appendRow(ctx context.Context, jobs []*entropy.Job, row journal.Row) ([]*entropy.Job, error) {
	if row.Array == "" {
		return append(jobs, row.Job), nil
	}
	array, err := o.conf.Service.Job(ctx, row.Array)
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // pruned meanwhile
		return jobs, nil
	}
	return append(jobs, array), err
}
