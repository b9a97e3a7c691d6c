package jobs

import (
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
)

// ParseArray reads the indexes of an array as Slurm writes them: a comma-separated list of
// indexes ("7"), ranges ("0-99") and ranges with a step ("0-99:10"), optionally followed by
// "%N" for at most N members running at a time. An index that is listed twice counts once.
func ParseArray(s string) (*ArraySpec, error) {
	list, limit, limited := strings.Cut(s, "%")
	spec := new(ArraySpec)
	if limited {
		var ok bool
		if spec.MaxRunning, ok = arrayNumber(limit); !ok || spec.MaxRunning == 0 {
			return nil, core.Errorf(core.CodeInvalid, "invalid array %.40q: %% must be followed by a number of at least 1", s).
				WithHint("1-10%%2 runs at most two members at a time")
		}
	}
	parts := strings.Split(list, ",")
	for _, part := range parts {
		r, step, ok := parseRange(part)
		if !ok {
			return nil, core.Errorf(core.CodeInvalid, "invalid array %.40q: %.20q is not an index or a range", s, part).
				WithHint("use a range (0-99), a list (3,7,9) or a step (0-99:10); indexes start at 0")
		}
		if len(parts) == 1 && step == 1 {
			spec.First, spec.Last = r.First, r.Last
			return spec, spec.Validate()
		}
		if err := r.validateRange(); err != nil {
			return nil, err
		}
		for i := r.First; i <= r.Last && len(spec.Indices) <= MaxArray; i += step {
			spec.Indices = append(spec.Indices, i)
		}
		if len(spec.Indices) > MaxArray {
			return nil, tooManyIndices()
		}
	}
	slices.Sort(spec.Indices)
	spec.Indices = slices.Compact(spec.Indices)
	return spec, spec.Validate()
}

// parseRange reads "N", "FIRST-LAST" or "FIRST-LAST:STEP".
func parseRange(s string) (r ArraySpec, step int, ok bool) {
	span, by, stepped := strings.Cut(s, ":")
	first, last, ranged := strings.Cut(span, "-")
	if !ranged {
		last = first
	}
	if !stepped {
		by = "1"
	}
	a, okFirst := arrayNumber(first)
	b, okLast := arrayNumber(last)
	step, okStep := arrayNumber(by)
	return ArraySpec{First: a, Last: b}, min(step, maxIndex), okFirst && okLast && okStep && step > 0 && (ranged || !stepped)
}

func arrayNumber(s string) (int, bool) {
	n, err := strconv.ParseUint(strings.TrimSpace(s), 10, strconv.IntSize-1)
	return int(n), err == nil
}

func tooManyIndices() error {
	return core.Errorf(core.CodeTooLarge, "the array lists more than %d indexes", MaxArray).
		WithHint("use one range without a step, which may have %d members, or submit several arrays", MaxLargeArray)
}
