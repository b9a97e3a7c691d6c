// Package when parses timestamps in the many formats that people and programs use. It rejects an ambiguous date with an
// error that names the setting that resolves it. A bare number is accepted only if its magnitude determines the unit.
package when

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// The orders of day and month in dates such as 03/04/2025.
const (
	DayFirst   = "day"
	MonthFirst = "month"
)

// Units for numeric times. All count from 1970, except Excel, which counts days since 1900.
const (
	Seconds = "s"
	Millis  = "ms"
	Micros  = "us"
	Nanos   = "ns"
	Days    = "days"
	Excel   = "excel"
)

// Style resolves ambiguities in timestamps. The zero value detects the format automatically.
type Style struct {
	Format string         // a strftime format such as "%d.%m.%Y %H:%M"; "" detects it
	First  string         // DayFirst or MonthFirst
	Unit   string         // unit of numeric times
	Zone   *time.Location // zone for times without one; nil means UTC
}

// Problems returns an error if the style is invalid.
func (s *Style) Problems() error {
	if s.First != "" && s.First != DayFirst && s.First != MonthFirst {
		return fmt.Errorf("first is %.20q; it must be %s or %s", s.First, DayFirst, MonthFirst)
	}
	if _, ok := units[s.Unit]; s.Unit != "" && !ok {
		return fmt.Errorf("unit is %.20q; it must be s, ms, us, ns, days or excel", s.Unit)
	}
	return checkFormat(s.Format)
}

func (s *Style) zone() *time.Location {
	if s.Zone == nil {
		return time.UTC
	}
	return s.Zone
}

// Parse reads a time, and returns it in UTC.
func (s *Style) Parse(text string) (time.Time, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return time.Time{}, errors.New("is empty")
	}
	if s.Format != "" {
		return s.formatted(text)
	}
	if len(text) > 18 && text[10] == 'T' {
		if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
			return t.UTC(), nil
		}
	}
	if len(text) > 80 {
		return time.Time{}, fmt.Errorf("is %.40q, which is not a time", text)
	}
	if x, err := strconv.ParseFloat(text, 64); err == nil && !strings.ContainsAny(text, "xXpP_nN") {
		return s.number(text, x)
	}
	t, err := s.words(text)
	if err != nil {
		return t, fmt.Errorf("is %.40q, %w", text, err)
	}
	return t.UTC(), nil
}

// units holds the length of each unit in nanoseconds.
var units = map[string]float64{Seconds: 1e9, Millis: 1e6, Micros: 1e3, Nanos: 1, Days: 86400e9, Excel: 86400e9}

// number parses a numeric time. It uses s.Unit if set. Otherwise the number is a date without separators, or a Unix
// time whose unit follows from its magnitude.
func (s *Style) number(text string, x float64) (time.Time, error) {
	if s.Unit != "" {
		if s.Unit == Excel { // day 25569 is 1970-01-01
			x -= 25569
			t := fromFloat(x, units[Excel]).Round(time.Millisecond) // a wall clock time
			return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), s.zone()).UTC(), nil
		}
		return exact(text, x, units[s.Unit])
	}
	if t, ok := s.compact(text); ok {
		return t.UTC(), nil
	}
	switch size := math.Abs(x); {
	case size >= 1e19 || x < 0 || size < 1e8:
		return time.Time{}, fmt.Errorf("is the number %.30s, which could be a year, a spreadsheet date or a count; if it is a time, set times.unit", text)
	case size < 1e11:
		return exact(text, x, 1e9)
	case size < 1e14:
		return exact(text, x, 1e6)
	case size < 1e17:
		return exact(text, x, 1e3)
	default:
		return exact(text, x, 1)
	}
}

// exact returns the time x units after the Unix epoch, where the argument unit is a length in nanoseconds. The argument
// text is x as it was written. An integer is parsed from that text again, to avoid floating-point rounding.
func exact(text string, x, unit float64) (time.Time, error) {
	if i, err := strconv.ParseInt(text, 10, 64); err == nil && unit <= 1e9 {
		each := int64(unit)
		return time.Unix(i/(1e9/each), i%(1e9/each)*each).UTC(), nil
	}
	if math.Abs(x*unit/1e9) > 3e11 {
		return time.Time{}, fmt.Errorf("is the number %.30s, which is not a time", text)
	}
	return fromFloat(x, unit), nil
}

// fromFloat converts a count of units since 1970. It is accurate to a microsecond for current dates.
func fromFloat(x, unit float64) time.Time {
	whole, frac := math.Modf(x * (unit / 1e9))
	return time.Unix(int64(whole), int64(frac*1e9)).Round(time.Microsecond).UTC()
}

// compact reads 20251231, 202512311405, 20251231140506 and 20251231140506123.
func (s *Style) compact(text string) (time.Time, bool) {
	whole, frac, _ := strings.Cut(text, ".")
	var l string
	switch len(whole) {
	case 8:
		l = "20060102"
	case 12:
		l = "200601021504"
	case 14:
		l = "20060102150405"
	case 17:
		l, whole = "20060102150405.000", whole[:14]+"."+whole[14:]
	default:
		return time.Time{}, false
	}
	if frac != "" && len(whole) == 14 {
		l, whole = l+"."+strings.Repeat("0", len(frac)), whole+"."+frac
	} else if frac != "" {
		return time.Time{}, false
	}
	t, err := time.ParseInLocation(l, whole, s.zone())
	return t, err == nil && t.Year() >= 1950 && t.Year() < 2150
}
