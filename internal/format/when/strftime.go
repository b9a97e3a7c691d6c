package when

import (
	"fmt"
	"strings"
	"time"

	"github.com/itchyny/timefmt-go"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	validFormat = lazyregexp.New(`^([^%\d]|%[AaBbcDdeFfHhIjklMmpRrSsTYyZz%])*$`)
	fraction    = lazyregexp.New(`[.,]\d+`)
	notCounted  = lazyregexp.New(`[^1-9]+`) // all that differs between two spellings of one time
	noFraction  = strings.NewReplacer("%S.%f", "%S", "%S,%f", "%S", "%S.%L", "%S", "%S.%3N", "%S")
)

// checkFormat returns an error if a strftime format is invalid, or probably not what its author means.
func checkFormat(format string) error {
	if strings.Contains(format, "%H:%m") || strings.Contains(format, "%M") && !strings.ContainsAny(format, "HIkl") {
		return fmt.Errorf("format %q confuses %%m (month) and %%M (minute)", format)
	}
	if !validFormat().MatchString(noFraction.Replace(format)) {
		return fmt.Errorf("format %q has a digit or an unknown directive; use strftime's, as in %%d.%%m.%%Y %%H:%%M:%%S", format)
	}
	return nil
}

// formatted reads a time in s.Format, or in RFC 3339, to which a client may have converted it.
func (s *Style) formatted(text string) (time.Time, error) {
	format, zone := strings.ReplaceAll(noFraction.Replace(s.Format), " ", "%t"), s.zone() // %t matches any number of spaces
	if strings.HasSuffix(format, "Z") && !strings.HasSuffix(format, "%Z") || strings.Contains(format, "UTC") || strings.Contains(format, "GMT") {
		zone = time.UTC // the format spells it out
	}
	t, err := parseExactly(text, format, zone)
	if all := fraction().FindAllStringIndex(text, -1); err != nil && all != nil && strings.ContainsAny(format, "ST") {
		at := all[len(all)-1]                                           // seconds may have a fraction of any length; timefmt reads only microseconds
		part, _ := time.ParseDuration("0." + text[at[0]+1:at[1]] + "s") // the pattern matches only digits
		t, err = parseExactly(text[:at[0]]+text[at[1]:], format, zone)
		t = t.Add(part)
	}
	if name, _ := t.Zone(); err == nil && !strings.Contains(format, "%z") && t.Location() != zone && name != "UTC" && name != "GMT" {
		return time.Time{}, fmt.Errorf("is %.40q, whose zone %q is unknown: set times.zone, or use %%z for an offset", text, name)
	}
	if err != nil {
		if t, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return t, fmt.Errorf("is %.40q, which does not match the format %s", text, s.Format)
		}
	}
	return t.UTC(), nil
}

// parseExactly is like [timefmt.ParseInLocation], but does not turn February 30 into March 2.
func parseExactly(text, format string, zone *time.Location) (time.Time, error) {
	t, err := timefmt.ParseInLocation(text, format, zone)
	if err != nil || t.Day() > 3 {
		return t, err
	}
	wall, err := timefmt.ParseInLocation(text, format, time.UTC) // no gap of daylight saving time moves it
	if notCounted().ReplaceAllString(timefmt.Format(wall, format), "") != notCounted().ReplaceAllString(text, "") {
		return t, errWords
	}
	return t, err
}
