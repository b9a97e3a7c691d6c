package cli

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Bar draws a bar that fills share/whole of n columns, with a resolution of an eighth of a column.
func Bar(share, whole float64, n int) string {
	const eighths = "▏▎▍▌▋▊▉█"
	if whole <= 0 || share <= 0 {
		return ""
	}
	units := int(share/whole*float64(n)*8 + 0.5)
	s := strings.Repeat("█", units/8)
	if units%8 > 0 {
		s += string([]rune(eighths)[units%8-1])
	}
	return s
}

// Pairs formats a map as "k=v k=v", sorted by key.
func Pairs(m map[string]string) string {
	var b strings.Builder
	for i, k := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(k + "=" + m[k])
	}
	return b.String()
}

// Float formats a number with as few digits as represent it exactly.
func Float(w float64) string { return strconv.FormatFloat(w, 'g', -1, 64) }

// Decimal formats x with the given number of digits after the point.
func Decimal(x float64, digits int) string { return strconv.FormatFloat(x, 'f', digits, 64) }

// Counts formats the nonzero entries of m as "2 alive, 1 lost", sorted by key.
// It returns "-" if there are none.
func Counts[N int | float64](m map[string]N) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		if m[k] != 0 {
			parts = append(parts, fmt.Sprintf("%v %s", m[k], k))
		}
	}
	return Dash(strings.Join(parts, ", "))
}

// Age formats the time between t and now in one or two units, as in "3m12s".
func Age(t *time.Time, now time.Time) string {
	if t == nil || t.IsZero() {
		return "-"
	}
	d := now.Sub(*t)
	if d < 0 {
		return "in " + Span(-d)
	}
	return Span(d)
}

// Span formats a duration in one or two units, as in "3m12s".
func Span(d time.Duration) string { return human.Span(d) }

// Stamp formats t as RFC 3339 in UTC, with milliseconds. It returns "-" if t is nil or zero.
func Stamp(t *time.Time) string {
	if t == nil || t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}

// Stamp formats t in the local time zone on a terminal, and otherwise like the function [Stamp].
func (a *App) Stamp(t *time.Time) string {
	if t == nil || t.IsZero() || !IsTerminal(a.Stdout) {
		return Stamp(t)
	}
	return t.Local().Format("2006-01-02 15:04:05 MST")
}

// Dash returns s, or "-" if s is empty.
func Dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// FailoverText returns a one-line summary of failover readiness.
func FailoverText(f *core.FailoverStatus) string {
	switch {
	case !f.Ready:
		return "not ready: " + Printable(f.Problem)
	case !f.Synchronous:
		return "ready for entropy promote; asynchronous standby on " + Printable(f.Standby)
	case f.Witness == "":
		return "ready for entropy promote; synchronous standby at " + Printable(f.Standby) + ", no witness"
	}
	return "ready, automatic; synchronous standby at " + Printable(f.Standby) + ", witness " + Printable(f.Witness)
}
