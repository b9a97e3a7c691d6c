// Package slurm reads and writes Slurm's notations: host lists, times, sizes, file name patterns
// and command-line options. It follows the manual pages of Slurm 22.05.
package slurm

import (
	"fmt"
	"strconv"
	"strings"
)

// MaxHosts is the maximum number of names that a host list may expand to.
const MaxHosts = 65_536

// maxHostName is the maximum length of an expanded host name, in bytes.
const maxHostName = 255

// ExpandHosts returns the names in a host list such as "gpu[01-03,7],login".
func ExpandHosts(list string) ([]string, error) {
	var names []string
	depth, start := 0, 0
	for i := 0; i <= len(list); i++ {
		switch {
		case i == len(list) || depth == 0 && strings.IndexByte(", \n", list[i]) >= 0:
			if i > start {
				more, ok := expandHost(list[start:i], MaxHosts-len(names))
				if !ok {
					return nil, fmt.Errorf("invalid host list %.80q: use a form such as gpu[01-03,7], for at most %d names of %d bytes", list, MaxHosts, maxHostName)
				}
				names = append(names, more...)
			}
			start = i + 1
		case list[i] == '[':
			depth++
		case list[i] == ']':
			depth--
		}
	}
	return names, nil
}

// expandHost expands the bracketed ranges in one name. The argument room limits the number of results.
func expandHost(name string, room int) (names []string, ok bool) {
	prefix, rest, ranged := strings.Cut(name, "[")
	if !ranged {
		return []string{name}, room > 0 && len(name) <= maxHostName && !strings.Contains(name, "]")
	}
	if strings.Count(rest, "[") >= maxHostName { // each bracket adds at least one digit, and a level of recursion
		return nil, false
	}
	ranges, suffix, closed := strings.Cut(rest, "]")
	tails, ok := expandHost(suffix, room)
	if !closed || !ok || strings.Contains(prefix, "]") {
		return nil, false
	}
	for r := range strings.SplitSeq(ranges, ",") {
		from, to, isRange := strings.Cut(r, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 31)
		last, err2 := strconv.ParseUint(to, 10, 31)
		if err1 != nil || err2 != nil || last < first || (last-first+1)*uint64(len(tails)) > uint64(room-len(names)) {
			return nil, false
		}
		for n := first; n <= last; n++ {
			for _, tail := range tails {
				host := fmt.Sprintf("%s%0*d%s", prefix, min(len(from), maxHostName+1), n, tail)
				if len(host) > maxHostName {
					return nil, false
				}
				names = append(names, host)
			}
		}
	}
	return names, true
}

// CompressHosts writes names as a host list, in their order: "gpu[01-03],login".
func CompressHosts(names []string) string {
	var parts []string
	for i := 0; i < len(names); {
		prefix, _ := splitNumber(names[i])
		var numbers []string
		for _, name := range names[i:] {
			p, digits := splitNumber(name)
			if p != prefix || digits == "" {
				break
			}
			numbers = append(numbers, digits)
		}
		if len(numbers) < 2 {
			parts = append(parts, names[i])
			i++
			continue
		}
		parts = append(parts, prefix+"["+JoinRanges(numbers)+"]")
		i += len(numbers)
	}
	return strings.Join(parts, ",")
}

// splitNumber splits a name into a prefix and its trailing digits. It does not split off more than nine digits, because
// [ExpandHosts] might be unable to parse such a number in a range.
func splitNumber(name string) (prefix, digits string) {
	prefix = strings.TrimRight(name, "0123456789")
	if len(name)-len(prefix) > 9 {
		return name, ""
	}
	return prefix, name[len(prefix):]
}

// JoinRanges writes runs of consecutive numbers as FIRST-LAST, keeping leading zeros.
func JoinRanges(numbers []string) string {
	var parts []string
	for i := 0; i < len(numbers); {
		first, _ := strconv.Atoi(numbers[i]) // it has only digits
		n := 1
		for i+n < len(numbers) && numbers[i+n] == fmt.Sprintf("%0*d", len(numbers[i]), first+n) {
			n++
		}
		if n > 1 {
			parts = append(parts, numbers[i]+"-"+numbers[i+n-1])
		} else {
			parts = append(parts, numbers[i])
		}
		i += n
	}
	return strings.Join(parts, ",")
}
