package analysiscmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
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

	columns    columns // inferred roles; zero if existing rules map the fields
	sampleFull bool    // the sample is full; further records only settle the order of day and month
	first      string  // the order of day and month, if the dates showed it
}

// field holds statistics on a table column or a JSON field.
type field struct {
	Name     string   `json:"name"`
	Use      string   `json:"use,omitempty"` // time, step, case, entity, outcome, duration or value
	Values   int      `json:"values"`        // number of distinct values
	Examples []string `json:"examples"`

	seen         map[string]int
	cells        []string // the field's value in each sampled record
	filled, time int

	numbers, dates, clocks int    // counts of numeric, date-only and time-only values
	numericDates           bool   // dates like 03/14/2025 were seen
	dayFirst, monthFirst   bool   // some of these dates are valid only in this order
	clearDate              string // the first date that is valid in only one order
	clearRecord            []byte // the record with that date
}

const (
	sampleSize     = 10_000 // number of records used to infer column roles
	ruleSampleSize = 500    // number of records used to test rules
)

func lookAtFiles(a *cli.App, o *importOptions, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("--look accepts only one file")
	}
	l, err := lookAt(a, o, args[0])
	if err != nil {
		return err
	}
	return a.One(l, func() error { return drawLook(a, l) })
}

func lookAt(a *cli.App, o *importOptions, name string) (*preview, error) {
	l, all, err := sampleFile(a, o, name)
	if err != nil || len(all) == 0 {
		return l, err
	}
	return l, interpret(a, l, o, name, all)
}

// sampleFile returns statistics on the fields of a file, and up to ruleSampleSize of its first valid records.
func sampleFile(a *cli.App, o *importOptions, name string) (*preview, []json.RawMessage, error) {
	r, done, err := openRecords(a, name, o)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	l := &preview{File: name, Format: r.Format, About: r.About(), Fields: []field{}, Events: []json.RawMessage{}}
	var all []json.RawMessage
	for l.Records < sampleSize || name != "-" && l.undecided() {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, nil, fileError(name, err)
		}
		var doc map[string]any
		l.sampleFull = l.Records == sampleSize
		l.Records = min(sampleSize, l.Records+1)
		switch {
		case rec.Wrong != "":
			l.Broken = append(l.Broken, "line "+strconv.Itoa(rec.Line)+": "+rec.Wrong)
		case json.Unmarshal(rec.Data, &doc) == nil && doc != nil:
			all = append(all, rec.Data)[:min(ruleSampleSize, len(all)+1)]
			l.addRecord("", doc, rec.Data)
		}
	}
	l.Broken = l.Broken[:min(len(l.Broken), 5)]
	return l, all, nil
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
	if s == "" {
		return
	}
	f.filled++
	f.cells = append(append(f.cells, make([]string, max(0, record-len(f.cells)))...), s)
	_, notNumber := strconv.ParseFloat(s, 64)
	f.numbers += boolToInt(notNumber == nil)
	f.clocks += boolToInt(clockOnly().MatchString(s))
	if f.seen[s] == 0 {
		f.Values++
		if len(f.Examples) < 3 {
			f.Examples = append(f.Examples, cli.Shorten(s, 40))
		}
	}
	f.seen[s]++
	var style when.Style
	if f.monthFirst && !f.dayFirst && dottedDate().MatchString(s) {
		style.First = when.MonthFirst
	}
	if t, err := style.Parse(s); err == nil && t.Year() > 1970 && t.Year() < 2100 || err != nil && strings.Contains(err.Error(), "ambiguous") {
		f.time++
		f.dates += boolToInt(!strings.Contains(s, ":") && (notNumber != nil || len(s) == len("20060102")))
	}
}

// checkColumns returns a usage error if c names a field that the file lacks.
func (l *preview) checkColumns(c columns, suffix string) error {
	var names []string
	for i := range l.Fields {
		names = append(names, l.Fields[i].Name)
	}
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

// interpret chooses the rules that convert the records to events. It tries the user's rules (possibly none), then
// each built-in set, and finally generates a rule from the inferred column roles.
func interpret(a *cli.App, l *preview, o *importOptions, name string, all []json.RawMessage) error {
	understood := func(c ingest.Config) (n int) {
		unknown := o.setTimes(&c.Times)
		rules, err := ingest.New(c)
		if err != nil || unknown != nil {
			return 0
		}
		l.Events = l.Events[:0]
		for _, item := range all {
			if ev, kept, err := rules.Normalize(item, a.Now()); err == nil && kept {
				if n++; len(l.Events) < 3 {
					l.Events = append(l.Events, ev.Body)
				}
			}
		}
		return n
	}
	given, err := ReadImportRules(o.rules)
	if err != nil {
		return err
	}
	if l.Take = "entropy import " + o.timesFlags() + name; o.columns == (columns{}) && 2*understood(given) > len(all) {
		if o.rules != "" {
			l.Rules, l.Take = o.rules, "entropy import --normalize "+o.rules+" "+o.timesFlags()+name
		}
		return nil
	}
	for _, ready := range ingest.ReadyNames() {
		if c, _ := ingest.Ready(ready); o.columns == (columns{}) && 2*understood(c) > len(all) {
			l.Rules, l.Take = ready, "entropy import --normalize "+ready+" "+o.timesFlags()+name
			return nil
		}
	}
	l.Events = l.Events[:0]
	if err := l.checkColumns(o.columns, o.suffix); err != nil {
		return err
	}
	c := l.guess(o.columns)
	if c.time == "" {
		l.Take = ""
		return nil
	}
	if rules, err := (&importOptions{columns: c, times: o.times}).normalizer(name); err != nil {
		return err
	} else if err := l.checkOrder(rules, a.Now()); err != nil {
		return err
	}
	if l.columns = c; o.times["first"] == "" && o.times["format"] == "" {
		l.first = l.order()
	}
	config := ingest.Config{Times: ingest.Times{First: cmp.Or(o.times["first"], l.first), Zone: o.times["zone"],
		Unit: o.times["unit"], Format: o.times["format"]}, Rules: []ingest.Rule{c.rule(name)}}
	if understood(config) == 0 {
		times := map[string]string{"first": l.first}
		maps.Copy(times, o.times)
		err := (&importOptions{columns: c, times: times}).try(name, all[0], a.Now())
		return cli.Usagef("%s: %v", name, err).WithHint("describe the timestamp format with --times; see docs/analysis/importing-events.md")
	}
	text, err := yaml.Marshal(ruleText(&config))
	if err != nil {
		return err
	}
	base, _, _ := strings.Cut(filepath.Base(name), ".")
	l.Rules, l.Take = string(text), "entropy import --normalize "+base+".yaml "+name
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
		return entropy.Errorf(entropy.CodeInvalid, "no timestamp field found").WithHint("name the field with --time, and describe its format with --times")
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
	if strings.Contains(l.Rules, "\n") {
		file := strings.Fields(l.Take)[3]
		return a.Printf("\nSave the rule below as %s, edit it if necessary, then run: %s\n\n%s", file, l.Take, l.Rules)
	}
	return a.Printf("\nTo import the file, run: %s\n", l.Take)
}
