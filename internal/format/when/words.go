package when

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// ErrAmbiguous is in the error for a date whose day and month could be in either order.
var ErrAmbiguous = errors.New("which is ambiguous: use --times first=day or first=month (times.first in a rule)")

// token is a run of digits or letters, or one other character.
type token struct {
	kind byte // '0' digits, 'a' letters, else the character
	text string
}

func split(s string) (all []token) {
	for i := 0; i < len(s); {
		kind := class(s[i])
		j := i + 1
		for (kind == '0' || kind == 'a') && j < len(s) && class(s[j]) == kind {
			j++
		}
		all = append(all, token{kind, s[i:j]})
		i = j
	}
	return all
}

func class(c byte) byte {
	switch {
	case c >= '0' && c <= '9':
		return '0'
	case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z':
		return 'a'
	}
	return c
}

func (t token) number() (n int) {
	for _, c := range t.text {
		n = n*10 + int(c-'0')
	}
	return n
}

// month returns the number of a month's English name, or 0.
func (t token) month() int {
	if t.kind != 'a' || len(t.text) < 3 {
		return 0
	}
	name := strings.ToLower(t.text)
	for m := time.January; m <= time.December; m++ {
		full := strings.ToLower(m.String())
		if name == full || name == full[:3] || name == "sept" && m == time.September {
			return int(m)
		}
	}
	return 0
}

func (t token) weekday() bool {
	for d := time.Sunday; d <= time.Saturday; d++ {
		full := strings.ToLower(d.String())
		if name := strings.ToLower(t.text); len(name) >= 3 && strings.HasPrefix(full, name) {
			return true
		}
	}
	return false
}

// reading is the parser's state: the remaining tokens and the fields parsed so far.
type reading struct {
	style *Style
	rest  []token

	year, month, day        int
	hour, minute, sec, nano int
	zone                    *time.Location
}

var errWords = errors.New("which is not a time in a known format")

// words reads a time that is written with separators or names.
func (s *Style) words(text string) (t time.Time, err error) {
	r := &reading{style: s, rest: split(text)}
	for len(r.rest) > 0 && r.rest[0].kind == 'a' && r.rest[0].weekday() {
		r.rest = r.rest[1:]
		r.skip(" ,")
	}
	if err = r.date(); err != nil {
		return t, err
	}
	r.skip(" ,T-:_") // between date and time
	if len(r.rest) > 0 && (r.at(0).kind == '0') {
		if err = r.clock(); err != nil {
			return t, err
		}
	}
	if err = r.offset(); err != nil {
		return t, err
	}
	if r.skip(" "); r.year == 0 && r.at(0).kind == '0' && len(r.at(0).text) == 4 { // date(1) and ctime(3) put the year last
		r.year, r.rest = r.at(0).number(), r.rest[1:]
	}
	if len(r.rest) > 0 && r.zone == nil {
		if err = r.offset(); err != nil {
			return t, err
		}
	}
	if len(r.rest) > 0 || r.year == 0 {
		return t, errWords
	}
	if r.zone == nil {
		r.zone = s.zone()
	}
	t = time.Date(r.year, time.Month(r.month), r.day, r.hour, r.minute, r.sec, r.nano, r.zone)
	if d := time.Date(r.year, time.Month(r.month), r.day, 0, 0, 0, 0, time.UTC); d.Day() != r.day || int(d.Month()) != r.month {
		return t, errors.New("which is not a valid date")
	}
	return t, nil
}

// at returns the ith remaining token, or the zero token past the end.
func (r *reading) at(i int) token {
	if i < len(r.rest) {
		return r.rest[i]
	}
	return token{}
}

// skip consumes leading tokens that are in chars. If chars has a T, it also matches a lone T or t.
func (r *reading) skip(chars string) {
	for len(r.rest) > 0 && (strings.IndexByte(chars, r.rest[0].kind) >= 0 || (r.rest[0].text == "T" || r.rest[0].text == "t") && strings.Contains(chars, "T")) {
		r.rest = r.rest[1:]
	}
}

