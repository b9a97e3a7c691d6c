package params

import (
	"encoding/csv"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/spreadsheet"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

var (
	separatorLine = lazyregexp.New(`^(?i)"?sep=([,;\t|])"?\n`) // Excel's
	notInName     = lazyregexp.New(`[^\pL\pN_]+`)
	totalLabel    = lazyregexp.New(`^((?i:(grand )?totals?)|Sum|Average):?$`)
	unit          = lazyregexp.New(`^[\[(][^\d\])]{1,12}[\])]$`) // such as (ms)
	number        = lazyregexp.New(`^-?\.?\d`)
	decimalComma  = lazyregexp.New(`^-?[\d.]+,\d+([eE][-+]?\d+)?$`)
	spacedCells   = lazyregexp.New(`^"[^"]*" +[^\s,;|]`) // as R's write.table writes them
)

const (
	headerHint = "the first row must name every column; remove any title above it, and quote values that contain the separator"
	rHint      = "in R, save the table with write.csv instead of write.table"
	listHint   = "add a first row of names, or read a plain list with --each-line"
)

// row is a row of a CSV file that is not blank.
type row struct {
	line  int
	cells []string
}

// ReadCSV returns the columns of a table whose first row names them. It calls notef for names that it changes, and for
// row labels that it ignores.
func ReadCSV(r io.Reader, notef func(format string, args ...any)) ([]entropy.Param, error) {
	in, err := textfile.NewReader(r, textfile.Options{})
	if err != nil {
		return nil, err
	}
	text, err := textfile.ReadAll(in, service.MaxRequest/2)
	if err != nil {
		return nil, err
	}
	rows, err := readRows(string(text))
	if err != nil {
		return nil, err
	}
	if len(rows) < 2 {
		return nil, invalid("the file needs a row of names and at least one row of values")
	}
	header, rows := rows[0], rows[1:]
	for _, r := range rows {
		if err := r.check(header); err != nil {
			return nil, err
		}
	}
	if err := noteRowLabels(header, rows, notef); err != nil {
		return nil, err
	}
	if err := checkEnds(rows); err != nil {
		return nil, err
	}
	return columns(header, rows, notef)
}

// indent returns the number of empty cells at the left of a row. In a header, pandas and R leave them above row labels.
func (r row) indent() int {
	return slices.IndexFunc(r.cells, func(cell string) bool { return cell != "" })
}

// noteRowLabels reports the columns of row labels, which are not parameters. It refuses a second header row.
func noteRowLabels(header row, rows []row, notef func(format string, args ...any)) error {
	for k := range header.indent() {
		labeled := func(r row) bool { return r.cells[k] != "" }
		if !slices.ContainsFunc(rows, labeled) {
			continue
		}
		if !labeled(rows[0]) {
			return invalid("column %d has no name in line %d and no row label in line %d, so both lines look like headers", k+1, header.line, rows[0].line).
				WithHint("keep one row of names, and name every column in it")
		}
		notef("column %d has no name, so its row labels, such as %.40q, are ignored; to use them, name it in line %d", k+1, rows[0].cells[k], header.line)
	}
	return nil
}

// checkEnds refuses a first row of units, and a last row of totals.
func checkEnds(rows []row) error {
	if len(rows) < 2 {
		return nil
	}
	first, last := rows[0], rows[len(rows)-1]
	for k := range min(len(first.cells), len(last.cells)) {
		earlier := func(r row) bool { return k < len(r.cells) && totalLabel().MatchString(r.cells[k]) }
		if unit().MatchString(first.cells[k]) && number().MatchString(last.cells[k]) {
			return invalid("line %d has the unit %.40q", first.line, first.cells[k]).WithHint("remove that row, or move it down if it is a job")
		}
		if totalLabel().MatchString(last.cells[k]) && !slices.ContainsFunc(rows[:len(rows)-1], earlier) {
			return invalid("line %d has %.40q, like a row of totals", last.line, last.cells[k]).WithHint("remove that row, or move it up if it is a job")
		}
	}
	return nil
}

func columns(header row, rows []row, notef func(format string, args ...any)) (table []entropy.Param, err error) {
	for k, title := range header.cells {
		if title == "" {
			continue
		}
		p := entropy.Param{Name: strings.Join(strings.Fields(notInName().ReplaceAllString(title, " ")), "_")}
		if p.Name == "" || p.Name[0] <= '9' {
			return nil, invalid("line %d: %.40q cannot name a parameter; start it with a letter", header.line, title).
				WithHint("if the file has no header, " + listHint + "; in pandas, name the Series or the columns")
		}
		for _, r := range rows {
			p.Values = append(p.Values, r.cells[k])
		}
		if slices.ContainsFunc(p.Values, func(v string) bool { return similarFiles(title, v) }) {
			return nil, invalid("line %d: %.40q looks like a file, not like the name of a column", header.line, title).WithHint(listHint)
		}
		if p.Name != title {
			notef("the column %.80q is the parameter {%s}", title, p.Name)
		}
		table = append(table, p)
	}
	return table, nil
}

// similarFiles reports whether two cells are both paths, or have the same extension.
func similarFiles(a, b string) bool {
	return strings.Contains(a, "/") && strings.Contains(b, "/") || len(path.Ext(a)) > 1 && strings.EqualFold(path.Ext(a), path.Ext(b))
}

// check returns an error unless r has a cell for each name of the header, and no other values except row labels.
func (r row) check(header row) error {
	if slices.Equal(r.cells, header.cells) {
		return invalid("line %d repeats the header; remove it", r.line)
	}
	for k := header.indent(); k < max(len(r.cells), len(header.cells)); k++ {
		switch named := k < len(header.cells) && header.cells[k] != ""; {
		case named && k >= len(r.cells):
			return invalid("line %d has no cell for the column %.40q", r.line, header.cells[k])
		case !named && k < len(r.cells) && r.cells[k] != "":
			return invalid("line %d has %.40q in column %d, which has no name in line %d", r.line, r.cells[k], k+1, header.line).WithHint(headerHint + "; " + rHint)
		}
	}
	return nil
}

// readRows splits text into cells, and removes the spaces around those without quotes.
func readRows(text string) (rows []row, err error) {
	comma, _ := spreadsheet.Separator(text, 2, "") // the second row reveals a title above the header
	if m := separatorLine().FindStringSubmatch(text); m != nil {
		comma, text = rune(m[1][0]), text[len(m[0])-1:] // the line feed stays, for the line numbers
	}
	in, lines := csv.NewReader(strings.NewReader(text)), strings.Split(text, "\n")
	in.Comma, in.FieldsPerRecord, in.TrimLeadingSpace = comma, -1, comma != '\t'
	for len(rows) <= jobs.MaxArray+1 {
		cells, err := in.Read()
		if errors.Is(err, io.EOF) {
			return rows, nil
		}
		if e, ok := errors.AsType[*csv.ParseError](err); ok && spacedCells().MatchString(lines[e.StartLine-1]) {
			return nil, invalid("line %d separates its cells with spaces", e.StartLine).WithHint("use commas, semicolons or tabs; " + rHint)
		}
		if err != nil {
			return nil, invalid("%v", err).WithHint(`put a value that contains quotes in quotes, and double its own: "a ""b"" c"`)
		}
		for k := range cells {
			line, column := in.FieldPos(k)
			if cells[k] == "" || lines[line-1][column-1] == '"' {
				continue
			}
			if cells[k] = strings.TrimSpace(cells[k]); decimalComma().MatchString(cells[k]) {
				return nil, invalid("line %d has %.40s, with a decimal comma", line, cells[k]).
					WithHint("save the file with decimal points, or put the value in quotes to pass it on with its comma")
			}
		}
		if line, _ := in.FieldPos(0); strings.Join(cells, "") != "" {
			rows = append(rows, row{line, cells})
		}
	}
	return nil, tooMany("rows")
}
