package when

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// formatted reads a time in s.Format, or in RFC 3339, to which a client may have converted it.
func (s *Style) formatted(text string) (time.Time, error) {
	l, err := layout(s.Format)
	if err != nil {
		return time.Time{}, err
	}
	zone := s.zone()
	if strings.HasSuffix(l, "Z") || strings.Contains(l, "UTC") || strings.Contains(l, "GMT") { // the format spells out the zone
		zone = time.UTC
	}
	for _, offset := range []string{"Z0700", "Z07:00", "Z07"} {
		t, err := time.ParseInLocation(strings.Replace(l, "Z0700", offset, 1), hideUnderscores(upperMeridiem(l, text)), zone)
		if err != nil {
			continue
		}
		// Package time reads an unknown abbreviation as UTC.
		if name, _ := t.Zone(); !strings.Contains(l, "Z0700") && t.Location() != zone && name != "UTC" && name != "GMT" {
			return time.Time{}, fmt.Errorf("is %.40q, whose zone %q is unknown: set times.zone, or use %%z for an offset", text, name)
		}
		return t.UTC(), nil
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return t, fmt.Errorf("is %.40q, which does not match the format %s", text, s.Format)
	}
	return t.UTC(), nil
}

// upperMeridiem converts "am" and "pm" to upper case if the layout expects them.
func upperMeridiem(layout, text string) string {
	if !strings.Contains(layout, "PM") {
		return text
	}
	return strings.ReplaceAll(strings.ReplaceAll(text, "am", "AM"), "pm", "PM")
}

// hideUnderscores replaces literal underscores, which would mean padding in a layout.
func hideUnderscores(s string) string { return strings.ReplaceAll(s, "_", "\x1f") }

// codes maps strftime directives to the elements of a layout.
var codes = map[byte]string{'Y': "2006", 'y': "06", 'm': "1", 'd': "2", 'e': "_2",
	'H': "15", 'I': "3", 'M': "4", 'S': "5", 'p': "PM", 'b': "Jan", 'h': "Jan", 'B': "January",
	'a': "Mon", 'A': "Monday", 'z': "Z0700", 'Z': "MST", 'j': "002", 'T': "15:4:5", 'F': "2006-1-2", 'D': "1/2/06", 'R': "15:4", '%': "%"}

// layout converts a strftime format to a layout for package time.
func layout(format string) (string, error) {
	// Drop fractions of a second: package time parses them anyway.
	format = strings.NewReplacer("%S.%f", "%S", "%S,%f", "%S", "%S.%L", "%S", "%S.%3N", "%S").Replace(format)
	if strings.Contains(format, "%H:%m") || strings.Contains(format, "%M") && !strings.Contains(format, "%H") && !strings.Contains(format, "%I") {
		return "", fmt.Errorf("format %q confuses %%m (month) and %%M (minute)", format)
	}
	var b strings.Builder
	for i := 0; i < len(format); i++ {
		if format[i] != '%' {
			if format[i] >= '0' && format[i] <= '9' {
				return "", fmt.Errorf("format %q contains a digit; use directives such as %%d.%%m.%%Y %%H:%%M:%%S", format)
			}
			b.WriteString(hideUnderscores(format[i : i+1]))
			continue
		}
		i++
		if i == len(format) || codes[format[i]] == "" {
			return "", fmt.Errorf("format %q has an unknown directive; %% must be followed by one of %s", format, slices.Sorted(maps.Keys(codes)))
		}
		b.WriteString(codes[format[i]])
	}
	return b.String(), nil
}
