package analysiscmd

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/spelling"
	"github.com/entropy-fabric/entropy/internal/when"
)

// looked is what a file seems to be.
type looked struct {
	File    string            `json:"file"`
	Format  string            `json:"format"`
	About   string            `json:"about,omitempty"`
	Records int               `json:"records"` // that were looked at
	Broken  []string          `json:"broken,omitempty"`
	Fields  []field           `json:"fields"`
	Rules   string            `json:"rules,omitempty"` // as YAML, or the name of ready ones
	Events  []json.RawMessage `json:"events"`          // the first ones
	Take    string            `json:"take"`            // the command that takes it in
}

// field is a column, or a field of an object.
type field struct {
	Name     string   `json:"name"`
	Use      string   `json:"use,omitempty"` // time, step, case or entity
	Values   int      `json:"values"`        // different ones
	Examples []string `json:"examples"`

	seen         map[string]int
	filled, time int
}

const sampled = 500 // records that are looked at

func lookAtFiles(a *cli.App, o *importing, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("--look accepts only one file")
	}
	l, err := lookAt(a, o, args[0])
	if err != nil {
		return err
	}
	return a.One(l, func() error { return drawLook(a, l) })
}

func lookAt(a *cli.App, o *importing, name string) (*looked, error) {
	r, done, err := openRecords(a, name, o)
	if err != nil {
		return nil, err
	}
	defer done()
	l := &looked{File: name, Format: r.Format, About: r.About(), Fields: []field{}, Events: []json.RawMessage{}}
	var all []json.RawMessage
	for l.Records < sampled {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fileError(name, err)
		}
		l.Records++
		var doc map[string]any
		switch {
		case rec.Wrong != "":
			l.Broken = append(l.Broken, "line "+strconv.Itoa(rec.Line)+": "+rec.Wrong)
		case json.Unmarshal(rec.Data, &doc) == nil && doc != nil:
			all = append(all, rec.Data)
			l.note("", doc)
		}
	}
	l.Broken = l.Broken[:min(len(l.Broken), 5)]
	if len(all) == 0 {
		return l, nil
	}
	return l, interpret(a, l, o, name, all)
}

// note counts the values of an object, and of those in it.
func (l *looked) note(prefix string, doc map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(doc)) {
		v := doc[name]
		if inner, ok := v.(map[string]any); ok && strings.Count(prefix, ".") < 3 {
			l.note(prefix+name+".", inner)
			continue
		}
		i := slices.IndexFunc(l.Fields, func(f field) bool { return f.Name == prefix+name })
		if i < 0 {
			if i = len(l.Fields); i == 100 {
				return
			}
			l.Fields = append(l.Fields, field{Name: prefix + name, Examples: []string{}, seen: map[string]int{}})
		}
		l.Fields[i].add(v)
	}
}

func (f *field) add(v any) {
	var s string
	switch v := v.(type) {
	case string:
		s = v
	case float64:
		s = strconv.FormatFloat(v, 'f', -1, 64)
	case nil:
		return
	default:
		b, _ := json.Marshal(v) // it was decoded from JSON
		s = string(b)
	}
	if s == "" {
		return
	}
	f.filled++
	if f.seen[s] == 0 {
		f.Values++
		if len(f.Examples) < 3 {
			f.Examples = append(f.Examples, cli.Shorten(s, 40))
		}
	}
	f.seen[s]++
	if t, err := new(when.Style).Parse(s); err == nil && t.Year() > 1970 && t.Year() < 2100 || err != nil && strings.Contains(err.Error(), "ambiguous") {
		f.time++
	}
}

// How fields are usually called.
var (
	timeNames   = regexp.MustCompile(`(?i)(^|[._ -])(ts|at|time|date|datetime|timestamp|when|begun|created)|time|date|zeit|datum`)
	stepNames   = regexp.MustCompile(`(?i)(^|[._ -])(status|state|step|activity|event|action|stage|phase|op|operation|type|method|level|schritt)([._ -]|$)|status|activity`)
	caseNames   = regexp.MustCompile(`(?i)(case|order|ticket|trace|session|correlation|request|run|job|batch|invoice|parcel|shipment|patient|auftrag).*|([._ -]|^)id$`)
	entityNames = regexp.MustCompile(`(?i)(^|[._ -])(host|hostname|machine|device|sensor|server|service|supplier|vendor|customer|station|site|plant|robot|resource|worker|node|tenant|shop)`)
)

