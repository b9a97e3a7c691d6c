package analysiscmd

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Standard column names from XES, process mining tools and logs, best first. Comparison ignores case and punctuation.
var (
	standardTimes = []string{"timetimestamp", "timestamp", "ts", "eventtime", "eventtimestamp", "datetime", "completetimestamp", "occurredat", "time", "date"}
	standardSteps = []string{"conceptname", "activity", "activityname", "step", "stepname", "event", "eventname", "eventtype"}
	standardCases = []string{"caseconceptname", "caseid", "case", "correlationid", "traceid"}
)

// Patterns for other common column names.
var (
	timeNames = lazyregexp.New(`(?i)(^|[._: -])(ts|at|when|begun|created)|time|date|zeit|datum`)
	stepNames = lazyregexp.New(
		`(?i)(^|[._ -])(status|state|step|activity|event|action|stage|phase|op|operation|type|method|level|schritt|task)([._ -]|$)|status|activity`)
	caseNames   = lazyregexp.New(`(?i)case|order|ticket|trace|session|correlation|request|run|job|batch|invoice|parcel|shipment|patient|auftrag`)
	idNames     = lazyregexp.New(`(?i:([._ -]|^)(id|no|nr|number))$|[a-z]I[Dd]$`)
	entityNames = lazyregexp.New(
		`(?i)(^|[._ -])(host|hostname|machine|device|sensor|server|service|supplier|vendor|customer|station|site|plant|robot|resource|worker|node|tenant|shop)`)
)

var clockOnly = lazyregexp.New(`(?i)^\d{1,2}:\d\d(:\d\d([.,]\d+)?)? ?([ap]m)?$`)

// noColumn is the value of a flag such as --step or --case that tells the command not to use any column for that
// purpose.
const noColumn = "none"

