package analysiscmd

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/when"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// ReadImportRules reads a rules file, falling back to the built-in rule set of that name. An empty name means no
// rules. Unknown keys are errors. Rules from multiple YAML documents are concatenated.
func ReadImportRules(file string) (ingest.Config, error) {
	var c ingest.Config
	if file == "" {
		return c, nil
	}
	text, err := textfile.ReadFile(file, yamlfile.MaxSize)
	if err != nil {
		if ready, ok := ingest.Ready(file); ok {
			return ready, nil
		}
		if _, statErr := os.Stat(file); errors.Is(statErr, fs.ErrNotExist) {
			return c, cli.Usagef("--normalize: %v", entropy.AsError(err).Message).
				WithHint("pass a rules file, or a built-in rule set: %s", strings.Join(ingest.ReadyNames(), ", "))
		}
		return c, cli.Usagef("--normalize: %v", entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	c, err = ingest.Parse(file, text)
	if err != nil {
		e := entropy.AsError(err)
		return c, cli.Usagef("--normalize %s", e.Message).WithHint("%s", e.Hint)
	}
	return c, nil
}

// columns holds the names of the input fields that supply the parts of an event, such as its time, step and case ID.
type columns struct {
	measures

	time, step, caseID, entity string

	key string // the columns that identify a row, separated by commas; they may have another use too
}

// kind derives an entity kind from a column name: "order_id" becomes "order".
func kind(column string) string {
	column = strings.TrimSuffix(strings.Trim(column, "{}"), ":concept:name")
	for _, end := range []string{"_id", "-id", " id", "_no", ".id", "Id", "ID"} {
		if short := strings.TrimSuffix(column, end); short != "" {
			column = short
		}
	}
	column = strings.Map(func(r rune) rune {
		if r <= ' ' || strings.ContainsRune(":{}|", r) {
			return '-'
		}
		return r
	}, column)
	return strings.ToLower(column[strings.LastIndex(column, ".")+1:])
}

// rule builds the import rule that maps these columns to an event of the given source.
func (c columns) rule(of string) ingest.Rule {
	first := strings.Trim(c.time, "{}")
	if i := strings.IndexAny(first, "{}"); i > 0 {
		first = first[:i]
	}
	r := ingest.Rule{Name: of, Match: map[string]string{first: "*"}, TS: c.time, Type: of + ".event", Entity: of + ":all", Keep: true, Drop: []string{first}}
	if c.step != "" && c.step != noColumn {
		r.Type, r.Tags, r.Drop = of+".step", map[string]string{"step": "{" + c.step + "}"}, append(r.Drop, c.step)
	}
	if c.caseID != "" && c.caseID != noColumn {
		r.Correlation, r.Entity, r.Drop = kind(c.caseID)+":{"+c.caseID+"}", kind(c.caseID)+":all", append(r.Drop, c.caseID)
	}
	if c.entity != "" && c.entity != noColumn {
		r.Entity, r.Drop = kind(c.entity)+":{"+c.entity+"}", append(r.Drop, c.entity)
	}
	if c.addTo(&r); c.key != "" {
		c.keepOnlyKey(&r)
	}
	slices.Sort(r.Drop)
	r.Drop = slices.Compact(r.Drop)
	return r
}

// importOptions holds the options for reading input files.
type importOptions struct {
	format, encoding, separator string
	rules, source               string
	columns                     columns
	times                       map[string]string
	suffix                      string // "-column" if the flags are named like --time-column
	exports                     bool   // also read ledger rows and Entropy's own events
	sends                       bool   // invalid records become dead letters, so reading stops if a file begins with many

	config *ingest.Config // the rules of --normalize; nil before load
}

// register defines the flags that all commands share. Each description begins with the given text.
func (o *importOptions) register(s *pflag.FlagSet, with string) {
	column := func(to *string, name, usage string) { s.StringVar(to, name+o.suffix, "", with+"`FIELD` "+usage) }
	detected, naming := " (default: detected)", " (default: detected)"
	if o.suffix == "" {
		naming = " (default: detected, but none with --time)"
	}
	column(&o.columns.time, "time", `with the timestamp; combine two as in "{date} {time}"`+detected)
	column(&o.columns.step, "step", "with the name of the step, or none"+naming)
	column(&o.columns.caseID, "case", "with the case ID, or none"+naming)
	column(&o.columns.entity, "entity", "with the entity, or none"+naming)
	column(&o.columns.outcome, "outcome", "that says whether a run succeeded, or none"+detected)
	column(&o.columns.duration, "duration", "with the duration, or a second timestamp, or none"+detected)
	s.StringVar(&o.columns.unit, unitFlag, "", with+"`UNIT` of the duration: "+when.LengthUnits+" (default: from the field's name, as in took_ms)")
	column(&o.columns.value, "value", "with a number to watch instead of the duration, or none"+detected)
	s.StringVar(&o.source, "source", "", with+"`NAME` of the system that the events come from (default: their own, or the file's name)")
	s.StringVar(&o.rules, "normalize", "",
		with+"map records with the rules in this YAML `FILE`, or with a built-in set: "+strings.Join(ingest.ReadyNames(), ", "))
	s.StringToStringVar(&o.times, "times", nil,
		with+"how to parse timestamps, as `KEY=VALUE`: first=day, first=month, zone=Europe/Berlin, unit=ms, format=%d.%m.%Y")
	s.StringVar(&o.separator, "separator", "", with+"`CHARACTER` between the cells of a table, or tab"+detected)
	s.StringVar(&o.encoding, "encoding", "", with+"character `ENCODING`, such as windows-1252 (default: UTF-8, or UTF-16 with a byte order mark)")
}

// load checks the options and reads the rules file. It does so once, because that file may be a pipe.
func (o *importOptions) load() error {
	if o.columns.unit == noColumn {
		o.columns.unit = ""
	}
	switch {
	case o.config != nil:
		return nil
	case isColumn(o.columns.duration) && isColumn(o.columns.value):
		return cli.Usagef("--duration%s and --value%[1]s cannot be analyzed together", o.suffix).WithHint("choose one of them")
	case o.columns.unit != "" && !when.IsLengthUnit(o.columns.unit):
		return cli.Usagef("invalid --%s %q", unitFlag, o.columns.unit).WithHint("use %s", when.LengthUnits)
	case o.source != "" && (core.ValidateID("source", o.source) != nil || strings.Contains(o.source, ":") ||
		strings.HasPrefix(strings.ToLower(o.source)+".", core.FindingPrefix)):
		return cli.Usagef("invalid --source %q", o.source).WithHint("use letters, digits, '-' and '_', as in --source shop; the name entropy is reserved")
	}
	c, err := ReadImportRules(o.rules)
	if o.config = &c; err == nil {
		_, err = o.normalizer(c)
	}
	return err
}

// normalizer compiles rules with the settings of --times.
func (o *importOptions) normalizer(c ingest.Config) (*ingest.Normalizer, error) {
	if err := o.setTimes(&c.Times); err != nil {
		return nil, err
	}
	n, err := ingest.New(c)
	if err != nil {
		return nil, cli.Usagef("%s", entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	return n, nil
}

// timeSettings returns the fields of t by their keys in --times.
func timeSettings(t *ingest.Times) map[string]*string {
	return map[string]*string{"first": &t.First, "zone": &t.Zone, "unit": &t.Unit, "format": &t.Format}
}

// setTimes applies --times to t.
func (o *importOptions) setTimes(t *ingest.Times) error {
	for k, v := range o.times {
		to := timeSettings(t)[k]
		if to == nil {
			return cli.Usagef("--times: unknown key %q", k).WithHint("use first, zone, unit or format, as in --times first=day,zone=Europe/Berlin")
		}
		*to = v
	}
	return nil
}

// command returns the command that imports a file with these options.
func (o *importOptions) command(file string) string {
	words, flags := []string{"entropy", "import"}, o.columns.byUse()
	flags["key"], flags[unitFlag] = o.columns.key, o.columns.unit
	maps.Copy(flags, map[string]string{"format": o.format, "encoding": o.encoding, "separator": o.separator, "normalize": o.rules, "source": o.source})
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if flags[name] != "" {
			words = append(words, "--"+name, flags[name])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(o.times)) {
		words = append(words, "--times", key+"="+o.times[key])
	}
	return cli.ShellWords(append(words, file))
}
