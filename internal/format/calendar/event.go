package calendar

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	ics "github.com/arran4/golang-ical"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// longestText bounds a summary or a UID, in bytes.
const longestText = 256

func shorten(s string) string { return strings.ToValidUTF8(s[:min(len(s), longestText)], "") }

func uid(e component) string { return shorten(e.value("UID")) }

// event adds the mutes of an event: one for each recurrence rule, and one for each single date.
func (p *parser) event(e component) error {
	if err := supported(e); err != nil {
		return err
	}
	start, day, err := p.moment(e["DTSTART"][0], e.value("DTSTART"), nil)
	if err != nil {
		return err
	}
	end, err := p.ending(e, start, day)
	if err != nil {
		return err
	}
	if strings.EqualFold(e.value("STATUS"), "CANCELLED") || end.Equal(start) { //nolint:misspell // as in RFC 5545
		p.skipped++
		return nil
	}
	first := analysis.TimeWindow{From: start, To: end}
	excluded, err := p.dates(e["EXDATE"], first, day)
	extra, extraErr := p.dates(e["RDATE"], first, day)
	if err = errors.Join(err, extraErr); err != nil {
		return err
	}
	var except []string
	for _, w := range excluded {
		except = append(except, stamp(w.From))
	}
	m := analysis.EntropyMute{Reason: shorten(strings.Join(strings.Fields(e.value("SUMMARY")), " ")), Event: uid(e), Zone: start.Location().String()}
	rules := slices.DeleteFunc(e["RRULE"], func(r *ics.BaseProperty) bool { return strings.TrimSpace(r.Value) == "" })
	for _, rule := range rules {
		r := m
		r.From, r.Until, r.Repeat, r.Rule, r.Except = start, end, analysis.MuteRule, rule.Value, strings.Join(except, " ")
		if _, err := NewRecurrence(&r); err != nil {
			return err
		}
		if err := p.add(&r); err != nil {
			return err
		}
	}
	if len(rules) == 0 {
		extra = slices.Insert(extra, 0, first)
	}
	for _, w := range slices.DeleteFunc(extra, func(w analysis.TimeWindow) bool { return slices.Contains(except, stamp(w.From)) }) {
		m.From, m.Until = w.From, w.To
		if err := p.add(&m); err != nil {
			return err
		}
	}
	return nil
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func supported(e component) error {
	switch {
	case len(e["DTSTART"]) == 0:
		return errors.New("it has no DTSTART")
	case len(e["EXRULE"]) > 0:
		return errors.New("EXRULE is not supported; list the dates with EXDATE")
	case len(e["RECURRENCE-ID"]) > 0 && parameter(e["RECURRENCE-ID"][0], "RANGE") != "":
		return errors.New("RECURRENCE-ID with RANGE is not supported; split the event into two series")
	}
	return nil
}

func (p *parser) add(m *analysis.EntropyMute) error {
	m.From, m.Until = m.From.UTC(), m.Until.UTC()
	p.Mutes = append(p.Mutes, *m)
	return m.Validate()
}

// ending returns when an event's first occurrence ends.
func (p *parser) ending(e component, start time.Time, day bool) (end time.Time, err error) {
	switch end = start; {
	case e.value("DTEND") != "":
		end, _, err = p.moment(e["DTEND"][0], e.value("DTEND"), start.Location())
	case e.value("DURATION") != "":
		end, err = after(start, e.value("DURATION"))
	}
	if day && end.Equal(start) {
		end = start.AddDate(0, 0, 1)
	}
	return end, err
}

// dates returns the time windows listed by EXDATE or RDATE properties. The event's first occurrence supplies the
// default zone, time of day and length.
func (p *parser) dates(properties []*ics.BaseProperty, first analysis.TimeWindow, wholeDays bool) (all []analysis.TimeWindow, err error) {
	zone := first.From.Location()
	length := wall(first.To.In(zone), time.UTC).Sub(wall(first.From, time.UTC))
	for _, property := range properties {
		for text := range strings.FieldsFuncSeq(property.Value, func(r rune) bool { return r == ',' || r == ' ' }) {
			text, until, period := strings.Cut(text, "/")
			at, day, err := p.moment(property, text, zone)
			if !period && (day || wholeDays) {
				at = time.Date(at.Year(), at.Month(), at.Day(), first.From.Hour(), first.From.Minute(), first.From.Second(), 0, zone)
			}
			end := wall(wall(at.In(zone), time.UTC).Add(length), zone)
			switch {
			case err != nil || !period:
			case strings.Contains(until, "P"):
				end, err = after(at, until)
			default:
				end, _, err = p.moment(property, until, zone)
			}
			if err != nil {
				return nil, err
			}
			all = append(all, analysis.TimeWindow{From: at, To: end})
		}
	}
	return all, nil
}

func parameter(property *ics.BaseProperty, name string) string {
	for key, values := range property.ICalParameters {
		if strings.EqualFold(key, name) {
			return strings.Join(values, ",")
		}
	}
	return ""
}

// moment parses a date or time from a property. A value without a TZID is interpreted in zone or, if that is nil, in p.local.
func (p *parser) moment(property *ics.BaseProperty, text string, zone *time.Location) (at time.Time, day bool, err error) {
	plain, utc := strings.CutSuffix(strings.NewReplacer("-", "", ":", "").Replace(strings.ToUpper(text)), "Z")
	day = !strings.Contains(plain, "T")
	switch id := parameter(property, "TZID"); {
	case utc && !day:
		zone = time.UTC
	case id != "":
		if zone, err = p.zoneOf(id); err != nil {
			return at, day, err
		}
	case zone == nil:
		zone, p.usedLocal = p.local, true
	}
	for _, layout := range []string{"20060102T150405", "20060102", "20060102T1504"} {
		if at, err = time.ParseInLocation(layout, plain, zone); err == nil {
			return at, day, nil
		}
	}
	return at, day, fmt.Errorf("%s is %.40q, not a time such as 20261225 or 20261225T100000Z", property.IANAToken, text)
}

var duration = lazyregexp.New(`^\+?P(?:(\d{1,4})W)?(?:(\d{1,5})D)?(?:T(?:(\d{1,6})H)?(?:(\d{1,7})M)?(?:(\d{1,9})S)?)?$`)

// after returns start plus the iCalendar DURATION in text. Days and weeks follow the wall clock.
func after(start time.Time, text string) (time.Time, error) {
	parts := duration().FindStringSubmatch(strings.ToUpper(text))
	if parts == nil {
		return start, fmt.Errorf("%.40q is not a duration such as PT2H", text)
	}
	n := func(i int) int {
		v, _ := strconv.Atoi(parts[i]) // a part that is left out is 0
		return v
	}
	return start.AddDate(0, 0, 7*n(1)+n(2)).Add(time.Duration(n(3))*time.Hour + time.Duration(n(4))*time.Minute + time.Duration(n(5))*time.Second), nil
}
