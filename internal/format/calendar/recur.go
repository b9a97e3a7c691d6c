package calendar

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teambition/rrule-go"

	"github.com/entropy-fabric/entropy/api/analysis"
)

const (
	// mostPerDay bounds how often a rule may repeat.
	mostPerDay = 24
	// mostOccurrences bounds the expansion of one rule: 50 years of an hourly one.
	mostOccurrences = 50 * 366 * mostPerDay
	// lastYear is the year in which the expansion of an endless rule stops.
	lastYear = 2200
	// longestInterval is the largest INTERVAL allowed in a rule. It keeps the date arithmetic of package rrule from overflowing.
	longestInterval = 10_000
	// mostPositions limits a rule's BYSETPOS values, and mostDays limits the months, weeks and days that it lists. Package
	// rrule searches these lists for every day, so long ones are slow.
	mostPositions = 31
	mostDays      = 500
)

// Recurrence lazily expands a mute's recurrence rule. It is not safe for concurrent use.
type Recurrence struct {
	zone   *time.Location
	length time.Duration // by the wall clock, so that a day stays a day when daylight saving time begins
	except map[int64]bool
	next   rrule.Next // nil once the rule has no more occurrences
	starts []int64    // Unix times, ascending
}

// NewRecurrence returns the recurrence of a mute whose Repeat is [analysis.MuteRule].
func NewRecurrence(m *analysis.EntropyMute) (*Recurrence, error) {
	zone, err := loadZone(m.Zone)
	if err != nil {
		return nil, fmt.Errorf("unknown time zone %.60q", m.Zone)
	}
	rule, err := parseRule(m.Rule, m.From.In(zone))
	if err != nil {
		return nil, fmt.Errorf("unsupported recurrence rule %.100q: %w", m.Rule, err)
	}
	r := &Recurrence{zone: zone, length: wall(m.Until.In(zone), time.UTC).Sub(wall(m.From.In(zone), time.UTC)), except: map[int64]bool{},
		next: rule.Iterator(), starts: []int64{m.From.Unix()}}
	if r.length <= 0 { // possible within the hour that repeats when daylight saving time ends
		r.length = m.Until.Sub(m.From)
	}
	for text := range strings.FieldsSeq(m.Except) {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return nil, fmt.Errorf("the exception %.40q is not an RFC 3339 time", text)
		}
		r.except[at.Unix()] = true
	}
	return r, nil
}

func parseRule(text string, start time.Time) (*rrule.RRule, error) {
	var parts []string
	for part := range strings.SplitSeq(strings.ToUpper(strings.Join(strings.Fields(text), "")), ";") {
		switch {
		case part == "", strings.HasPrefix(part, "X-"), part == "RSCALE=GREGORIAN":
		case strings.HasPrefix(part, "UNTIL=") && len(part) == len("UNTIL=20060102"): // that day is included
			parts = append(parts, part+"T235959")
		default:
			parts = append(parts, part)
		}
	}
	o, err := rrule.StrToROptionInLocation(strings.Join(parts, ";"), start.Location())
	if err != nil {
		return nil, err
	}
	switch {
	case o.Freq > rrule.HOURLY || max(1, len(o.Byhour))*max(1, len(o.Byminute))*max(1, len(o.Bysecond)) > mostPerDay:
		return nil, fmt.Errorf("it repeats more than %d times a day", mostPerDay)
	case o.Freq == rrule.HOURLY && strings.Contains(strings.Join(parts, ";"), "BY"): // the rrule library may loop forever on such rules
		return nil, errors.New("an hourly rule cannot have BY parts; use FREQ=DAILY with BYHOUR")
	case len(o.Byeaster) > 0 || slices.ContainsFunc(o.Byweekday, func(d rrule.Weekday) bool {
		return max(d.N(), -d.N()) > 5 && (o.Freq == rrule.MONTHLY || len(o.Bymonth) > 0)
	}):
		return nil, errors.New("it names a day that RFC 5545 does not define")
	}
	if err := checkWork(*o, start); err != nil {
		return nil, err
	}
	if o.Dtstart = start; o.Until.IsZero() {
		o.Until = time.Date(lastYear, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return rrule.NewRRule(*o)
}

// checkWork refuses a rule that would take long to expand.
func checkWork(o rrule.ROption, start time.Time) error {
	switch {
	case o.Interval > longestInterval:
		return fmt.Errorf("its INTERVAL is more than %d", longestInterval)
	case o.Count < 0:
		return errors.New("its COUNT is negative")
	case len(o.Bysetpos) > mostPositions:
		return fmt.Errorf("its BYSETPOS has more than %d values", mostPositions)
	case len(o.Bymonth)+len(o.Byweekno)+len(o.Byyearday)+len(o.Bymonthday)+len(o.Byweekday) > mostDays:
		return fmt.Errorf("it lists more than %d months, weeks and days", mostDays)
	}
	// Check that some date matches the rule. If none does, package rrule searches until the year 9999, regardless of
	// UNTIL. To shorten that search, start it 200 to 600 years before 9999. Moving the start by a multiple of 400 years
	// gives the same answer, because the calendar repeats with that period.
	o.Dtstart, o.Until, o.Count = wall(start, time.UTC).AddDate((9799-start.Year())/400*400, 0, 0), time.Time{}, 0
	trial, err := rrule.NewRRule(o)
	if err != nil {
		return err
	}
	if _, ok := trial.Iterator()(); !ok {
		return errors.New("no date matches it")
	}
	return nil
}

// wall returns the time in zone with the same date and clock reading as t.
func wall(t time.Time, zone *time.Location) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
}

// Between returns the occurrences that overlap a period.
func (r *Recurrence) Between(from, to time.Time) (all []analysis.TimeWindow) {
	for r.next != nil && r.starts[len(r.starts)-1] < to.Unix() {
		if at, ok := r.next(); !ok || len(r.starts) == mostOccurrences {
			r.next = nil
		} else if at.Unix() > r.starts[len(r.starts)-1] {
			r.starts = append(r.starts, at.Unix())
		}
	}
	i, _ := slices.BinarySearch(r.starts, from.Add(-r.length-2*time.Hour).Unix())
	for ; i < len(r.starts) && r.starts[i] < to.Unix(); i++ {
		start := time.Unix(r.starts[i], 0).In(r.zone)
		if end := wall(wall(start, time.UTC).Add(r.length), r.zone); end.After(from) && !r.except[r.starts[i]] {
			all = append(all, analysis.TimeWindow{From: start, To: end})
		}
	}
	return all
}
