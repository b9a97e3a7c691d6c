// Package calendar reads iCalendar files (RFC 5545) as mutes (periods in which alarms are suppressed), and expands
// their recurrence rules.
package calendar

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	ics "github.com/arran4/golang-ical"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Calendar is the parsed content of an iCalendar file.
type Calendar struct {
	Mutes []analysis.EntropyMute // each with the UID of its event
	UIDs  []string               // UIDs of all events, including those that mute nothing
	Notes []string               // messages for the user about assumptions and skipped events
}

// component holds the properties of a VEVENT or another component, by name.
type component map[string][]*ics.BaseProperty

func (c component) value(name string) string {
	if len(c[name]) == 0 {
		return ""
	}
	return strings.TrimSpace(c[name][0].Value)
}

type parser struct {
	Calendar

	events      []component
	definitions map[string]*definition
	zones       map[string]*time.Location // by TZID
	local       *time.Location            // zone for dates, and for times that have none
	named       string                    // X-WR-TIMEZONE
	usedLocal   bool
	skipped     int
}

// Read returns the events of a file as mutes. Dates, and times without a zone, are interpreted in the given location.
// If that is nil, the file's own zone applies, or else UTC. An event that cannot be read is an error.
func Read(r io.Reader, local *time.Location) (*Calendar, error) {
	p := &parser{definitions: map[string]*definition{}, zones: map[string]*time.Location{}}
	if err := p.read(r); err != nil {
		return nil, err
	}
	if len(p.events) == 0 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the calendar contains no events").
			WithHint("use an iCalendar file whose events have BEGIN:VEVENT and DTSTART")
	}
	p.local = cmp.Or(local, named(p.named), time.UTC)
	moved := map[string][]*ics.BaseProperty{} // occurrences that another event replaces, by UID
	for _, e := range p.events {
		moved[e.value("UID")] = append(moved[e.value("UID")], e["RECURRENCE-ID"]...)
	}
	for _, e := range p.events {
		if len(e["RECURRENCE-ID"]) == 0 {
			e["EXDATE"] = append(e["EXDATE"], moved[e.value("UID")]...)
		}
		p.UIDs = append(p.UIDs, uid(e))
		if err := p.event(e); err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "event %.60q: %s", cmp.Or(e.value("SUMMARY"), e.value("UID")), entropy.AsError(err).Message).
				WithHint("correct or remove this event; nothing was muted")
		}
	}
	if p.usedLocal {
		p.Notes = append(p.Notes, fmt.Sprintf("whole days and times without a zone are in %s; change that with --zone", p.local))
	}
	if p.skipped > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("skipped %d of %d events that are canceled or have no length", p.skipped, len(p.events)))
	}
	return &p.Calendar, nil
}

// essential matches the lines that must parse. Other lines, such as descriptions, are often malformed in real files.
var essential = lazyregexp.New(`(?i)^(DTSTART|DTEND|DURATION|RRULE|RDATE|EXDATE|RECURRENCE-ID)[;:]`)

// read collects the events and time zones of a file, which may hold several calendars.
func (p *parser) read(r io.Reader) error {
	open := []component{{}}
	zone := new(definition)
	lines := ics.NewCalendarStream(r)
	for more := true; more; {
		line, n, err := lines.ReadLine()
		if more = err == nil; !more && !errors.Is(err, io.EOF) {
			return err
		}
		if line == nil {
			continue
		}
		property, err := ics.ParseProperty(*line)
		if err != nil || property == nil {
			if essential().MatchString(string(*line)) {
				return fmt.Errorf("line %d is not valid iCalendar: %.60q", n, *line)
			}
			continue
		}
		switch top, name := open[len(open)-1], strings.ToUpper(property.IANAToken); {
		case name == "BEGIN":
			open = append(open, component{name: {property}})
		case name == "END" && len(open) > 1:
			open, zone = open[:len(open)-1], p.end(top, zone)
		case name == "X-WR-TIMEZONE":
			p.named = strings.TrimSpace(property.Value)
		default:
			top[name] = append(top[name], property)
		}
	}
	if slices.ContainsFunc(open, func(c component) bool { return strings.EqualFold(c.value("BEGIN"), "VEVENT") }) {
		return errors.New("the calendar ends in the middle of an event")
	}
	return nil
}

// end stores a complete component, and returns the zone definition that later STANDARD and DAYLIGHT parts belong to.
func (p *parser) end(c component, zone *definition) *definition {
	newer := func(o *observance) {
		if start := c.value("DTSTART"); start >= o.start {
			*o = observance{start, c.value("TZOFFSETTO")}
		}
	}
	switch strings.ToUpper(c.value("BEGIN")) {
	case "VEVENT":
		p.events = append(p.events, c)
	case "STANDARD":
		newer(&zone.standard)
	case "DAYLIGHT":
		newer(&zone.daylight)
	case "VTIMEZONE":
		zone.location, p.definitions[c.value("TZID")] = c.value("X-LIC-LOCATION"), zone
		return new(definition)
	}
	return zone
}
