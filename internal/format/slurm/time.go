package slurm

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// ParseLimit reads a time limit: minutes, minutes:seconds, hours:minutes:seconds, or
// days-hours[:minutes[:seconds]]. 0 means no limit.
func ParseLimit(s string) (time.Duration, error) {
	if strings.EqualFold(s, "infinite") || strings.EqualFold(s, "unlimited") || s == "-1" {
		return 0, nil
	}
	days, rest, hasDays := strings.Cut(s, "-")
	if !hasDays {
		days, rest = "0", s
	}
	units := map[int][]int64{1: {60}, 2: {60, 1}, 3: {3600, 60, 1}}[strings.Count(rest, ":")+1] // seconds per unit of each colon-separated part
	if hasDays {
		units = []int64{3600, 60, 1}
	}
	d, err := strconv.ParseUint(days, 10, 15)
	seconds := int64(d) * 86_400
	for i, part := range strings.Split(rest, ":") {
		v, perr := strconv.ParseUint(part, 10, 20)
		if err != nil || perr != nil || i >= len(units) {
			return 0, fmt.Errorf("invalid time limit %.80q: write MINUTES, HOURS:MINUTES:SECONDS or DAYS-HOURS", s)
		}
		seconds += int64(v) * units[i]
	}
	return time.Duration(seconds) * time.Second, nil
}

var (
	relativeTime = lazyregexp.New(`^now([+-])([0-9]{1,9})\s*(|seconds?|minutes?|hours?|days?|weeks?)$`)
	timeUnits    = map[string]time.Duration{"": time.Second, "second": time.Second,
		"minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "week": 7 * 24 * time.Hour}
	namedTimes   = map[string]string{"midnight": "00:00", "elevenses": "11:00", "noon": "12:00", "fika": "15:00", "teatime": "16:00"}
	clockLayouts = []string{"15:04", "15:04:05", "3:04pm", "3:04 pm", "3:04:05pm", "3:04:05 pm"}
	dateLayouts  = []string{"2006-01-02", "01/02/06", "01.02.06", "010206", "01/02", "01.02", "0102"}
)

// ParseTime parses a time in the formats of --begin and --starttime, in now's time zone: now+1hour, tomorrow, noon,
// 16:00, 2027-01-20 or 2027-01-20T12:34:00. A time without a date, or a date without a year, means its next occurrence.
// If the argument "past" is true, it instead means today or this year, even if that moment has passed.
func ParseTime(s string, now time.Time, past bool) (time.Time, error) {
	text := strings.ToLower(strings.TrimSpace(s))
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, now.Location())
	if m := relativeTime().FindStringSubmatch(text); m != nil {
		n, _ := strconv.ParseInt(m[1]+m[2], 10, 64) // the pattern allows only numbers
		if unit := timeUnits[strings.TrimSuffix(m[3], "s")]; max(n, -n) < int64(100*365*24*time.Hour/unit) {
			return now.Add(time.Duration(n) * unit), nil
		}
	}
	switch text {
	case "now":
		return now, nil
	case "today":
		return today, nil
	case "tomorrow":
		return today.AddDate(0, 0, 1), nil
	}
	if clock, ok := namedTimes[text]; ok {
		text = clock
	}
	for _, layout := range clockLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			at := time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
			if !past && at.Before(now) {
				at = at.AddDate(0, 0, 1)
			}
			return at, nil
		}
	}
	if t, ok := parseDate(text, today, past); ok {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("invalid time %.80q: write now+1hour, 16:00, tomorrow or 2027-01-20T12:34", s)
}

// parseDate reads a day, and the time of day after it if there is one.
func parseDate(text string, today time.Time, past bool) (time.Time, bool) {
	for _, date := range dateLayouts {
		for _, clock := range []string{"", "t15:04", "t15:04:05", "-15:04", "-15:04:05", " 15:04", " 15:04:05"} {
			t, err := time.ParseInLocation(date+clock, text, today.Location())
			if err != nil {
				continue
			}
			if t.Year() == 0 {
				t = time.Date(today.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, today.Location())
				if !past && t.Before(today) {
					t = t.AddDate(1, 0, 0)
				}
			}
			return t, true
		}
	}
	return time.Time{}, false
}
