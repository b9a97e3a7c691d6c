// Package when reads points in time as people and programs write them. What could mean
// two days is refused, with the setting that decides; a number is a time only when its
// size leaves no doubt.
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

// Units of numbers, since 1970 but for Excel, which counts days since 1900.
const (
	Seconds = "s"
	Millis  = "ms"
	Micros  = "us"
	Nanos   = "ns"
	Days    = "days"
	Excel   = "excel"
)

// Style says what the text of a time does not tell. The zero value asks for nothing.
type Style struct {
	Format string         // as of strftime: "%d.%m.%Y %H:%M"; "" finds it out
	First  string         // DayFirst or MonthFirst
	Unit   string         // of numbers
	Zone   *time.Location // of times that name none; nil means UTC
}

// Problems returns what is wrong with a style.
func (s *Style) Problems() error {
	if s.First != "" && s.First != DayFirst && s.First != MonthFirst {
		return fmt.Errorf("first is %.20q; it must be %s or %s", s.First, DayFirst, MonthFirst)
	}
	if _, ok := units[s.Unit]; s.Unit != "" && !ok {
		return fmt.Errorf("unit is %.20q; it must be s, ms, us, ns, days or excel", s.Unit)
	}
	_, err := layout(s.Format)
	return err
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
		l, err := layout(s.Format)
		if err != nil {
			return time.Time{}, err
		}
		t, err := time.ParseInLocation(l, text, s.zone())
		if err != nil {
			return t, fmt.Errorf("is %.40q, which does not match the format %s", text, s.Format)
		}
		return t.UTC(), nil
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

// units of numbers, in nanoseconds.
var units = map[string]float64{Seconds: 1e9, Millis: 1e6, Micros: 1e3, Nanos: 1, Days: 86400e9, Excel: 86400e9}

// number reads a number: of a unit that is named, a date without separators, or what has
// passed since 1970, whose size tells the unit.
func (s *Style) number(text string, x float64) (time.Time, error) {
	if s.Unit != "" {
		if s.Unit == Excel { // day 25569 is 1970-01-01
			x -= 25569
			return fromFloat(x, units[Excel]).In(time.UTC).Round(time.Millisecond), nil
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

// exact returns the time after so many units of so many nanoseconds.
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

// fromFloat is good for a microsecond at today's times.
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

// codes are those of strftime, in the layouts of package time.
var codes = map[byte]string{'Y': "2006", 'y': "06", 'm': "1", 'd': "2", 'e': "_2",
	'H': "15", 'I': "3", 'M': "4", 'S': "5", 'p': "PM", 'b': "Jan", 'h': "Jan", 'B': "January",
	'a': "Mon", 'A': "Monday", 'z': "-0700", 'Z': "MST", 'j': "002", 'T': "15:4:5", 'F': "2006-1-2", 'D': "1/2/06", 'R': "15:4", '%': "%"}

// layout turns a format of strftime into one of package time.
func layout(format string) (string, error) {
	format = strings.NewReplacer("%S.%f", "%S", "%S,%f", "%S", "%S.%L", "%S", "%S.%3N", "%S").Replace(format) // a fraction is read wherever seconds are
	var b strings.Builder
	for i := 0; i < len(format); i++ {
		if format[i] != '%' {
			if format[i] >= '0' && format[i] <= '9' {
				return "", fmt.Errorf("the format %q contains a digit; use directives such as %%d.%%m.%%Y %%H:%%M:%%S", format)
			}
			b.WriteByte(format[i])
			continue
		}
		i++
		if i == len(format) || codes[format[i]] == "" {
			return "", fmt.Errorf("the format %q has an unknown %% directive; use directives such as %%d.%%m.%%Y %%H:%%M:%%S", format)
		}
		b.WriteString(codes[format[i]])
	}
	return b.String(), nil
}
