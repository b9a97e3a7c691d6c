package when_test

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/when"
)

// proves I-5: all unambiguous spellings of a timestamp parse to the same time.
func TestSpellings(t *testing.T) {
	at := time.Date(2025, 12, 31, 14, 5, 6, 0, time.UTC)
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]time.Time{
		"2025-12-31T14:05:06Z": at, " 2025-12-31T14:05:06Z ": at, "2025-12-31 14:05:06": at, "2025-12-31T15:05:06+01:00": at, "2025-12-31T15:05:06+0100": at, "2025-12-31 15:05:06+01": at,
		"2025-12-31 14:05:06 UTC": at, "2025-12-31 15:05:06 +0100": at, "2025/12/31 14:05:06": at, "31.12.2025 14:05:06": at, "31.12.25 14:05:06": at, "12/31/2025 2:05:06 PM": at, "31/12/2025 14:05:06": at,
		"12/31/2025 02:05:06 p.m.": at, "Wed, 31 Dec 2025 14:05:06 GMT": at, "Wed, 31 Dec 2025 15:05:06 +0100 (CET)": at, "Wednesday, 31-Dec-25 14:05:06 GMT": at, "Wed Dec 31 14:05:06 2025": at,
		"Wed Dec 31 14:05:06 UTC 2025": at, "Wed Dec 31 2025 15:05:06 GMT+0100 (Central European Standard Time)": at, "31/Dec/2025:15:05:06 +0100": at, "31 Dec 2025 14:05:06": at, "31-DEC-25 02.05.06.000000 PM": at,
		"Dec 31, 2025, 2:05:06 PM": at, "December 31, 2025 14:05:06": at, "20251231T140506Z": at, "20251231T150506+0100": at, "20251231 140506": at, "20251231-140506": at, "20251231140506": at,
		"2025-12-31-14.05.06.000000": at, "2025:12:31 14:05:06": at, "2025-12-31T15:05:06+01:00[Europe/Berlin]": at, "2025-12-31 15:05:06 Europe/Berlin": at,
		"2025-12-31T14:05:06,250": at.Add(250 * time.Millisecond), "2025-12-31 14:05:06.000000001": at.Add(1), "20251231140506250": at.Add(250 * time.Millisecond),
		"1767189906": at, "1767189906.5": at.Add(time.Second / 2), "1767189906000": at, "1767189906000000": at, "1767189906000000000": at, "1.767189906E9": at,
		"2025-12-31 14:05": at.Truncate(time.Minute), "2025-12-31T14:05Z": at.Truncate(time.Minute), "31.12.2025 14:05": at.Truncate(time.Minute), "202512311405": at.Truncate(time.Minute),
		"12/31/2025 2 PM": at.Truncate(time.Hour), "2025-12-31": at.Truncate(24 * time.Hour), "20251231": at.Truncate(24 * time.Hour), "31.12.2025": at.Truncate(24 * time.Hour), "03/03/2025": time.Date(2025, 3, 3, 0, 0, 0, 0, time.UTC),
	} {
		if got, err := new(when.Style).Parse(text); err != nil || !got.Equal(want) || got.Location() != time.UTC {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, c := range []struct {
		style when.Style
		text  string
		want  time.Time
	}{
		{when.Style{Zone: berlin}, "31.12.2025 15:05:06", at}, {when.Style{Zone: berlin}, "2025-12-31T14:05:06Z", at}, {when.Style{Zone: berlin}, "20251231150506", at},
		{when.Style{First: when.DayFirst}, "03/04/2025", time.Date(2025, 4, 3, 0, 0, 0, 0, time.UTC)}, {when.Style{First: when.MonthFirst}, "03/04/25", time.Date(2025, 3, 4, 0, 0, 0, 0, time.UTC)},
		{when.Style{First: when.MonthFirst}, "03.04.2025", time.Date(2025, 3, 4, 0, 0, 0, 0, time.UTC)}, {when.Style{First: when.MonthFirst}, "12.31.2025 14:05:06", at},
		{when.Style{Format: "%d.%m.%Y"}, "2025-12-31T14:05:06Z", at},
		{when.Style{}, "03.04.2025", time.Date(2025, 4, 3, 0, 0, 0, 0, time.UTC)},
		{when.Style{Unit: when.Excel, Zone: berlin}, "46022.586875", at.Add(-time.Hour)},
		{when.Style{Unit: when.Excel}, "46022.586875", at}, {when.Style{Unit: when.Days}, "20453", at.Truncate(24 * time.Hour)}, {when.Style{Unit: when.Seconds}, "0", time.Unix(0, 0)},
		{when.Style{Unit: when.Millis}, "1767189906000", at}, {when.Style{Format: "%d/%m/%y %H:%M:%S.%f"}, "31/12/25 14:05:06.25", at.Add(250 * time.Millisecond)},
		{when.Style{Format: "%F %H:%M:%S.%f"}, "2025-12-31 14:05:06.000000001", at.Add(1)},
		{when.Style{Format: "%Y%j"}, "2025365", at.Truncate(24 * time.Hour)},
	} {
		if got, err := c.style.Parse(c.text); err != nil || !got.Equal(c.want) || c.style.Problems() != nil {
			t.Errorf("%+v %q: %v, %v; want %v", c.style, c.text, got, err, c.want)
		}
	}
}

// proves I-5: an ambiguous or invalid timestamp is rejected with the reason.
func TestNoTimes(t *testing.T) {
	for text, says := range map[string]string{
		"": "empty", "03/04/2025 10:00": "ambiguous", "2025": "a year", "46022.5869": "spreadsheet", "20453": "a count", "081109": "times.unit", "14": "times.unit", "0": "times.unit", "-1767189906": "times.unit", "20251399": "times.unit",
		"31/12/25": "year is not clear", "2025-02-30": "not a valid date", "2025-12-31 25:00": "time of day", "2025-12-31 14:05 CET": "several regions", "13 PM": "not a time", "yesterday": "not a time", "NaN": "not a time", "0x7f": "not a time",
		"2025-12-31 14:05:06 x": "several regions", "12/31/2025 14:05 PM": "hour is invalid", "31.13.2025": "not a valid date", "2025-12": "not a time", "14:05": "not a time", strings.Repeat("9", 400): "not a time",
	} {
		if got, err := new(when.Style).Parse(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, says)
		}
	}
	for _, s := range []when.Style{{First: "year"}, {Unit: "weeks"}, {Format: "%Q"}, {Format: "%"}, {Format: "2006-01-02"}} {
		if s.Problems() == nil {
			t.Errorf("%+v is no style", s)
		}
	}
}

