package analysiscmd

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// measures names the columns that hold a step's outcome, duration and value. Each is a name, noColumn or empty.
type measures struct {
	outcome, duration, value string
	unit                     string // of a duration column that holds lengths; see [when.LengthUnits]
	from, to                 string // start and end time columns, used if there is no duration column
}

// standardDurations are the attributes that the analyzer reads as a duration, best first.
var standardDurations = []string{"latency_ms", "duration_ms", "latency_sec"}

var (
	outcomeNames = lazyregexp.New(`(?i)(^|[._ -])(outcome|result|conclusion|verdict|ergebnis)$`)
	exitNames    = lazyregexp.New(`(?i)(exit|return|error)[._ -]?(code|status|val(ue)?)$|^(rc|exit)$`)
	troubleNames = lazyregexp.New(`(?i)status|success|fail|error|(^|[._ -])(ok|state|passed)$`)
	statusNames  = lazyregexp.New(`(?i)status|(^|[._ -])(state|stage|phase)$`)
	outcomeWords = lazyregexp.New(
		`(?i)^(ok|succe(ss|ssful|eded)|pass(ed)?|completed|done|fail(ed|ure)?|error|time(d)?[_ ]?out|cancell?ed|skipped|aborted|killed)$`)
	durationNames = lazyregexp.New(`(?i)duration|latency|elapsed|run[._ -]?time|dauer|took|(^|[._ (-])(s|secs?|seconds|ms|millis|milliseconds)\)?$`)
	rateNames     = lazyregexp.New(`(?i)(^|[._ -])per[._ -]`)
	lastWord      = lazyregexp.New(`([A-Z]?[a-zµ]+|[A-Z]+)[)\]]?$`)
	jobNames      = lazyregexp.New(`(?i)^(job|pipeline|workflow|dag|script|queue)([._ -]?name)?$`)
)

// unitWords maps the last word of a column's name to the unit that it states. Its first word for a unit is shown to the user.
var unitWords = map[string][]string{
	when.Nanos: {"nanoseconds", "ns", "nanos"}, when.Micros: {"microseconds", "us", "µs", "micros"},
	when.Millis: {"milliseconds", "ms", "millis", "msec"}, when.Seconds: {"seconds", "s", "sec", "secs"},
	"m": {"minutes", "min", "mins"}, "h": {"hours", "h"}, "d": {"days", "d"}, when.Clock: {"hh:mm:ss"},
}

// unit returns the unit of a duration that the field's name or notation states, or "".
func (f *field) unit() string {
	if len(f.Examples) > 0 {
		if _, err := when.Length(f.Examples[0], when.Clock); err == nil {
			return when.Clock
		}
	}
	word := strings.ToLower(strings.TrimRight(lastWord().FindString(f.Name), ")]"))
	for unit, words := range unitWords {
		if slices.Contains(words, word) {
			return unit
		}
	}
	return ""
}

// recurs reports whether a field holds the names of things that run repeatedly, such as nightly jobs, rather than the
// IDs of single runs (cases). The field must be named like "job" or "pipeline", and its values must on average either
// fill many rows or be spread across the file.
func (f *field) recurs() bool {
	if !jobNames().MatchString(f.Name) || !f.repeats() {
		return false
	}
	first, spans := map[string]int{}, 0
	for row, v := range f.cells {
		if last, ok := first[v]; ok && v != "" {
			spans += row - last
		}
		first[v] = row
	}
	return f.filled >= 20*f.Values || f.filled >= 5*f.Values && 2*spans >= f.Values*len(f.cells)
}

// verdicts returns the share of a field's values that are words for success or failure.
func (f *field) verdicts() float64 {
	n := 0
	for word, count := range f.seen {
		n += count * boolToInt(outcomeWords().MatchString(word))
	}
	return float64(n) / float64(max(1, f.filled))
}

func (f *field) isNumber() bool { return f.filled > 0 && 10*f.numbers >= 9*f.filled }

// isMeasurement reports whether a field holds numbers other than IDs, times or the numbers of so many rows.
func (f *field) isMeasurement(rows int) bool {
	if !f.isNumber() || f.Values < 2 || idNames().MatchString(f.Name) || f.isTime() && timeNames().MatchString(f.Name) {
		return false
	}
	low, high := math.Inf(1), math.Inf(-1)
	for s := range f.seen {
		n, err := strconv.Atoi(s)
		if err != nil {
			return true
		}
		low, high = min(low, float64(n)), max(high, float64(n))
	}
	return measure().MatchString(f.Name) || f.Values < f.filled || high-low >= float64(rows)
}

