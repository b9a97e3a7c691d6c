package analysiscmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// question is a choice that the file does not settle. A wrong guess would hide anomalies, so the file is refused until
// a flag answers it.
type question struct{ flag, reason string }

const unitFlag = "duration-unit"

// isLabel reports whether an unassigned field holds repeated texts, which may name an entity, a step or a case.
func (f *field) isLabel() bool {
	return f.Use == "" && f.Values > 1 && 2*f.Values <= f.filled && !f.isNumber() && !f.isTime() && f.clocks == 0 && !f.looksLikeOutcome()
}

// mayBeCase reports whether an unassigned field is a label with many values, each in a few rows.
func (f *field) mayBeCase() bool {
	return f.Values >= 20 && f.filled <= 50*f.Values && f.isLabel()
}

// isSuccessFlag reports whether an unassigned field is named like an outcome, and holds true or false.
func (f *field) isSuccessFlag() bool {
	return f.Use == "" && f.filled > 0 && f.looksLikeOutcome() && booleanWords().MatchString(f.Examples[0])
}

// isUnexplainedNumber reports whether a field's numbers are taken for times or case IDs, although its name does not say so.
func (f *field) isUnexplainedNumber() bool {
	if f.Use == "case" {
		return f.isNumber() && rank(f.Name, standardCases) == 0 && !idNames().MatchString(f.Name) && caseNames().FindString(f.Name) != f.Name
	}
	return f.isNumber() && (f.Use == "time" || f.Use == "duration" && f.isTime()) && !timeNames().MatchString(f.Name)
}

// fieldNames returns the names of the fields that match.
func (l *preview) fieldNames(match func(*field) bool) (names []string) {
	for i := range l.Fields {
		if f := &l.Fields[i]; match(f) {
			names = append(names, f.Name)
		}
	}
	return names
}

// roles lists the column flags in the order of a printed command.
var roles = []string{"time", "entity", "case", "step", "outcome", "duration", "value"}

// askRoles adds a question for each role that the user has not given, and the names of the columns leave open.
func (l *preview) askRoles(given columns) {
	for _, use := range roles {
		switch chosen, others := l.used(use), l.fieldNames(func(f *field) bool { return l.mayAlsoBe(use, f) }); {
		case given.byUse()[use] != "":
		case use == "value" && l.headless && chosen != nil && given.duration == "":
			l.ask("duration", "%s could be a duration", strings.Join(append(others, chosen.Name), " or "))
		case len(others) > 0:
			if chosen != nil {
				others = slices.Insert(others, 0, chosen.Name)
			}
			l.ask(use, "the %s could be %s", use, cli.Shorten(strings.Join(others, " or "), 200))
		case chosen != nil && chosen.isUnexplainedNumber():
			l.ask(use, "the numbers in %s may not be the %s", chosen.Name, use)
		case use == "step" && chosen != nil && l.isPlain():
			l.ask(use, "%s could be the step, but is often empty", chosen.Name)
		}
	}
}

// isPlain reports whether the table has neither cases nor reliable steps, so that only an entity tells its series apart.
func (l *preview) isPlain() bool {
	step := l.used("step")
	return l.used("case") == nil && (step == nil || 10*step.filled < 9*l.Records)
}

// mayAlsoBe reports whether an unassigned field is a candidate for a role.
func (l *preview) mayAlsoBe(use string, f *field) bool {
	switch chosen, cases := l.used(use), l.used("case"); {
	case use == "entity":
		return (chosen == nil || chosen.Values == 1 && !l.orders) && l.isPlain() && f.isLabel()
	case chosen != nil:
		return f.Use == "" && f.rivalFor == use && (use != "value" || l.isPlain() && !l.orders || l.asks("case"))
	case use == "case":
		return l.used("entity") == nil && f.mayBeCase()
	default:
		return use == "step" && f.isLabel() && (cases != nil && f.varies(cases) == 1 || l.asks("case"))
	}
}