// A time round-trips through every layout that includes all of its fields.
func TestThereAndBack(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	layouts := []string{time.RFC3339, time.RFC1123Z, time.RFC850, time.ANSIC, time.UnixDate, "2006-01-02 15:04:05", "02.01.2006 15:04:05", "02/Jan/2006:15:04:05 -0700", "Jan _2, 2006 3:04:05 PM", "20060102T150405Z", "20060102150405"}
	for range 5000 {
		at, l := time.Unix(r.Int64N(2e9)+1e8, 0).UTC(), layouts[r.IntN(len(layouts))]
		if got, err := new(when.Style).Parse(at.Format(l)); err != nil || !got.Equal(at) {
			t.Fatalf("%s as %q: %v, %v", at, at.Format(l), got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"2025-12-31 14:05", "31/Dec/2025:14:05:06 +0100", "Dec 31, 2025, 2:05:06 PM", "1767189906", "2 PM", "31-DEC-25 02.05.06 p.m."} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		at, err := new(when.Style).Parse(s)
		if err == nil && at.Location() != time.UTC {
			t.Errorf("%q is in %s", s, at.Location())
		}
	})
}

// One column must never be read in both orders.
func TestDateContradictsTheOrder(t *testing.T) {
	for _, sep := range []string{".", "/", "-"} {
		for first, date := range map[string]string{when.DayFirst: "11_13_2026", when.MonthFirst: "13_11_2026"} {
			style, text := when.Style{First: first}, strings.ReplaceAll(date, "_", sep)
			if got, err := style.Parse(text); err == nil || !strings.Contains(err.Error(), "with the "+first+" first") {
				t.Errorf("%s with the %s first: %v, %v; want an error that names the order", text, first, got, err)
			}
		}
	}
}

func TestFormats(t *testing.T) {
	berlin, _ := time.LoadLocation("Europe/Berlin")
	for _, c := range []struct{ format, text, want string }{
		{"%F %R %Z", "2026-05-03 14:00 CEST", "12:00"}, {"%F %R %Z", "2026-05-03 14:00 UTC", "14:00"}, {"%F %R %Z", "2026-05-03 14:00 GMT", "14:00"},
		{"%F %R %Z", "2026-05-03 14:00 EST", "unknown"}, {"%F %R %Z", "2026-05-03 14:00 +03", "unknown"}, {"%F %R %Z", "2026-05-03 14:00 GMT+3", "does not match"},
		{"%F %R%z", "2026-05-03 14:00+03:00", "11:00"}, {"%F %R%z", "2026-05-03 14:00+0300", "11:00"}, {"%F %R%z", "2026-05-03 14:00+03", "11:00"},
		{"%F %R%z", "2026-05-03 14:00Z", "14:00"}, {"%F %R %z %Z", "2026-05-03 14:00 -0500 EST", "19:00"},
		{"%FT%TZ", "2026-05-03T14:00:00Z", "14:00"}, {"%F %R UTC", "2026-05-03 14:00 UTC", "14:00"},
		{"%F %I:%M %p", "2026-05-03 02:00 pm", "12:00"}, {"%Y_%m_%d_%H", "2026_05_03_14", "12:00"},
		{"%d/%M/%Y", "03/05/2026", "confuses"}, {"%F %H:%m", "2026-05-03 14:01", "confuses"}, {"%Q", "1", "unknown directive"},
		{"%s", "1777816800", "14:00"}, {"%b %d %Y %R", "May  3 2026 14:00", "12:00"}, {"%d.%m.%Y %T", "3.5.2026 14:00:00,123456789", "12:00"},
		{"%F", "2026-04-31", "does not match"}, {"%d %b %Y", "29 Feb 2026", "does not match"},
	} {
		style := when.Style{Format: c.format, Zone: berlin}
		got, err := style.Parse(c.text)
		err = cmp.Or(style.Problems(), err)
		if wantsTime := strings.Contains(c.want, ":"); wantsTime && got.Format("2006-01-02 15:04") != "2026-05-03 "+c.want ||
			!wantsTime && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

func TestLength(t *testing.T) {
	for _, c := range []struct {
		text, unit string
		want       time.Duration // 0 for an error
	}{
		{"  1.5", "m", 90 * time.Second}, {"250", "us", 250 * time.Microsecond}, {"1-02:03:04", "clock", 26*time.Hour + 184*time.Second},
		{"00:00:01.5", "clock", 1500 * time.Millisecond}, {"12", "clock", 0}, {"00:00:01", "s", 0}, {"NaN", "s", 0}, {"1e30", "h", 0},
	} {
		if got, err := when.Length(c.text, c.unit); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}