// date reads a date. The year may be missing after the name of a month.
func (r *reading) date() error {
	a, b, c := r.at(0), r.at(2), r.at(4)
	sep := r.at(1).kind
	switch {
	case a.month() > 0: // Dec 31, 2025
		r.rest = r.rest[1:]
		r.skip(" .")
		if d := r.at(0); d.kind != '0' || len(d.text) > 2 {
			return errWords
		}
		r.month, r.day, r.rest = a.month(), r.at(0).number(), r.rest[1:]
		r.skip(" ,")
		if y := r.at(0); y.kind == '0' && len(y.text) == 4 {
			r.year, r.rest = y.number(), r.rest[1:]
		}
		return nil
	case a.kind != '0':
		return errWords
	case len(a.text) == 8 && (sep == 'a' || sep == ' ' || sep == '-' || sep == '_'): // 20251231T140506
		n := a.number()
		r.year, r.month, r.day, r.rest = n/10000, n/100%100, n%100, r.rest[1:]
		return nil
	case len(a.text) <= 2 && (b.month() > 0 || r.at(1).month() > 0): // 31 Dec 2025, 31-DEC-25, 31Dec2025
		return r.named(a)
	case b.kind != '0' || c.kind != '0' || r.at(3).kind != sep || sep != '-' && sep != '/' && sep != '.' && sep != ':':
		return errWords
	}
	r.rest = r.rest[5:]
	if len(a.text) == 4 {
		r.year, r.month, r.day = a.number(), b.number(), c.number()
		return nil
	}
	return r.short(a, b, c, sep)
}

// named parses a date in the order day, month name, year.
func (r *reading) named(day token) error {
	r.rest = r.rest[1:]
	r.skip(" -/.")
	r.month, r.day, r.rest = r.at(0).month(), day.number(), r.rest[1:]
	r.skip(" -/.,")
	y := r.at(0)
	if y.kind != '0' || len(y.text) != 4 && len(y.text) != 2 {
		return errWords
	}
	r.year, r.rest = century(y), r.rest[1:]
	return nil
}

// century returns a token's year, mapping two digits to the range 1970 to 2069.
func century(y token) int {
	n := y.number()
	if len(y.text) == 2 {
		if n += 1900; n < 1970 {
			n += 100
		}
	}
	return n
}

// short parses a numeric date that begins with the day or the month rather than the year.
func (r *reading) short(a, b, c token, sep byte) error {
	if len(c.text) != 4 && (len(c.text) != 2 || r.style.First == "" && sep != '.') {
		return errors.New("whose year is not clear: use --times first=day, first=month or format=FORMAT (times in a rule)")
	}
	r.year = century(c)
	first, second := a.number(), b.number()
	order := r.style.First
	if order == "" && sep == '.' { // by convention, a date with dots has the day first
		order = DayFirst
	}
	switch {
	case first > 12 && second > 12: // invalid in either order
	case first > 12 && order == MonthFirst:
		return errors.New("which is not a valid date with the month first: check --times first (times.first in a rule)")
	case second > 12 && order == DayFirst:
		return errors.New("which is not a valid date with the day first: check --times first (times.first in a rule)")
	case first > 12:
		order = DayFirst
	case second > 12:
		order = MonthFirst
	case order == "" && first != second:
		return ErrAmbiguous
	}
	r.day, r.month = first, second
	if order == MonthFirst {
		r.day, r.month = second, first
	}
	return nil
}

// clock reads a time of day.
func (r *reading) clock() error {
	a := r.at(0)
	if len(a.text) == 6 || len(a.text) == 4 && r.at(1).kind != ':' { // 140506
		n := a.number()
		if len(a.text) == 4 {
			n *= 100
		}
		r.hour, r.minute, r.sec, r.rest = n/10000, n/100%100, n%100, r.rest[1:]
		r.fraction()
		return r.meridiem()
	}
	sep := r.at(1).kind
	if len(a.text) > 2 || sep != ':' && sep != '.' || r.at(2).kind != '0' || len(r.at(2).text) != 2 {
		if sep = r.at(1).kind; len(a.text) <= 2 && (sep == ' ' || sep == 'a') { // 2 PM
			r.hour, r.rest = a.number(), r.rest[1:]
			before := len(r.rest)
			if err := r.meridiem(); err != nil || len(r.rest) < before-1 || len(r.rest) < before && sep == 'a' {
				return err
			}
		}
		return errWords
	}
	r.hour, r.minute, r.rest = a.number(), r.at(2).number(), r.rest[3:]
	if r.at(0).kind == sep && r.at(1).kind == '0' && len(r.at(1).text) == 2 {
		r.sec, r.rest = r.at(1).number(), r.rest[2:]
		r.fraction()
	}
	return r.meridiem()
}

