package analysiscmd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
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
		if errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "no such file") {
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
}

// checkRow returns an error if c names a column that is missing from row, the first row of a table.
func (c columns) checkRow(row []byte) error {
	l := new(preview)
	var doc map[string]any
	if err := json.Unmarshal(row, &doc); err != nil {
		return err
	}
	for name := range doc {
		l.Fields = append(l.Fields, field{Name: name})
	}
	return l.checkColumns(c, "")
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

// rule builds the import rule that maps these columns to an event.
func (c columns) rule(file string) ingest.Rule {
	base, _, _ := strings.Cut(filepath.Base(file), ".")
	if base == "" || base == "-" {
		base = "import"
	}
	of := kind(base)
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
	c.addTo(&r)
	slices.Sort(r.Drop)
	r.Drop = slices.Compact(r.Drop)
	return r
}

// normalizer returns the rules to apply in the CLI, or nil if the control plane should apply its own.
func (o *importOptions) normalizer(file string) (*ingest.Normalizer, error) {
	c, err := ReadImportRules(o.rules)
	if err != nil {
		return nil, err
	}
	if err := o.setTimes(&c.Times); err != nil {
		return nil, err
	}
	switch {
	case o.columns != (columns{}) && o.columns.time == "":
		return nil, cli.Usagef("--time is required with --step, --case or --entity").WithHint("list the fields with: entropy import --look FILE")
	case o.columns.time != "":
		c.Rules = append([]ingest.Rule{o.columns.rule(file)}, c.Rules...)
	case o.rules == "" && len(o.times) == 0:
		return nil, nil
	}
	n, err := ingest.New(c)
	if err != nil {
		return nil, cli.Usagef("%s", entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	return n, nil
}

// try normalizes one record and returns the error, if any.
func (o *importOptions) try(file string, item []byte, now time.Time) error {
	n, err := o.normalizer(file)
	if err == nil && n != nil {
		_, _, err = n.Normalize(item, now)
	}
	return err
}

// setTimes applies --times to t.
func (o *importOptions) setTimes(t *ingest.Times) error {
	for k, v := range o.times {
		to := map[string]*string{"first": &t.First, "zone": &t.Zone, "unit": &t.Unit, "format": &t.Format}[k]
		if to == nil {
			return cli.Usagef("--times: unknown key %q", k).WithHint("use first, zone, unit or format, as in --times first=day,zone=Europe/Berlin")
		}
		*to = v
	}
	return nil
}

// timesFlags returns the --times flags for a suggested command, each followed by a space.
func (o *importOptions) timesFlags() string {
	var flags strings.Builder
	for _, key := range slices.Sorted(maps.Keys(o.times)) {
		flags.WriteString("--times " + cli.ShellWords([]string{key + "=" + o.times[key]}) + " ")
	}
	return flags.String()
}