// pick returns the field that looks most like what is wanted, "" when none does.
func (l *looked) pick(use string, names *regexp.Regexp, fits func(f *field) bool) string {
	best := -1
	for i := range l.Fields {
		f := &l.Fields[i]
		if f.Use != "" || f.filled == 0 || !fits(f) || use != "time" && !names.MatchString(f.Name) {
			continue
		}
		if best < 0 || names.MatchString(f.Name) && !names.MatchString(l.Fields[best].Name) {
			best = i
		}
	}
	if best < 0 {
		return ""
	}
	l.Fields[best].Use = use
	return l.Fields[best].Name
}

// guess says what the fields mean, where the flags do not.
func (l *looked) guess(c columns) columns {
	for i := range l.Fields {
		for use, name := range map[string]string{"time": c.time, "step": c.step, "case": c.of, "entity": c.entity} {
			if name != "" && l.Fields[i].Name == strings.Trim(name, "{}") {
				l.Fields[i].Use = use
			}
		}
	}
	few := func(f *field) bool {
		return f.Values <= 100 && f.time < f.filled && (f.Values < f.filled || f.filled < 5)
	}
	if c.time == "" {
		c.time = l.pick("time", timeNames, func(f *field) bool { return 10*f.time >= 9*f.filled && 2*f.filled > l.Records })
	}
	if c.entity == "" {
		c.entity = l.pick("entity", entityNames, few)
	}
	if c.step == "" {
		c.step = l.pick("step", stepNames, few)
	}
	if c.of == "" {
		c.of = l.pick("case", caseNames, func(f *field) bool { return f.time < f.filled || f.Values < f.filled })
	}
	return c
}

// has refuses the names of fields that are not there.
func (l *looked) has(c columns) error {
	var names []string
	for i := range l.Fields {
		names = append(names, l.Fields[i].Name)
	}
	for flag, text := range map[string]string{"time": c.time, "step": c.step, "case": c.of, "entity": c.entity} {
		if text == "" || strings.Contains(text, "{") || slices.Contains(names, text) {
			continue
		}
		e := cli.Usagef("--%s: unknown field %q", flag, text)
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

// interpret finds the rules by which the records are events: none, ready ones, or one that
// is made from what the fields seem to mean.
func interpret(a *cli.App, l *looked, o *importing, name string, all []json.RawMessage) error {
	understood := func(c ingest.Config) (n int) {
		rules, err := ingest.New(c)
		if err != nil {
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
	if l.Take = "entropy import " + name; o.columns == (columns{}) && 2*understood(given) > len(all) {
		if o.rules != "" {
			l.Rules, l.Take = o.rules, "entropy import --normalize "+o.rules+" "+name
		}
		return nil
	}
	for _, ready := range ingest.ReadyNames() {
		if c, _ := ingest.Ready(ready); o.columns == (columns{}) && 2*understood(c) > len(all) {
			l.Rules, l.Take = ready, "entropy import --normalize "+ready+" "+name
			return nil
		}
	}
	l.Events = l.Events[:0]
	if err := l.has(o.columns); err != nil {
		return err
	}
	c := l.guess(o.columns)
	if c.time == "" {
		l.Take = ""
		return nil
	}
	config := ingest.Config{Times: ingest.Times{First: o.times["first"], Zone: o.times["zone"], Unit: o.times["unit"], Format: o.times["format"]}, Rules: []ingest.Rule{c.rule(name)}}
	if understood(config) == 0 {
		err := o.try(name, all[0], a.Now())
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

// ruleText is a file of rules as a person would write it, without what is not said.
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

func drawLook(a *cli.App, l *looked) error {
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
	for _, b := range l.Broken {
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