func outcomeScore(f *field) []int {
	switch {
	case f.Name == "outcome":
		return []int{3, 0}
	case f.verdicts() >= 0.9 && (outcomeNames().MatchString(f.Name) || troubleNames().MatchString(f.Name)):
		return []int{2, 0}
	case exitNames().MatchString(f.Name) && f.isNumber(), outcomeNames().MatchString(f.Name) && f.Values <= 8 && f.numbers == 0:
		return []int{1, 0}
	}
	return nil
}

func durationScore(f *field) []int {
	if i := slices.Index(standardDurations, f.Name); i >= 0 && f.isNumber() {
		return []int{len(standardDurations) - i, 0}
	}
	if !f.isNumber() || f.isTime() || !durationNames().MatchString(f.Name) || rateNames().MatchString(f.Name) {
		return nil
	}
	return []int{0, 0}
}

func clockDurationScore(f *field) []int {
	if f.unit() != when.Clock || !durationNames().MatchString(f.Name) {
		return nil
	}
	return []int{0, 0}
}

// guessMeasuresByName picks the outcome and duration columns by their names.
func (l *preview) guessMeasuresByName(m *measures) {
	if m.outcome == "" {
		m.outcome = l.pick("outcome", outcomeScore)
	}
	if m.duration == "" && !isColumn(m.value) {
		m.duration = l.pick("duration", durationScore)
	}
}

// isColumn reports whether its argument is a column name, as opposed to "" (unset) or noColumn.
func isColumn(column string) bool { return column != "" && column != noColumn }

// guessRest looks for a duration or value column among the unassigned columns. It warns about any leftover column whose
// analysis could have revealed a fault. The last argument holds the columns that the user chose with flags; those
// choices are kept.
func (l *preview) guessRest(c *columns, given columns) {
	cases := l.used("case")
	changes := func(f *field) bool { return f.Use == "" && f.filled > 0 && f.Values > 1 && f.varies(cases) == 1 }
	l.guessSpan(c, given, changes)
	for use, name := range map[string]*string{"step": &c.step, "outcome": &c.outcome} {
		if f := l.used(use); f != nil && given.byUse()[use] == "" && l.isOrderStatus(c, f) {
			f.Use, *name = "", ""
		}
	}
	if c.duration == "" && !isColumn(c.value) {
		c.duration = l.pick("duration", clockDurationScore)
	}
	if c.value == "" && !isColumn(c.duration) {
		c.value = l.pick("value", func(f *field) []int {
			if (f.Name != "value" || !f.isNumber()) && (!changes(f) || !f.isMeasurement(l.total) || troubleNames().MatchString(f.Name)) {
				return nil
			}
			return []int{boolToInt(f.Name == "value"), boolToInt(measure().MatchString(f.Name)), f.Values}
		})
	}
	if f := l.used("duration"); f != nil && c.from == "" {
		c.unit = cmp.Or(c.unit, f.unit())
	}
	l.doubtUnused(c, given, changes)
}

// guessSpan looks for a second time column, and tries actual times before planned ones.
func (l *preview) guessSpan(c *columns, given columns, changes func(*field) bool) {
	first := l.used("time")
	mayBeTime := func(f *field) bool { // beside a named column of dates, other numbers are no Unix times unless their name says so
		return !f.isNumber() || !l.headless && (given.time == "" || timeNames().MatchString(f.Name) || first != nil && first.isNumber())
	}
	for _, planned := range []bool{false, true} {
		for i := range l.Fields {
			f := &l.Fields[i]
			named := f.Name == given.duration && (given.unit == "" || !f.isNumber()) && (f.isTime() || f.numbers == 0 && (f.time > 0 || f.numericDates))
			detected := f.isTime() && mayBeTime(f) && c.duration == "" && !isColumn(c.value) && changes(f)
			if f.isPlanned() == planned && (named || detected) {
				l.span(c, f, given)
			}
		}
	}
}

