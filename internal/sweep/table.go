// Package sweep makes a table of an array's members: their parameters, their last lines of output, and the numbers in
// those lines. The control plane builds the table, and clients only show it.
package sweep

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// The columns that every table has.
const (
	ColumnMember   = "member"
	columnState    = "state"
	columnDuration = "duration"
	columnJob      = "job"
	columnLine     = "last_line"
)

// Member is a row whose columns have no names yet.
type Member struct {
	row             service.TableRow
	params, numbers []field
	hidden          bool
}

// Read returns the row of the member with an index. j is that member or its retry, and shown is j as the caller may see it.
func Read(ctx context.Context, logs Logs, index int, j, shown *entropy.Job, now time.Time) (Member, error) {
	last, numbers, err := readResult(ctx, logs, j)
	m := Member{numbers: numbers, row: service.TableRow{Member: index, Job: j.ID, State: j.State, Held: j.Held && !j.State.Terminal(),
		LastLine: last.shown(), Missing: last.missing}}
	if j.StartedAt != nil {
		m.row.Duration = new(entropy.Duration(j.Elapsed(now).Round(time.Millisecond)))
	}
	for _, name := range j.Spec.ParamNames() {
		m.addParam(name, shown.Spec.Env[name])
	}
	if _, ok := j.Spec.Env[jobs.EnvLine]; ok {
		m.addParam("line", shown.Spec.Env[jobs.EnvLine])
	}
	return m, err
}

func (m *Member) addParam(name, value string) {
	if value == redact.Hidden {
		m.hidden = true
	} else {
		m.params = append(m.params, field{name, value})
	}
}

// NewTable returns a table with a row for each member. Columns are in the order of their first appearance. A number
// gets no column if it only repeats the parameter of the same name.
func NewTable(members []Member) service.ArrayTable {
	t := service.ArrayTable{Parameters: []string{}, Numbers: []string{}, Rows: make([]service.TableRow, len(members))}
	taken := map[string]bool{ColumnMember: true, columnState: true, columnDuration: true, columnJob: true, columnLine: true}
	params, numbers := map[string]string{}, map[string]string{} // the name of each field's column
	addColumn := func(columns *[]string, names map[string]string, name, prefix string) {
		if names[name] != "" || len(*columns) == maxNumbers {
			return
		}
		column := name
		for taken[column] {
			column = prefix + column
		}
		*columns, names[name], taken[column] = append(*columns, column), column, true
	}
	for _, m := range members {
		for _, f := range m.params {
			addColumn(&t.Parameters, params, f.name, "param.")
		}
	}
	for _, m := range members {
		for _, f := range m.numbers {
			if !m.repeatsParam(f) {
				addColumn(&t.Numbers, numbers, f.name, "output.")
			}
		}
	}
	for i, m := range members {
		m.row.Values = make(map[string]string, len(m.params)+len(m.numbers))
		setValues(m.row.Values, m.params, params)
		setValues(m.row.Values, m.numbers, numbers)
		t.Rows[i], t.Hidden = m.row, t.Hidden || m.hidden
	}
	return t
}

func (m *Member) repeatsParam(number field) bool {
	return slices.ContainsFunc(m.params, func(p field) bool { return p.name == number.name && valueOf(p.value) == valueOf(number.value) })
}

func setValues(values map[string]string, fields []field, columns map[string]string) {
	for _, f := range fields {
		if column := columns[f.name]; column != "" {
			values[column] = f.value
		}
	}
}

// valueOf returns the number that a cell holds, or NaN.
func valueOf(cell string) float64 {
	v, err := strconv.ParseFloat(cell, 64)
	if err != nil {
		return math.NaN()
	}
	return v
}

// sortKey orders a column's cells: first its numbers, then its texts and NaN, and then the empty cells.
type sortKey struct {
	class  int
	number float64
	text   string
}

const sortClasses = 3 // that keyOf returns

func keyOf(r *service.TableRow, column string) sortKey {
	cell := r.Values[column]
	switch {
	case column == columnState:
		return sortKey{number: float64(slices.Index(entropy.States, r.State))}
	case column == columnDuration && r.Duration != nil:
		return sortKey{number: float64(*r.Duration)}
	case cell == "":
		return sortKey{class: 2}
	}
	if v := valueOf(cell); !math.IsNaN(v) {
		return sortKey{number: v}
	}
	return sortKey{class: 1, text: cell}
}

// Sort sorts a table's rows by a column, in descending order if that has a leading "-". Rows without a number come last
// in both directions, and equal rows keep their order. By a number of the output, members that succeeded come before all
// others, whose numbers are not final.
func Sort(t *service.ArrayTable, order string) error {
	columns, direction := slices.Concat([]string{columnState, columnDuration}, t.Parameters, t.Numbers), 1
	if column, descending := strings.CutPrefix(order, "-"); descending && !slices.Contains(columns, order) {
		order, direction = column, -1
	}
	if !slices.Contains(columns, order) {
		return entropy.Errorf(entropy.CodeInvalid, "the table has no column %.100q", order).WithHint("sort by one of: member, %.1000s", strings.Join(columns, ", "))
	}
	keys := make(map[int]sortKey, len(t.Rows))
	byResult := slices.Contains(t.Numbers, order)
	for i := range t.Rows {
		key := keyOf(&t.Rows[i], order)
		if byResult && t.Rows[i].State != entropy.Succeeded {
			key.class += sortClasses
		}
		keys[t.Rows[i].Member] = key
	}
	slices.SortStableFunc(t.Rows, func(x, y service.TableRow) int {
		a, b := keys[x.Member], keys[y.Member]
		return cmp.Or(a.class-b.class, direction*cmp.Compare(a.number, b.number), direction*cmp.Compare(a.text, b.text))
	})
	return nil
}