// fraction parses fractional seconds after a dot, comma or colon.
func (r *reading) fraction() {
	if k := r.at(0).kind; (k == '.' || k == ',' || k == ':') && r.at(1).kind == '0' {
		digits := (r.at(1).text + "000000000")[:9]
		r.nano, r.rest = token{'0', digits}.number(), r.rest[2:]
	}
}

// meridiem reads AM or PM, and checks the time of day.
func (r *reading) meridiem() error {
	at := 0
	if r.at(0).kind == ' ' {
		at = 1
	}
	word := strings.ToUpper(r.at(at).text)
	if r.at(at+1).kind == '.' && (word == "A" || word == "P") && strings.EqualFold(r.at(at+2).text, "m") { // p.m.
		word += "M"
		r.rest = r.rest[2:]
		if r.at(at+1).kind == '.' {
			r.rest = r.rest[1:]
		}
	}
	if word == "AM" || word == "PM" {
		if r.hour < 1 || r.hour > 12 {
			return errors.New("whose hour is invalid")
		}
		r.hour %= 12
		if word == "PM" {
			r.hour += 12
		}
		r.rest = r.rest[at+1:]
	}
	if r.hour > 23 || r.minute > 59 || r.sec > 60 {
		return errors.New("whose time of day is invalid")
	}
	return nil
}

// offset reads a zone: Z, UTC, GMT, +01, +0100, +01:00, each also after a space, and the
// name that may follow it in brackets.
func (r *reading) offset() error {
	r.skip(" ")
	named := false
	switch name := r.at(0); strings.ToUpper(name.text) {
	case "Z", "UTC", "GMT", "UT":
		r.zone, r.rest = time.UTC, r.rest[1:]
		named = true
	default:
		if name.kind == 'a' {
			return r.zoneName()
		}
	}
	if k := r.at(0).kind; (k == '+' || k == '-') && r.at(1).kind == '0' {
		n, digits := r.at(1).number(), len(r.at(1).text)
		after := 2
		switch {
		case digits <= 2 && r.at(2).kind == ':' && r.at(3).kind == '0' && len(r.at(3).text) == 2:
			n, after = n*100+r.at(3).number(), 4
		case digits <= 2:
			n *= 100
		case digits != 4 && digits != 3:
			return errWords
		}
		seconds := n/100*3600 + n%100*60
		if n/100 > 18 || n%100 > 59 {
			return errors.New("whose offset is invalid")
		}
		if k == '-' {
			seconds = -seconds
		}
		r.zone, r.rest, named = time.FixedZone("", seconds), r.rest[after:], true
	}
	if r.skip(" "); named && (r.at(0).kind == '[' || r.at(0).kind == '(') { // [Europe/Berlin], (CET)
		r.rest = nil
	}
	return nil
}

// zoneName parses an IANA zone name such as Europe/Berlin. It rejects abbreviations such as CET or IST, which several
// regions use.
func (r *reading) zoneName() error {
	var name strings.Builder
	i := 0
	for ; i < len(r.rest) && r.rest[i].kind != ' '; i++ {
		name.WriteString(r.rest[i].text)
	}
	if zone, err := time.LoadLocation(name.String()); err == nil && strings.Contains(name.String(), "/") {
		r.zone, r.rest = zone, r.rest[i:]
		return nil
	}
	return fmt.Errorf("whose zone %.20q is unknown or used by several regions: set times.zone, or use an offset such as +01:00", name.String())
}
