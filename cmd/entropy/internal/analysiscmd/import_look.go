package analysiscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// preview is the result of --look: the detected format and fields of a file.
type preview struct {
	File    string            `json:"file"`
	Format  string            `json:"format"`
	About   string            `json:"about,omitempty"`
	Records int               `json:"records"` // number of records sampled
	Broken  []string          `json:"broken,omitempty"`
	Fields  []field           `json:"fields"`
	Rules   string            `json:"rules,omitempty"`  // YAML, or the name of a built-in rule set
	Events  []json.RawMessage `json:"events"`           // the first few events
	Take    string            `json:"take"`             // the command that imports the file
	Doubts  []string          `json:"doubts,omitempty"` // warnings about uncertain column roles

	questions []question // what the user must settle before the file is read

	columns    columns  // inferred roles; zero if existing rules map the fields
	headless   bool     // the columns have no names
	orders     bool     // each row is a whole order: it has no case, and most rows span more than longStep
	sampleFull bool     // the sample is full; further records only settle the order of day and month
	first      string   // the order of day and month, if the dates showed it
	assumed    []string // what was assumed about the times

	times     ingest.Times // the time settings, without those of --times
	inherited string       // a note on the import whose mapping was inherited
	unitless  bool         // that import has no unit for its duration

	sample []records.Record // the first valid records
	names  []string         // the fields' names, sorted
	total  int              // number of records that the sample was drawn from
	mapped bool             // a mapping was found
	edit   string           // how to import the file with an edited rule
}

// field holds statistics on a table column or a JSON field.
type field struct {
	Name     string   `json:"name"`
	Use      string   `json:"use,omitempty"` // time, step, case, entity, outcome, duration or value
	Values   int      `json:"values"`        // number of distinct values
	Examples []string `json:"examples"`

	rivalFor     string // a role that fits this field as well as the one that got it
	seen         map[string]int
	cells        []string // the field's value in each sampled record
	filled, time int

	numbers, dates, clocks int    // counts of numeric, date-only and time-only values
	numericDates           bool   // dates like 03/14/2025 were seen
	dayFirst, monthFirst   bool   // some of these dates are valid only in this order
	clearDate              string // the first date that is valid in only one order
	clearRecord            []byte // the record with that date
}

func lookAtFiles(ctx context.Context, a *cli.App, o *importOptions, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("--look accepts only one file")
	}
	f, err := openEvents(a, o, args[0])
	if err != nil {
		return err
	}
	defer f.close()
	in, offline := a.Connect() // a preview needs no control plane
	brief, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	if offline == nil {
		f.earlier, offline = in.Imports(brief, 0)
	}
	if err := f.detect(f.records(ctx)); err != nil {
		return err
	}
	if err := f.completePreview(); err != nil {
		return err
	}
	if f.suggestSource(); f.look.inherited != "" {
		a.Notef("%s: %s", f.name, cli.Printable(f.look.inherited))
	}
	if offline == nil {
		f.doubtRemoteRules(ctx, in)
	}
	if err := a.One(f.look, func() error { return drawLook(a, f.look) }); err != nil || f.look.Take != "" {
		return err
	}
	return entropy.Errorf(entropy.CodeInvalid, "no timestamp field found").WithHint("name the field with --time, and describe its format with --times")
}

// completePreview adds the first events, the rule and the commands that import the file.
func (f *eventFile) completePreview() error {
	l, o := f.look, *f.o
	if !l.mapped || len(l.sample) == 0 {
		return nil
	}
	for _, rec := range l.sample {
		switch e := f.event(rec); {
		case e == nil:
		case e.Wrong != "":
			l.broken(e.Line, e.Wrong)
		case len(l.Events) < 3:
			l.Events = append(l.Events, e.Data)
		}
	}
	o.rules = cmp.Or(o.rules, l.Rules)
	l.Take = o.command(f.name)
	if len(l.questions) > 0 {
		l.Take, l.Events = l.Take+" "+cli.ShellWords(f.completingFlags()), l.Events[:0]
		l.Doubts = append(l.reasons(), l.Doubts...)
		return nil
	}
	if l.columns.time == "" {
		return nil
	}
	config := ingest.Config{Times: l.times, Rules: []ingest.Rule{l.columns.rule(f.source())}}
	if err := o.setTimes(&config.Times); err != nil {
		return err
	}
	text, err := yaml.Marshal(ruleText(&config))
	o.rules, o.columns, o.times, o.source = f.source()+".yaml", columns{}, nil, ""
	change := "edit it"
	if l.columns.key != "" {
		change = "give it an id in place of --key"
	}
	l.Rules, l.edit = string(text), "save the rule below as "+o.rules+", "+change+", then run: "+o.command(f.name)
	return err
}

// addRecord adds the values of doc, including those of nested objects, to the field statistics.
func (l *preview) addRecord(prefix string, doc map[string]any, record []byte) {
	for _, name := range slices.Sorted(maps.Keys(doc)) {
		v := doc[name]
		if inner, ok := v.(map[string]any); ok && strings.Count(prefix, ".") < 3 {
			l.addRecord(prefix+name+".", inner, record)
			continue
		}
		i := slices.IndexFunc(l.Fields, func(f field) bool { return f.Name == prefix+name })
		if i < 0 {
			if i = len(l.Fields); i == 100 {
				return
			}
			l.Fields = append(l.Fields, field{Name: prefix + name, Examples: []string{}, seen: map[string]int{}})
		}
		if s, ok := v.(string); ok {
			l.Fields[i].noteOrder(s, record)
		}
		if !l.sampleFull {
			l.Fields[i].add(v, l.Records-1)
		}
	}
}