// rank scores name by its position in standard: higher is better, and 0 means that it is not listed.
func rank(name string, standard []string) int {
	plain := strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
	if i := slices.Index(standard, plain); i >= 0 {
		return len(standard) - i
	}
	return 0
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// lengthNames matches columns whose numbers are no Unix times, even if they are as large, as nanoseconds are.
var lengthNames = lazyregexp.New(`(?i)duration|latency|elapsed|took|dauer`)

func (f *field) isTime() bool {
	return f.filled > 0 && 10*f.time >= 9*f.filled && (!f.isNumber() || !lengthNames().MatchString(f.Name))
}

// repeats reports whether any value occurs more than once, which shows that the field is not a row number. A sample of
// fewer than five values is too small to tell, so it counts as repeating.
func (f *field) repeats() bool { return f.Values < f.filled || f.filled < 5 }

// varies groups the rows by the given case ID field, and considers the cases that have more than one row. It returns 1
// if f changes within at least half of them, as a step name or a timestamp does. It returns 0 otherwise, which suggests
// that f describes the case as a whole. If there are no cases to consider, it returns 1.
func (f *field) varies(cases *field) int {
	if cases == nil {
		return 1
	}
	first, changes := map[string]string{}, map[string]bool{}
	for row, id := range cases.cells[:min(len(cases.cells), len(f.cells))] {
		if v, ok := first[id]; !ok {
			first[id] = f.cells[row]
		} else if id != "" {
			changes[id] = changes[id] || v != f.cells[row]
		}
	}
	n := 0
	for _, changed := range changes {
		n += boolToInt(changed)
	}
	return boolToInt(2*n >= len(changes))
}

func (l *preview) doubt(format string, args ...any) {
	l.Doubts = append(l.Doubts, fmt.Sprintf(format, args...))
}

// pick assigns a role, such as "time" or "step", to the unassigned field with the highest score, and returns the
// field's name. Scores are compared lexicographically, and a nil score excludes a field. The fields whose scores match the
// best in all but the last element become its rivals.
func (l *preview) pick(use string, score func(f *field) []int) string {
	var best *field
	scores := map[*field][]int{}
	for i := range l.Fields {
		if f := &l.Fields[i]; f.Use == "" && f.filled > 0 {
			if scores[f] = score(f); slices.Compare(scores[f], scores[best]) > 0 {
				best = f
			}
		}
	}
	if best == nil {
		return ""
	}
	best.Use = use
	for f, s := range scores {
		if s != nil && f != best && slices.Equal(s[:len(s)-1], scores[best][:len(s)-1]) {
			f.rivalFor = use
		}
	}
	return best.Name
}

// used returns the field with the given role, or nil.
func (l *preview) used(use string) *field {
	if i := slices.IndexFunc(l.Fields, func(f field) bool { return f.Use == use }); i >= 0 {
		return &l.Fields[i]
	}
	return nil
}

// field returns the field with the given name, or nil.
func (l *preview) field(name string) *field {
	if i := slices.IndexFunc(l.Fields, func(f field) bool { return f.Name == name }); i >= 0 {
		return &l.Fields[i]
	}
	return nil
}

// guess infers the column roles that the flags left unset, and records uncertain choices in l.Doubts.
func (l *preview) guess(given columns) columns {
	caseless := *l
	caseless.Fields, caseless.Doubts = slices.Clone(l.Fields), slices.Clone(l.Doubts)
	c := l.guessRoles(given)
	if given.caseID != "" || isColumn(given.step) || c.caseID == "" || rank(c.caseID, standardCases) > 0 {
		return c
	}
	given.caseID = noColumn
	if orders := caseless.guessRoles(given); caseless.orders && l.areOrderLines(orders) {
		*l = caseless
		return orders
	}
	return c
}

// guessRoles is like guess, but takes any repeated ID for a case.
func (l *preview) guessRoles(c columns) columns {
	for i := range l.Fields {
		for use, name := range c.byUse() {
			if f := &l.Fields[i]; f.Name == name || strings.Contains(name, "{"+f.Name+"}") {
				f.Use = use
			}
		}
	}
	given := c
	l.guessMeasuresByName(&c.measures)
	if c.entity == "" {
		c.entity = l.pick("entity", l.entityScore)
	}
	if c.caseID == "" {
		c.caseID = l.guessCase()
	}
	if c.time == "" {
		c.time = l.guessTime()
	}
	if c.step == "" {
		c.step = l.guessStep()
	}
	l.guessRest(&c, given)
	if name := l.unreadable(c); name != "" {
		l.doubt("%s does not hold numbers", name)
	}
	for use, name := range map[string]*string{"step": &c.step, "case": &c.caseID, "entity": &c.entity} {
		if *name == noColumn && l.used(use) == nil {
			*name = ""
		}
	}
	return c
}

func (l *preview) entityScore(f *field) []int {
	if f.recurs() || supplierNames().MatchString(f.Name) && l.hasDeliveries() {
		return []int{1}
	}
	if f.Values > 100 || f.isTime() || !f.repeats() || !entityNames().MatchString(f.Name) || strings.HasPrefix(f.Name, "case:") {
		return nil
	}
	return []int{0}
}

func (l *preview) guessCase() string {
	name := l.pick("case", func(f *field) []int {
		standard, named, id := rank(f.Name, standardCases), caseNames().MatchString(f.Name), idNames().MatchString(f.Name)
		switch {
		case standard > 0:
		case f.isTime() && (f.numbers < f.filled || timeNames().MatchString(f.Name) && !id), !f.repeats(), f.recurs(), f.Values == 1 && f.filled >= 5:
			return nil
		case !id && (stepNames().MatchString(f.Name) || rank(f.Name, standardSteps) > 0 || strings.HasPrefix(f.Name, "case:")):
			return nil
		case !named && !id:
			return nil
		}
		return []int{standard, boolToInt(named && id), boolToInt(named), boolToInt(id), f.Values}
	})
	i := slices.IndexFunc(l.Fields, func(f field) bool {
		return f.Use == "" && caseNames().MatchString(f.Name) && idNames().MatchString(f.Name)
	})
	if name == "" && i >= 0 && l.Records == sampleSize {
		l.doubt("%s may be the case, but it does not repeat in the first %d records", l.Fields[i].Name, sampleSize)
	}
	return name
}

func (l *preview) guessTime() string {
	cases := l.used("case")
	clock := slices.IndexFunc(l.Fields, func(f field) bool { return f.Use == "" && f.filled > 0 && 10*f.clocks >= 9*f.filled })
	name := l.pick("time", func(f *field) []int {
		if !f.isTime() || 2*f.filled <= l.Records {
			return nil
		}
		joined := clock >= 0 && f.dates == f.filled
		return []int{max(f.varies(cases), boolToInt(joined)), boolToInt(f.dates < f.filled || joined),
			rank(f.Name, standardTimes), boolToInt(!l.hasDeliveries() || !f.isPlanned()), boolToInt(timeNames().MatchString(f.Name)), f.Values}
	})
	f := l.used("time")
	switch {
	case f == nil:
	case clock >= 0 && f.dates == f.filled:
		l.Fields[clock].Use = "time"
		if slices.ContainsFunc(l.Fields, func(f field) bool { return f.Use == "" && f.filled > 0 && 10*f.clocks >= 9*f.filled }) {
			l.doubt("several columns hold a time of day")
		}
		return "{" + name + "} {" + l.Fields[clock].Name + "}"
	case f.varies(cases) == 0:
		l.doubt("%s does not change within a case", name)
	}
	return name
}

func isStepName(name string) bool {
	return rank(name, standardSteps) > 0 || stepNames().MatchString(name)
}

func (l *preview) guessStep() string {
	cases := l.used("case")
	name := l.pick("step", func(f *field) []int {
		standard, varies := rank(f.Name, standardSteps), f.varies(cases)
		switch {
		case standard > 0 && f.repeats():
		case f.Values > 100 || f.isTime() || !f.repeats() || !isStepName(f.Name):
			return nil
		}
		return []int{boolToInt(f.Values > 1) * varies, standard, boolToInt(f.numbers == 0), f.Values}
	})
	switch {
	case name == "" && cases != nil:
		l.doubt("no column looks like the step")
	case name == "":
	case l.used("step").varies(cases) == 0:
		l.doubt("%s does not change within a case", name)
	}
	return name
}

// measure matches the names of numeric columns that hold measurements rather than IDs.
var measure = lazyregexp.New(`(?i)latency|duration|value|size|bytes|count|amount|price|_ms$|_sec$`)

// String lists the columns for the user.
func (c columns) String() string {
	var parts []string
	for _, p := range [][2]string{{"time", c.time}, {"step", c.step}, {"case", c.caseID}, {"entity", c.entity}} {
		if p[1] == "" {
			p[1] = noColumn
		}
		parts = append(parts, p[0]+" = "+p[1])
	}
	return strings.Join(append(parts, c.words()...), ", ")
}
