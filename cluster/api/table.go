package api

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/rights"
	"github.com/entropy-fabric/entropy/internal/sweep"
)

// arrayTable responds with a page of an array's table. The route admits only callers who may read the members' output.
func (s *Server) arrayTable(w *response, r *http.Request) error {
	q := newQuery(r)
	want := service.TableQuery{Sort: cmp.Or(q.text("sort"), sweep.ColumnMember), Cursor: q.text("cursor"),
		Limit: cmp.Or(int(q.number("limit", 0, jobs.MaxArray)), 100)}
	array, err := s.array(w, r, q.err())
	if err != nil {
		return err
	}
	reader := &tableReader{Server: s, array: array, records: &rights.Memo{Records: knownArray{s.conf.Service, array}}}
	read := reader.sorted
	if strings.TrimPrefix(want.Sort, "-") == sweep.ColumnMember {
		read = reader.byMember
	}
	t, err := read(r.Context(), want)
	t.Members = array.Array.Count
	return w.result(t, err)
}

// knownArray answers requests for one array without counting its members again.
type knownArray struct {
	rights.Records
	array *entropy.Job
}

// Job implements [rights.Records].
func (k knownArray) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	if id == k.array.ID {
		return k.array, nil
	}
	return k.Records.Job(ctx, id)
}

// tableReader reads the table of an array for one request.
type tableReader struct {
	*Server
	array   *entropy.Job
	records rights.Records
}

// byMember returns a page in the order of the members. It reads only the members on that page.
func (t *tableReader) byMember(ctx context.Context, q service.TableQuery) (service.ArrayTable, error) {
	f := entropy.JobFilter{Array: t.array.ID, Tenant: t.array.TenantName(), Cursor: q.Cursor}
	var members []sweep.Member
	for more := true; more; more = f.Cursor != "" && len(members) < q.Limit {
		f.Limit = min(q.Limit-len(members), entropy.MaxBatch)
		page, err := t.jobPage(ctx, f, strings.Replace(q.Sort, sweep.ColumnMember, "number", 1), false)
		if err == nil {
			members, err = t.appendMembers(ctx, members, page.Jobs)
		}
		if err != nil {
			return service.ArrayTable{}, err
		}
		f.Cursor = page.Next
	}
	table := sweep.NewTable(members)
	table.Next = f.Cursor
	return table, nil
}

// sorted returns a page in any other order. It reads all members, and its cursor is the number of rows to skip.
func (t *tableReader) sorted(ctx context.Context, q service.TableQuery) (table service.ArrayTable, err error) {
	skip, err := strconv.Atoi(cmp.Or(q.Cursor, "0"))
	switch n := t.array.Array.Count; {
	case err != nil || skip < 0:
		return table, entropy.Errorf(entropy.CodeInvalid, "invalid cursor").WithHint("use the previous page's next value as the cursor")
	case n > jobs.MaxArray:
		return table, entropy.Errorf(entropy.CodeTooLarge, "cannot sort %d members: sorting reads the output of each, and the limit is %d", n, jobs.MaxArray).
			WithHint("export the table with entropy jobs --array JOB -o csv, and sort the file")
	}
	if table, err = t.byMember(ctx, service.TableQuery{Sort: sweep.ColumnMember, Limit: jobs.MaxArray}); err == nil {
		err = sweep.Sort(&table, q.Sort)
	}
	if table.Rows, table.Next = table.Rows[min(skip, len(table.Rows)):], ""; len(table.Rows) > q.Limit {
		table.Rows, table.Next = table.Rows[:q.Limit], strconv.Itoa(skip+q.Limit)
	}
	return table, err
}

// appendMembers appends a row for each of the listed members.
func (t *tableReader) appendMembers(ctx context.Context, rows []sweep.Member, listed []*entropy.Job) ([]sweep.Member, error) {
	for _, j := range listed {
		row, err := sweep.Read(ctx, t.conf.Service, j.Spec.Array.Index, j, redactJob(ctx, t.records, j), t.conf.Now())
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}