// askUnit adds a question if nothing states the unit of the duration.
func (l *preview) askUnit(c columns) {
	switch f := l.used("duration"); {
	case c.unit != "" || c.from != "":
	case l.asks("duration"):
		l.ask(unitFlag, "its unit is unknown")
	case l.unitless:
		l.ask(unitFlag, "the unit of %s is unknown; earlier imports read it as seconds "+
			"(if that was wrong, repeat each with --%s UNIT --replace ID; see entropy ledger imports ls)", c.duration, unitFlag)
	case f != nil && f.isNumber():
		l.ask(unitFlag, "the unit of %s is unknown", f.Name)
	}
}

func (l *preview) ask(flag, format string, args ...any) {
	l.questions = append(l.questions, question{flag, fmt.Sprintf(format, args...)})
}

func (l *preview) asks(flag string) bool {
	return slices.ContainsFunc(l.questions, func(q question) bool { return q.flag == flag })
}

func (l *preview) reasons() (all []string) {
	for _, q := range l.questions {
		all = append(all, q.reason)
	}
	return all
}

// completingFlags returns the flags that name the file's columns, with a placeholder for each question.
func (f *eventFile) completingFlags() (words []string) {
	l, given := f.look, f.o.columns.byUse()
	found := l.columns.byUse()
	if l.asks("duration") {
		found["value"] = ""
	}
	if names := l.fieldNames((*field).isSuccessFlag); len(names) == 1 {
		found["outcome"] = cmp.Or(found["outcome"], names[0])
	}
	for _, use := range roles {
		if l.asks(use) {
			found[use] = "FIELD"
		}
		if given[use] == "" && found[use] != "" && l.inherited == "" { // --time would drop the inherited --times
			words = append(words, "--"+use+f.o.suffix, found[use])
		}
	}
	if l.asks(unitFlag) {
		words = append(words, "--"+unitFlag, "UNIT")
	}
	return words
}

// checkClear refuses a table that has open questions, with the command that answers them.
func (f *eventFile) checkClear() error {
	l := f.look
	if i := slices.IndexFunc(f.earlier, f.misreadBy); i >= 0 {
		return cli.Usagef("%s has no header, but import %d took the first row of such a file for one, so its rows would count twice", f.name, f.earlier[i].ID).
			WithHint("import that file again with --replace %d", f.earlier[i].ID)
	}
	if len(l.questions) == 0 {
		return nil
	}
	var legend []string
	if len(l.questions) > boolToInt(l.asks(unitFlag)) {
		legend = append(legend, "FIELD with a column or none")
	}
	if l.asks(unitFlag) {
		legend = append(legend, "UNIT with "+when.LengthUnits)
		if l.asks("duration") {
			legend[len(legend)-1] += " (none if the duration is none)"
		}
	}
	return cli.Usagef("%s: %s", f.name, cli.Printable(strings.Join(l.reasons(), "; "))).
		WithHint("replace %s, and run: %s", strings.Join(legend, " and "), cli.Printable(f.a.CommandWith(f.completingFlags())))
}

// checkHeader refuses a table whose header is not UTF-8, unless an import has such names: decoding them would change its rows' IDs.
func (f *eventFile) checkHeader() error {
	for _, name := range f.look.names {
		imported := func(m analysis.Import) bool { return slices.Contains(m.Columns, name) }
		if strings.Contains(name, "\ufffd") && f.format == records.CSV && f.o.encoding == "" && !slices.ContainsFunc(f.earlier, imported) {
			return cli.Usagef("%s: the header is not UTF-8, in %.40q", f.name, name).
				WithHint("name the file's encoding; for Windows-1252, run: %s", cli.Printable(f.a.CommandWith([]string{"--encoding", "windows-1252"})))
		}
	}
	return nil
}

// misreadBy reports whether the file has no header, and an import of its source has a time as the name of a column.
// The names of the columns are part of each row's ID.
func (f *eventFile) misreadBy(m analysis.Import) bool {
	return f.headless && m.Source == f.source() && m.Events > 0 && slices.ContainsFunc(m.Columns, records.LooksLikeTime)
}
