package slurmcmd

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// field defines an output column for rows of type T.
type field[T any] struct {
	letter string // as in -o %i; "" if it has none
	names  string // as in -O JobID, separated by spaces
	header string
	width  int  // in sacct and sacctmgr; negative means left-aligned
	uncut  bool // a value that is wider than its column is printed whole
	value  func(T) string
	order  func(a, b T) int // nil compares the values, as numbers if both are
}

// fields is the set of fields that a command supports.
type fields[T any] []field[T]

func (fs fields[T]) byLetter(letter string) *field[T] {
	for i := range fs {
		if fs[i].letter == letter {
			return &fs[i]
		}
	}
	return nil
}

// byName returns the field with the given name, ignoring case. Failing that, it returns the first field for which name
// is an abbreviation, or nil.
func (fs fields[T]) byName(name string) (found *field[T]) {
	name = strings.ToLower(name)
	for i := range fs {
		for known := range strings.FieldsSeq(strings.ToLower(cmp.Or(fs[i].names, fs[i].header))) {
			if known == name {
				return &fs[i]
			}
			if found == nil && name != "" && strings.HasPrefix(known, name) {
				found = &fs[i]
			}
		}
	}
	return found
}

// column is a field in a layout.
type column[T any] struct {
	*field[T]
	size   int // 0 means as wide as the value
	right  bool
	suffix string
}

// layout is a parsed output format.
type layout[T any] struct {
	prefix  string
	columns []column[T]
	ruled   bool                 // as sacct does: dashes below the header, and + at the end of a value that was cut
	whole   func(T, string) bool // reports whether a value must not be truncated; may be nil
}

var (
	letterColumn = lazyregexp.New(`^%(\.?)([0-9]{0,4})([A-Za-z])`)
	namedColumn  = lazyregexp.New(`(?s)^([^:]*)(?::(\.?)([0-9]{0,4})(.*))?$`)
)

// parseLetters reads the -o format of squeue and sinfo, such as "%.18i %t".
func (fs fields[T]) parseLetters(format string) (l layout[T], err error) {
	if format == "%all" {
		for i := range fs {
			if fs[i].letter != "" {
				l.columns = append(l.columns, column[T]{field: &fs[i], suffix: "|"})
			}
		}
		l.columns[len(l.columns)-1].suffix = ""
		return l, nil
	}
	text := &l.prefix
	for format != "" {
		m := letterColumn().FindStringSubmatch(format)
		switch {
		case format[0] != '%':
			literal, _, _ := strings.Cut(format, "%")
			*text, format = *text+literal, format[len(literal):]
		case strings.HasPrefix(format, "%%"):
			*text, format = *text+"%", format[2:]
		case m == nil:
			return l, fmt.Errorf("invalid format at %.20q: write %%[.][WIDTH]LETTER", format)
		case fs.byLetter(m[3]) == nil:
			return l, fmt.Errorf("unknown field %%%s in the format", m[3])
		default:
			size, _ := strconv.Atoi(m[2]) // 0 if the format gives no width
			l.columns = append(l.columns, column[T]{field: fs.byLetter(m[3]), size: size, right: m[1] != ""})
			text, format = &l.columns[len(l.columns)-1].suffix, format[len(m[0]):]
		}
	}
	return l, nil
}

// parseNames reads the -O format of squeue and sinfo, such as "JobID:.10,State:|".
func (fs fields[T]) parseNames(format string) (l layout[T], err error) {
	for _, item := range list(format) {
		m := namedColumn().FindStringSubmatch(item)
		c := column[T]{field: fs.byName(strings.TrimSpace(m[1])), size: 20, right: m[2] != "", suffix: m[4]}
		if c.field == nil {
			return l, fmt.Errorf("unknown field %q in the format", m[1])
		}
		if m[1] != item {
			c.size, _ = strconv.Atoi(m[3]) // 0 if the format gives no width
		}
		l.columns = append(l.columns, c)
	}
	return l, nil
}

// separators holds the options for the parsable output of sacct and sacctmgr.
type separators struct {
	after, between bool // -p and -P
	delimiter      string
}

