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
		if f.clearDate == "" && max(first, second) > 12 {
			f.clearDate = s
		}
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

// checkOrder returns an error if the time column contradicts the order of day and month that times sets or implies, and
// none of its dates confirms that order. Reading such a file could swap the two in every ambiguous date.
func (l *preview) checkOrder(times map[string]string) error {
	for i := range l.Fields {
		f, assumed, found := &l.Fields[i], times["first"], when.DayFirst
		if f.Use != "time" || f.dayFirst == f.monthFirst || times["format"] != "" {
			continue
		}
		if assumed == "" && f.dateSeparator == "." {
			assumed = when.DayFirst
		}
		if f.monthFirst {
			found = when.MonthFirst
		}
		if assumed != "" && assumed != found {
			return cli.Usagef("%s: the date %.40q cannot have the %s first", l.File, f.clearDate, assumed).
				WithHint("correct that date, or if all dates have the %s first, use --times first=%[1]s", found)
		}
	}
	return nil
}

// checkDateOrder applies [preview.checkOrder] to all files before any is imported. A second import could not correct
// swapped dates, because it skips the records as duplicates.
func checkDateOrder(a *cli.App, o *importOptions, names []string) error {
	if o.columns.time == "" {
		return nil
	}
	for _, name := range names {
		if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() || name == "-" { // a pipe can be read only once
			continue
		}
		if l, _ := lookAt(a, o, name); l != nil { // the import reports any other error
			if err := l.checkOrder(o.times); err != nil {
				return err
			}
		}
	}
	return nil
}
