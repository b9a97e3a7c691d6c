// Package params reads the named parameters of an array from flags, job files and CSV files. Values stay text.
package params

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	integerRange = lazyregexp.New(`^(-?\d{1,18})\.\.(-?\d{1,18})(?:\.\.(\d{1,18}))?$`)
	numberRange  = lazyregexp.New(`^-?\d[\d.eE+-]*\.\.-?\d[\d.eE:+-]*$`)
	zeroPadded   = lazyregexp.New(`^-?0\d`)
)

func invalid(format string, args ...any) *entropy.Error {
	return entropy.Errorf(entropy.CodeInvalid, format, args...)
}

func tooMany(what string) error {
	return entropy.Errorf(entropy.CodeTooLarge, "more than %d %s, the limit for one array", jobs.MaxArray, what).
		WithHint("use fewer values, or submit several arrays")
}

// Values parses a comma-separated list of values and integer ranges, such as "a,b", "1..5" or "00..90..10".
// A backslash before a comma makes it part of the value. Line breaks also separate values, and spaces around them are dropped.
func Values(list string) (values []string, err error) {
	if strings.Contains(list, "\x00") {
		return nil, invalid("a value contains a NUL byte")
	}
	list = strings.NewReplacer(`\,`, "\x00", ",\n", ",", "\n", ",").Replace(strings.TrimSpace(list))
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimSpace(item)
		switch m := integerRange().FindStringSubmatch(item); {
		case item == "": // often an unset shell variable
			return nil, invalid("a value is empty")
		case m != nil:
			if values, err = appendRange(values, m[1], m[2], cmp.Or(m[3], "1")); err != nil {
				return nil, err
			}
		case numberRange().MatchString(item):
			return nil, invalid("%.40s is not a range of integers, such as 1..5 or 0..100..10; list other numbers with commas", item)
		default:
			values = append(values, strings.ReplaceAll(item, "\x00", ","))
		}
	}
	return values, nil
}

// appendRange appends the integers of a range that matches integerRange. A leading zero sets their width.
func appendRange(values []string, from, to, by string) ([]string, error) {
	first, _ := strconv.ParseInt(from, 10, 64)
	last, _ := strconv.ParseInt(to, 10, 64)
	step, _ := strconv.ParseInt(by, 10, 64)
	if last < first || step == 0 {
		return nil, invalid("the range %s..%s must ascend, with a step of at least 1", from, to)
	}
	if (last-first)/step >= int64(jobs.MaxArray-len(values)) {
		return nil, tooMany("values")
	}
	width := 0
	if zeroPadded().MatchString(from) || zeroPadded().MatchString(to) {
		width = max(len(from), len(to))
	}
	for n := first; n <= last; n += step {
		values = append(values, fmt.Sprintf("%0*d", width, n))
	}
	return values, nil
}

// Array returns an array that runs each row of a table with each combination of a grid. One of the two may be empty.
func Array(table, grid []entropy.Param) (*entropy.ArraySpec, error) {
	array := &entropy.ArraySpec{Params: grid}
	if err := array.Validate(); err != nil || len(table) == 0 {
		return array, err
	}
	run := array.Len() // consecutive members that share a value
	total := run * len(table[0].Values)
	if total > jobs.MaxArray {
		return nil, tooMany("combinations of rows and values")
	}
	array = &entropy.ArraySpec{Params: slices.Concat(table, grid), Zip: true}
	for k, p := range array.Params {
		if k >= len(table) {
			run /= len(p.Values)
		}
		column := make([]string, total)
		for i := range column {
			column[i] = p.Values[i/run%len(p.Values)]
		}
		array.Params[k].Values = column
	}
	return array, array.Validate()
}