// parseTable reads the format of sacct and sacctmgr, such as "JobID,State%-20".
func (fs fields[T]) parseTable(format string, sep separators) (l layout[T], err error) {
	l.ruled = !sep.after && !sep.between
	for _, item := range strings.FieldsFunc(format, func(r rune) bool { return r == ',' || r == ' ' }) {
		name, size, sized := strings.Cut(item, "%")
		f := fs.byName(name)
		if f == nil {
			return l, fmt.Errorf("unknown field %q in the format", name)
		}
		width := int64(f.width)
		if sized && size != "" {
			if width, err = strconv.ParseInt(size, 10, 16); err != nil {
				return l, fmt.Errorf("invalid width in %q: write NAME%%20 or NAME%%-20", item)
			}
		}
		c := column[T]{field: f, size: int(max(width, -width)), right: width > 0, suffix: " "}
		if !l.ruled {
			c.size, c.suffix = 0, cmp.Or(sep.delimiter, "|")
		}
		l.columns = append(l.columns, c)
	}
	if len(l.columns) == 0 {
		return l, fmt.Errorf("the format %q has no fields", format)
	}
	if sep.between {
		l.columns[len(l.columns)-1].suffix = ""
	}
	return l, nil
}

// write prints the rows.
func (l *layout[T]) write(to io.Writer, rows []T, header bool) error {
	w := bufio.NewWriter(to)
	line := func(cell func(*column[T]) string) { // Flush reports write errors
		_, _ = w.WriteString(l.prefix)
		for i := range l.columns {
			_, _ = w.WriteString(cell(&l.columns[i]) + l.columns[i].suffix)
		}
		_ = w.WriteByte('\n')
	}
	if header {
		line(func(c *column[T]) string { return c.fit(c.header, "") })
	}
	mark := ""
	if l.ruled {
		mark = "+"
	}
	if header && l.ruled {
		line(func(c *column[T]) string { return strings.Repeat("-", c.size) })
	}
	for _, row := range rows {
		line(func(c *column[T]) string {
			value := cli.Printable(c.value(row))
			if len(value) > c.size && (c.uncut || l.whole != nil && l.whole(row, value)) {
				return value
			}
			return c.fit(value, mark)
		})
	}
	return w.Flush()
}

// fit pads or truncates text to the column's width. Truncated text ends with the given mark, such as "+".
func (c *column[T]) fit(text, mark string) string {
	switch n := utf8.RuneCountInString(text); {
	case c.size == 0:
		return text
	case n > c.size:
		return string([]rune(text)[:c.size-len(mark)]) + mark
	case c.right:
		return strings.Repeat(" ", c.size-n) + text
	default:
		return text + strings.Repeat(" ", c.size-n)
	}
}

// parseOrder reads a sort order such as "P,t,-p".
func (fs fields[T]) parseOrder(keys string) (func(a, b T) int, error) {
	var steps []func(a, b T) int
	for _, key := range list(keys) {
		f := fs.byLetter(strings.TrimLeft(key, "+-#"))
		if f == nil || f.letter == "" {
			return nil, fmt.Errorf("unknown field %q in the sort order", key)
		}
		if strings.HasPrefix(key, "-") {
			steps = append(steps, func(a, b T) int { return f.compare(b, a) })
		} else {
			steps = append(steps, f.compare)
		}
	}
	return func(a, b T) int {
		for _, compare := range steps {
			if c := compare(a, b); c != 0 {
				return c
			}
		}
		return 0
	}, nil
}

func (f *field[T]) compare(a, b T) int {
	if f.order != nil {
		return f.order(a, b)
	}
	return compareNatural(f.value(a), f.value(b))
}

// compareNatural orders texts so that node9 comes before node10.
func compareNatural(a, b string) int {
	x, y := strings.TrimRight(a, "0123456789"), strings.TrimRight(b, "0123456789")
	return cmp.Or(cmp.Compare(x, y), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// orderBy returns a function that compares rows by key.
func orderBy[T any, K cmp.Ordered](key func(T) K) func(a, b T) int {
	return func(a, b T) int { return cmp.Compare(key(a), key(b)) }
}

// fixed returns the value function of a constant field.
func fixed[T any](value string) func(T) string { return func(T) string { return value } }

// fieldNames returns the first name of each field, sorted.
func (fs fields[T]) fieldNames() []string {
	names := make([]string, len(fs))
	for i := range fs {
		names[i], _, _ = strings.Cut(cmp.Or(fs[i].names, fs[i].header), " ")
	}
	slices.Sort(names)
	return names
}
