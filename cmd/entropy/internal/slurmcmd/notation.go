package slurmcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// shortDuration writes [[DAYS-]HOURS:]MINUTES:SECONDS, as squeue does.
func shortDuration(d time.Duration) string {
	switch s := int64(max(0, d) / time.Second); {
	case s >= 86400:
		return longDuration(d)
	case s >= 3600:
		return fmt.Sprintf("%d:%02d:%02d", s/3600, s/60%60, s%60)
	default:
		return fmt.Sprintf("%d:%02d", s/60, s%60)
	}
}

// longDuration writes [DAYS-]HH:MM:SS, as sacct and scontrol do.
func longDuration(d time.Duration) string {
	s := int64(max(0, d) / time.Second)
	text := fmt.Sprintf("%02d:%02d:%02d", s/3600%24, s/60%60, s%60)
	if s >= 86400 {
		return fmt.Sprintf("%d-%s", s/86400, text)
	}
	return text
}

// cpuDuration writes processor time as sacct does: with milliseconds below an hour.
func cpuDuration(d time.Duration) string {
	if ms := d.Milliseconds(); ms > 0 && d < time.Hour {
		return fmt.Sprintf("%02d:%02d.%03d", ms/60_000, ms/1000%60, ms%1000)
	}
	return longDuration(d)
}

func seconds(d time.Duration) string { return strconv.FormatInt(int64(d/time.Second), 10) }

// stamp formats t in local time. If t is zero, it returns the given placeholder.
func stamp(t time.Time, none string) string {
	if t.IsZero() {
		return none
	}
	return t.Local().Format("2006-01-02T15:04:05")
}

// timeOf returns *t, or the zero time if t is nil.
func timeOf(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}

// orNull returns text, or Slurm's "(null)" if it is empty.
func orNull(text string) string { return cmp.Or(text, "(null)") }

// count returns an amount in whole units, rounded up.
func count(a entropy.Amount) int64 { return int64((a + entropy.Unit - 1) / entropy.Unit) }

// mebibytes returns an amount of bytes in MiB, rounded up.
func mebibytes(a entropy.Amount) int64 { return (count(a) + 1<<20 - 1) >> 20 }

func decimal[N int | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

const sizeUnits = "KMGTP"

// size formats a number of KiB as Slurm does, in the largest unit in which the value is a multiple of 0.5, as in 1.50G.
// If the unit argument is not empty, that unit is used instead.
func size(kib int64, unit string) string {
	if kib == 0 {
		return "0"
	}
	value, i := float64(kib), 0
	for ; i < len(sizeUnits)-1 && sizeUnits[i:i+1] != unit; i++ {
		if unit == "" && (value < 1024 || value != float64(int64(value)/512*512)) {
			break
		}
		value /= 1024
	}
	if value == float64(int64(value)) {
		return fmt.Sprintf("%d%c", int64(value), sizeUnits[i])
	}
	return fmt.Sprintf("%.2f%c", value, sizeUnits[i])
}

// signalNumber returns the number of a signal such as SIGTERM or SIG34, or 0.
func signalNumber(name string) int {
	name = strings.TrimPrefix(name, "SIG")
	if n, err := strconv.Atoi(name); err == nil {
		return n
	}
	return cli.SignalNumber("SIG" + name)
}

// span is a range of array indexes, both ends included.
type span struct{ first, last int }

// spans are ranges of indexes in ascending order.
type spans []span

// String writes spans as 2-9,12.
func (ss spans) String() string {
	parts := make([]string, len(ss))
	for i, s := range ss {
		if parts[i] = strconv.Itoa(s.first); s.last > s.first {
			parts[i] += "-" + strconv.Itoa(s.last)
		}
	}
	return strings.Join(parts, ",")
}

// add appends a span that starts no earlier than the last one, and joins them if they touch.
func (ss spans) add(s span) spans {
	if n := len(ss); n > 0 && s.first <= ss[n-1].last+1 {
		ss[n-1].last = max(ss[n-1].last, s.last)
		return ss
	}
	return append(ss, s)
}

// within returns the parts of the spans that lie in s.
func (ss spans) within(s span) (parts spans) {
	for _, o := range ss {
		if first, last := max(o.first, s.first), min(o.last, s.last); first <= last {
			parts = append(parts, span{first, last})
		}
	}
	return parts
}

// parseSpans reads 3, 1-3,7 or 1-9:2, and ignores a limit such as %2 at the end.
func parseSpans(text string) (spans, bool) {
	text, _, _ = strings.Cut(text, "%")
	var found spans
	for part := range strings.SplitSeq(text, ",") {
		part, every, stepped := strings.Cut(part, ":")
		from, to, ranged := strings.Cut(part, "-")
		if !ranged {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 30)
		last, err2 := strconv.ParseUint(to, 10, 30)
		step, _ := strconv.ParseUint(every, 10, 30) // 0 is refused below
		if err1 != nil || err2 != nil || last < first || stepped && (step == 0 || (last-first)/step > jobs.MaxLargeArray) {
			return nil, false
		}
		if !stepped {
			found = append(found, span{int(first), int(last)})
		}
		for i := first; stepped && i <= last; i += step {
			found = append(found, span{int(i), int(i)})
		}
	}
	return found.merged(), true
}

// merged returns the spans sorted, without overlaps.
func (ss spans) merged() (sorted spans) {
	for _, s := range slices.SortedFunc(slices.Values(ss), orderBy(func(s span) int { return s.first })) {
		sorted = sorted.add(s)
	}
	return sorted
}
