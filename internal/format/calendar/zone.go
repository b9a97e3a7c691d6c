package calendar

import (
	"errors"
	"fmt"
	"strings"
	"time"

	ics "github.com/arran4/golang-ical"
)

// loadZone returns the zone of an IANA name, or of an offset such as +0530.
func loadZone(name string) (*time.Location, error) {
	for _, layout := range []string{"-0700", "-070000"} {
		if t, err := time.Parse(layout, name); err == nil {
			_, offset := t.Zone()
			return time.FixedZone(name, offset), nil
		}
	}
	if name == "Local" {
		return nil, errors.New("the local zone differs between hosts")
	}
	return time.LoadLocation(name)
}

// definition is a VTIMEZONE.
type definition struct {
	location           string // X-LIC-LOCATION
	standard, daylight observance
}

// observance is the newest STANDARD or DAYLIGHT part of a definition.
type observance struct{ start, offset string }

// usualZones lists the zones that may replace a VTIMEZONE with a nonstandard name, if their offsets match.
var usualZones = []string{
	"Europe/London", "Europe/Berlin", "Europe/Helsinki", "Atlantic/Azores", "America/St_Johns", "America/Halifax", "America/New_York", "America/Chicago",
	"America/Denver", "America/Los_Angeles", "America/Anchorage", "Australia/Adelaide", "Australia/Sydney", "Pacific/Auckland",
}

// zoneOf returns the zone that a TZID means.
func (p *parser) zoneOf(id string) (*time.Location, error) {
	if zone := p.zones[id]; zone != nil {
		return zone, nil
	}
	d := p.definitions[id]
	zone := named(id)
	if zone == nil && d != nil {
		if zone = named(d.location); zone == nil {
			if zone = d.similar(); zone != nil {
				p.Notes = append(p.Notes, fmt.Sprintf("the time zone %q is read as %s, which has the same offsets", id, zone))
			}
		}
	}
	if zone == nil {
		return nil, fmt.Errorf("unknown time zone %.60q", id)
	}
	p.zones[id] = zone
	return zone, nil
}

// named returns the zone of an IANA or Windows name, which may follow a vendor's prefix.
func named(id string) *time.Location {
	for name := id; name != ""; _, name, _ = strings.Cut(name, "/") {
		if zone, err := loadZone(name); err == nil {
			return zone
		}
	}
	return ics.WindowsTimezoneToIANA(id)
}

// similar returns a zone with the same offsets in the same hemisphere, or nil.
func (d *definition) similar() *time.Location {
	standard := named(d.standard.offset)
	if d.daylight.offset == "" || d.daylight.offset == d.standard.offset {
		return standard
	}
	month := func(o observance) string { return (o.start + "000000")[4:6] }
	winter, summer := time.Date(2026, 1, 15, 0, 0, 0, 0, time.UTC), time.Date(2026, 7, 15, 0, 0, 0, 0, time.UTC)
	for _, name := range usualZones {
		zone, err := time.LoadLocation(name)
		if err != nil {
			continue
		}
		a, b, south := winter.In(zone), summer.In(zone), winter.In(zone).IsDST()
		if south {
			a, b = b, a
		}
		// The months in which STANDARD and DAYLIGHT start reveal the hemisphere. Outlook starts both in January 1601, so
		// accept either hemisphere if the months are equal.
		if a.Format("-0700") == d.standard.offset && b.Format("-0700") == d.daylight.offset &&
			(month(d.daylight) == month(d.standard) || month(d.daylight) > month(d.standard) == south) {
			return zone
		}
	}
	return nil
}