func (f *field) add(v any, record int) {
	var s string
	switch v := v.(type) {
	case string:
		s = v
	case float64:
		s = strconv.FormatFloat(v, 'f', -1, 64)
	case nil:
		return
	default:
		b, _ := json.Marshal(v) // cannot fail: the value was decoded from JSON
		s = string(b)
	}
	if s = strings.TrimSpace(s); s == "" {
		return
	}
	f.filled++
	f.cells = append(append(f.cells, make([]string, max(0, record-len(f.cells)))...), s)
	_, isNumber := core.Number(s)
	f.numbers += boolToInt(isNumber)
	f.clocks += boolToInt(clockOnly().MatchString(s))
	if f.seen[s] == 0 {
		f.Values++
		if len(f.Examples) < 3 {
			f.Examples = append(f.Examples, cli.Shorten(s, 40))
		}
	}
	f.seen[s]++
	var style when.Style
	if f.monthFirst && !f.dayFirst && dottedDate().MatchString(s) || shortUSDate().MatchString(s) {
		style.First = when.MonthFirst
	}
	if t, err := style.Parse(s); err == nil && t.Year() > 1970 && t.Year() < 2100 || errors.Is(err, when.ErrAmbiguous) {
		f.time++
		f.dates += boolToInt(!strings.Contains(s, ":") && (!isNumber || len(s) == len("20060102")))
	}
}

// checkColumns returns a usage error if c names a field that the file lacks.
func (l *preview) checkColumns(c columns, suffix string) error {
	names := l.names
	for flag, text := range c.byUse() {
		if text == "" || text == noColumn && flag != "time" || strings.Contains(text, "{") || slices.Contains(names, text) {
			continue
		}
		e := cli.Usagef("--%s: unknown field %q", flag+suffix, text)
		best := spelling.Closest(text, names)
		if i := slices.IndexFunc(names, func(n string) bool { return strings.EqualFold(n, text) }); i >= 0 {
			best = names[i]
		}
		if best != "" {
			return e.WithHint("did you mean %s?", best)
		}
		return e.WithHint("use one of these fields: %s", cli.Shorten(strings.Join(names, ", "), 200))
	}
	return nil
}

// ruleText converts c to the structure of a YAML rules file, omitting unset options.
func ruleText(c *ingest.Config) map[string]any {
	var all []map[string]any
	for _, r := range c.Rules {
		m := map[string]any{"name": r.Name, "match": r.Match, "event_type": r.Type, "entity_id": r.Entity, "ts": r.TS, "keep": r.Keep, "drop": r.Drop}
		if r.Correlation != "" {
			m["correlation_id"] = r.Correlation
		}
		if r.Tags != nil {
			m["tags"] = r.Tags
		}
		if r.Attrs != nil {
			m["attrs"] = r.Attrs
		}
		if r.Durations != nil {
			m["durations"] = r.Durations
		}
		all = append(all, m)
	}
	out := map[string]any{"rules": all}
	times := map[string]string{}
	for k, v := range map[string]string{"first": c.Times.First, "zone": c.Times.Zone, "unit": c.Times.Unit, "format": c.Times.Format} {
		if v != "" {
			times[k] = v
		}
	}
	if len(times) > 0 {
		out["times"] = times
	}
	return out
}

func drawLook(a *cli.App, l *preview) error {
	about := map[string]string{records.CSV: "a table", records.JSON: "JSON", records.XES: "an XES event log", records.Syslog: "a system log"}[l.Format]
	if l.About != "" {
		about += ", " + l.About
	}
	if err := a.Printf("%s is %s. Sampled %d records.\n\n", l.File, about, l.Records); err != nil {
		return err
	}
	t := new(cli.Table)
	t.Row("FIELD", "DETECTED AS", "VALUES", "EXAMPLES")
	for i := range l.Fields {
		f := &l.Fields[i]
		t.Row(f.Name, f.Use, strconv.Itoa(f.Values), strings.Join(f.Examples, "  "))
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	for _, b := range slices.Concat(l.Broken, l.Doubts) {
		if err := a.Printf("\n%s\n", cli.Printable(b)); err != nil {
			return err
		}
	}
	if l.Take == "" {
		return nil
	}
	if len(l.Events) > 0 {
		if err := a.Printf("\nThe first events:\n\n"); err != nil {
			return err
		}
		for _, e := range l.Events {
			if err := a.Printf("%s\n", cli.Printable(string(e))); err != nil {
				return err
			}
		}
	}
	if l.edit != "" {
		return a.Printf("\nTo import the file, run: %s\nTo change the mapping, name the columns with flags, or %s\n\n%s", l.Take, l.edit, l.Rules)
	}
	return a.Printf("\nTo import the file, run: %s\n", l.Take)
}
