package analysiscmd

import (
	"os"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// numericDate matches a date that begins with the day and the month, in either order.
var numericDate = lazyregexp.New(`^\s*(\d{1,2})([./-])(\d{1,2})[./-]\d\d`)

// noteOrder notes whether a date such as 03/14/2025 has the day or the month first.
func (f *field) noteOrder(s string) {
	if m := numericDate().FindStringSubmatch(s); m != nil {
		first, _ := strconv.Atoi(m[1]) // the pattern matches only digits
		second, _ := strconv.Atoi(m[3])
		f.dateSeparator, f.dayFirst, f.monthFirst = m[2], f.dayFirst || first > 12, f.monthFirst || second > 12
	}
}

// undecided reports whether the order of day and month is still ambiguous in some date field.
func (l *preview) undecided() bool {
	return slices.ContainsFunc(l.Fields, func(f field) bool { return f.dateSeparator != "" && f.isTime() && !f.dayFirst && !f.monthFirst })
}

// order returns the order of day and month in the time column, or "" if the values do not settle it.
func (l *preview) order() string {
	for i := range l.Fields {
		switch f := &l.Fields[i]; {
		case f.Use != "time":
		case f.dayFirst && f.monthFirst:
			l.doubt("the dates in %s have both the day and the month first", f.Name)
		case f.dayFirst:
			return when.DayFirst
		case f.monthFirst:
			return when.MonthFirst
		}
	}
	return ""
}

// checkDateOrder refuses a file whose time column shows another order of day and month than the import would use.
// Importing it would swap the two in every ambiguous date, and a second import would skip those records as duplicates.
func checkDateOrder(a *cli.App, o *importOptions, name string) error {
	if o.columns.time == "" || o.times["format"] != "" || name == "-" {
		return nil
	}
	var l *preview
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		l, _ = lookAt(a, o, name) // the import reports any error
	}
	if l == nil {
		return nil
	}
	assumed := o.times["first"]
	if assumed == "" && slices.ContainsFunc(l.Fields, func(f field) bool { return f.Use == "time" && f.dateSeparator == "." }) {
		assumed = when.DayFirst
	}
	if found := l.order(); assumed != "" && found != "" && found != assumed {
		return cli.Usagef("%s was not imported: its dates have the %s first, not the %s", name, found, assumed).WithHint("use --times first=%s", found)
	}
	return nil
}