// doubtUnused records a warning for each unassigned column that varies and could reveal a fault.
func (l *preview) doubtUnused(c *columns, given columns, changes func(*field) bool) {
	for i := range l.Fields {
		switch f := &l.Fields[i]; {
		case !changes(f), l.isOrderStatus(c, f), l.orders && f.isTime() && f.isPlanned():
		case f.isTime() && (f.numbers < f.filled || timeNames().MatchString(f.Name)):
			if given.duration == "" && (!isColumn(c.duration) || c.from != "") {
				l.doubt("%s looks like a second time, and was not analyzed", f.Name)
			}
		case f.looksLikeOutcome():
			if given.outcome == "" && c.outcome == "" {
				l.doubt("%s looks like an outcome, and was not analyzed", f.Name)
			}
		case given.value == "" && !isColumn(given.duration) && f.isMeasurement(l.total):
			l.doubt("%s looks like a measurement, and was not analyzed", f.Name)
		case given.duration == "" && !isColumn(c.duration) && durationNames().MatchString(f.Name):
			l.doubt("%s looks like a duration, but is not a number", f.Name)
		}
	}
}

func (f *field) looksLikeOutcome() bool {
	return f.verdicts() >= 0.5 || outcomeNames().MatchString(f.Name) || troubleNames().MatchString(f.Name)
}

// durationAttr returns the name of the event attribute that receives the duration.
func (m measures) durationAttr() string {
	switch {
	case m.from == "" && m.unit == when.Seconds:
		return "latency_sec"
	case m.duration == "latency_ms":
		return m.duration
	}
	return "duration_ms"
}

// addTo extends the import rule r to copy the outcome, duration and value columns into the tags and attributes that the
// analyzer reads. The rule also drops any other columns that the analyzer would read in their place.
func (m measures) addTo(r *ingest.Rule) {
	attrs := map[string]string{}
	if isColumn(m.outcome) {
		if r.Tags == nil {
			r.Tags = map[string]string{}
		}
		r.Tags["outcome"] = "{" + m.outcome + "|''}"
	}
	attr := ""
	if isColumn(m.duration) {
		switch attr = m.durationAttr(); {
		case m.from != "":
			r.Durations = map[string]ingest.Span{attr: {From: m.from, To: m.to}}
		case m.unit == "": // such a file is previewed, but not imported
		case m.unit != when.Seconds && m.unit != when.Millis:
			r.Durations = map[string]ingest.Span{attr: {Field: m.duration, Unit: m.unit}}
		case attr != m.duration:
			attrs[attr] = m.duration
		}
	}
	if isColumn(m.value) && m.value != "value" {
		attrs["value"] = m.value
	}
	if len(attrs) > 0 {
		r.Attrs = attrs
	}
	for name, column := range map[string]string{"outcome": m.outcome, "value": m.value} {
		if column == noColumn {
			r.Drop = append(r.Drop, name)
		}
	}
	if m.duration != attr || isColumn(m.value) {
		r.Drop = append(r.Drop, slices.DeleteFunc(slices.Clone(standardDurations), func(name string) bool { return name == attr })...)
	}
}

// words returns a short description of each outcome, duration or value column that is set.
func (m measures) words() (parts []string) {
	if isColumn(m.outcome) {
		parts = append(parts, "outcome = "+m.outcome)
	}
	if m.from != "" {
		parts = append(parts, "duration = from "+m.from+" to "+m.to)
	} else if isColumn(m.duration) && m.unit != "" {
		parts = append(parts, "duration = "+m.duration+" (in "+unitWords[m.unit][0]+")")
	}
	if isColumn(m.value) {
		parts = append(parts, "value = "+m.value)
	}
	return parts
}

// byUse maps the name of each column flag to the column that is chosen for it.
func (c columns) byUse() map[string]string {
	return map[string]string{"time": c.time, "step": c.step, "case": c.caseID, "entity": c.entity, "outcome": c.outcome, "duration": c.duration, "value": c.value}
}

// unreadable returns the name of a duration or value column that holds no numbers, or "".
func (l *preview) unreadable(c columns) string {
	for i := range l.Fields {
		f := &l.Fields[i]
		if !f.isNumber() && (f.Use == "value" || f.Use == "duration" && c.from == "" && c.unit != when.Clock) {
			return f.Name
		}
	}
	return ""
}
