package analysiscmd

import (
	"bufio"
	"io"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// readCalendar returns the events of a file in iCalendar (RFC 5545) as mutes like m. An
// event that repeats otherwise than every week or year is refused.
func readCalendar(r io.Reader, m entropy.EntropyMute) (all []entropy.EntropyMute, err error) {
	lines, err := unfold(r)
	if err != nil {
		return nil, err
	}
	var e *calendarEvent // nil: between two, or in a time zone
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ":")
		name, params, _ := strings.Cut(name, ";")
		name = strings.ToUpper(name)
		switch {
		case name == "BEGIN" && value == "VEVENT":
			e = &calendarEvent{EntropyMute: m}
		case e == nil:
		case name == "END" && value == "VEVENT":
			if e.Until.IsZero() && e.whole {
				e.Until = e.From.AddDate(0, 0, 1)
			}
			if err := e.Validate(); err != nil {
				return nil, cli.Usagef("calendar event %q: %v", e.Reason, entropy.AsError(err).Message)
			}
			all, e = append(all, e.EntropyMute), nil
		default:
			if err := e.property(name, params, value); err != nil {
				return nil, err
			}
		}
	}
	if len(all) == 0 {
		return nil, cli.Usagef("the calendar contains no events").WithHint("use an iCalendar file whose events have BEGIN:VEVENT and DTSTART")
	}
	return all, nil
}

// calendarEvent is an event that is being read; whole says that it begins with a day.
type calendarEvent struct {
	entropy.EntropyMute
	whole bool
}

// property takes in one property of an event.
func (e *calendarEvent) property(name, params, value string) (err error) {
	switch name {
	case "DTSTART":
		e.From, e.whole, err = calendarTime(params, value)
	case "DTEND":
		e.Until, _, err = calendarTime(params, value)
	case "SUMMARY":
		if e.Reason == "" {
			e.Reason = strings.NewReplacer(`\,`, ",", `\;`, ";", `\n`, " ", `\\`, `\`).Replace(value)
		}
	case "RRULE":
		e.Repeat = map[string]string{"FREQ=WEEKLY": entropy.MuteWeekly, "FREQ=YEARLY": entropy.MuteYearly}[strings.ToUpper(value)]
		if e.Repeat == "" {
			return cli.Usagef("unsupported recurrence rule %q in the calendar", value).WithHint("use FREQ=WEEKLY or FREQ=YEARLY, or list each occurrence as a separate event")
		}
	}
	return err
}

// unfold returns the lines of a calendar; one that begins with a space goes on with the
// one before.
func unfold(r io.Reader) (lines []string, err error) {
	in := bufio.NewScanner(r)
	for in.Scan() {
		line := strings.TrimRight(in.Text(), "\r")
		if n := len(lines); n > 0 && (strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")) {
			lines[n-1] += line[1:]
			continue
		}
		lines = append(lines, line)
	}
	return lines, in.Err()
}

// calendarTime reads a time or a whole day, in the zone that its parameters name.
func calendarTime(params, value string) (at time.Time, day bool, err error) {
	zone := time.UTC
	for _, p := range strings.Split(params, ";") {
		if name, ok := strings.CutPrefix(p, "TZID="); ok {
			if zone, err = time.LoadLocation(strings.Trim(name, `"`)); err != nil {
				return at, false, cli.Usagef("unknown time zone %q in the calendar", name)
			}
		}
	}
	for layout, whole := range map[string]bool{"20060102": true, "20060102T150405": false, "20060102T150405Z": false} {
		if at, err = time.ParseInLocation(layout, value, zone); err == nil {
			return at, whole, nil
		}
	}
	return at, false, cli.Usagef("invalid time %q in the calendar", value).WithHint("use the form 20261225 or 20261225T100000Z")
}
