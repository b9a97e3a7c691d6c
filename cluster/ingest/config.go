package ingest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// Limits of a [Config].
const (
	MaxRules  = 500
	MaxFields = 100 // per rule, across all its maps and lists
)

// Config holds the rules of a [Normalizer], in the structure of a YAML rules file. The zero value accepts only event
// envelopes and CloudEvents.
type Config struct {
	Rules []Rule `yaml:"rules"` // the first that matches is used
	// MaxTagValues limits the distinct values of each tag. Further values become "other". 0 means no limit.
	MaxTagValues int `yaml:"max_tag_values"`
	// Times sets how to parse ambiguous timestamps.
	Times Times `yaml:"times"`
	// HashKey is the HMAC key for hashing personal data, which prevents dictionary attacks. It cannot be set in a
	// rules file.
	HashKey []byte `yaml:"-"`
	// Named means that the ledger has events whose IDs were derived by the different method of earlier releases. The
	// normalizer then computes an ID by that method too, to detect duplicates. Named cannot be set in a rules file.
	Named bool `yaml:"-"`
}

// Times sets how to parse ambiguous timestamps. Fields that a rule leaves empty default to the file's settings.
type Times struct {
	Format string `yaml:"format"` // strftime format, such as "%d.%m.%Y %H:%M"; "" detects it
	First  string `yaml:"first"`  // day or month: which comes first in a date such as 03/04/2025
	Unit   string `yaml:"unit"`   // unit of numeric times: s, ms, us, ns, days (since 1970) or excel; "" infers it from the magnitude
	Zone   string `yaml:"zone"`   // zone for times without one, such as Europe/Berlin; "" means UTC
}

// or returns t with its empty fields filled from u, except for a format that would override t's order or unit.
func (t Times) or(u Times) Times {
	if t.First != "" || t.Unit != "" {
		u.Format = ""
	}
	return Times{cmp.Or(t.Format, u.Format), cmp.Or(t.First, u.First), cmp.Or(t.Unit, u.Unit), cmp.Or(t.Zone, u.Zone)}
}

func (t Times) style() (when.Style, error) {
	s := when.Style{Format: t.Format, First: t.First, Unit: t.Unit}
	if t.Zone != "" {
		zone, err := time.LoadLocation(t.Zone)
		if err != nil {
			return s, fmt.Errorf("times.zone is %.40q; it must be an IANA name such as Europe/Berlin", t.Zone)
		}
		s.Zone = zone
	}
	if err := s.Problems(); err != nil {
		return s, fmt.Errorf("times.%w", err)
	}
	return s, nil
}

// Rule maps matching input records to events. A path selects a field, such as "after.id", or "items.0.sku" within a
// list. A template is text with paths in braces, such as "order:{after.id}". "{after.id|before.id}" uses the first
// path that exists, and "{host|'unknown'}" falls back to a literal.
type Rule struct {
	Name string `yaml:"name"`
	// Decode names a record format to unwrap before the rule applies: "debezium", or ""
	// for none. Records in other formats do not match the rule.
	Decode string `yaml:"decode"`
	// Match maps paths to patterns, all of which must match. In a pattern, '*' matches any run of characters and '|'
	// separates alternatives. "" matches an absent or null field.
	Match   map[string]string `yaml:"match"`
	Discard bool              `yaml:"discard"` // acknowledge matching records without storing them

	Type           string `yaml:"event_type"` // template
	Entity         string `yaml:"entity_id"`  // template of "<kind>:<id>"
	TS             string `yaml:"ts"`         // path, or template as in "{date} {time}"
	Times          Times  `yaml:"times"`
	ID             string `yaml:"id"` // template; "" derives it from the content
	Correlation    string `yaml:"correlation_id"`
	Causation      string `yaml:"causation_id"`
	IdempotencyKey string `yaml:"idempotency_key"`
	System         string `yaml:"source"` // template; "" means the rule's name

	Tags      map[string]string `yaml:"tags"`      // maps each tag name to a template
	Attrs     map[string]string `yaml:"attrs"`     // maps each attr name to a path; the value is copied unchanged
	Keep      bool              `yaml:"keep"`      // the other top-level fields become attrs, too
	Rename    map[string]string `yaml:"rename"`    // maps old names to new names, for attrs copied by Keep
	Durations map[string]Span   `yaml:"durations"` // maps each attr name to a duration, which is stored in milliseconds
	Drop      []string          `yaml:"drop"`      // attrs that are left out
	Hash      []string          `yaml:"hash"`      // tags and attrs that become a keyed hash
}

// Span is a duration: the time between two fields, or the length that one field states.
type Span struct {
	From  string `yaml:"from,omitempty"` // path of a timestamp field
	To    string `yaml:"to,omitempty"`
	Field string `yaml:"field,omitempty"` // path of a length, in place of From and To
	Unit  string `yaml:"unit,omitempty"`  // of that length: one of [when.LengthUnits]
}

func (c Config) validate() error {
	var problems []error
	if len(c.Rules) > MaxRules {
		problems = append(problems, fmt.Errorf("there are %d rules, at most %d are allowed", len(c.Rules), MaxRules))
	}
	if c.MaxTagValues < 0 {
		problems = append(problems, fmt.Errorf("max_tag_values is %d; it must not be negative", c.MaxTagValues))
	}
	if _, err := c.Times.style(); err != nil {
		problems = append(problems, err)
	}
	names := make(map[string]bool)
	for i := range c.Rules {
		r := &c.Rules[i]
		if names[r.Name] {
			problems = append(problems, fmt.Errorf("two rules are named %q", r.Name))
		}
		names[r.Name] = true
		for _, p := range r.problems() {
			problems = append(problems, fmt.Errorf("rule %d (%s): %s", i+1, r.Name, p))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "normalizer: %s", strings.ReplaceAll(errors.Join(problems...).Error(), "\n", "; ")).
		WithHint("docs/analysis/importing-events.md describes every field with an example")
}

func (r *Rule) problems() (p []string) {
	bad := func(format string, args ...any) { p = append(p, fmt.Sprintf(format, args...)) }
	if err := core.ValidateID("name", r.Name); err != nil {
		bad("%v", err)
	}
	if r.Decode != "" && r.Decode != decodeDebezium {
		bad("decode is %.40q; the only format is %s", r.Decode, decodeDebezium)
	}
	if len(r.Match) == 0 {
		bad("match is empty and would match everything; list at least one field")
	}
	if len(r.Match)+len(r.Tags)+len(r.Attrs)+len(r.Durations)+len(r.Drop)+len(r.Hash)+len(r.Rename) > MaxFields {
		bad("it has more than %d fields", MaxFields)
	}
	if r.Discard {
		return p
	}
	for name, v := range map[string]string{"event_type": r.Type, "entity_id": r.Entity, "ts": r.TS} {
		if v == "" {
			bad("%s is missing", name)
		}
	}
	for _, t := range append(slices.Collect(maps.Values(r.Tags)), r.Type, r.Entity,
		timeTemplate(r.TS), r.ID, r.Correlation, r.Causation, r.IdempotencyKey, r.System) {
		if _, err := parseTemplate(t); err != nil {
			bad("%v", err)
		}
	}
	if _, err := r.Times.style(); err != nil {
		bad("%v", err)
	}
	for name, s := range r.Durations {
		if s.Field == "" && (s.From == "" || s.To == "") || s.Field != "" && (s.From+s.To != "" || !when.IsLengthUnit(s.Unit)) {
			bad("durations.%s needs from and to, or a field and its unit: %s", name, when.LengthUnits)
		}
	}
	slices.Sort(p)
	return p
}

// template is a parsed template, in which literal text alternates with field paths: text[0], paths[0], text[1] and so on.
type template struct {
	text  []string
	paths []string
}

var placeholder = lazyregexp.New(`\{([^{}]*)\}`)

// timeTemplate converts a rule's TS setting to a template, by putting a bare path in braces.
func timeTemplate(ts string) string {
	if ts == "" || strings.Contains(ts, "{") {
		return ts
	}
	return "{" + ts + "}"
}

func parseTemplate(s string) (template, error) {
	var t template
	last := 0
	for _, m := range placeholder().FindAllStringSubmatchIndex(s, -1) {
		path := s[m[2]:m[3]]
		if path == "" {
			return t, fmt.Errorf("%q has an empty {}", s)
		}
		t.text = append(t.text, s[last:m[0]])
		t.paths = append(t.paths, path)
		last = m[1]
	}
	t.text = append(t.text, s[last:])
	if strings.ContainsAny(strings.Join(t.text, ""), "{}") {
		return t, fmt.Errorf("%q has an unmatched brace", s)
	}
	return t, nil
}

// fill expands the template from doc. It fails if a path is missing or its value is not a scalar.
func (t template) fill(doc map[string]any) (string, error) {
	if len(t.paths) == 0 {
		return t.text[0], nil
	}
	var b strings.Builder
	for i, p := range t.paths {
		v, ok := firstScalar(doc, p)
		if !ok {
			return "", fmt.Errorf("the field %s is missing or is not a single value", p)
		}
		b.WriteString(t.text[i])
		b.WriteString(v)
	}
	b.WriteString(t.text[len(t.paths)])
	return b.String(), nil
}

// firstScalar returns the first scalar value among paths, which are separated by '|' and may end in a quoted literal.
func firstScalar(doc map[string]any, paths string) (string, bool) {
	if v, ok := scalar(lookup(doc, paths)); ok {
		return v, true
	}
	if !strings.Contains(paths, "|") {
		return "", false
	}
	for p := range strings.SplitSeq(paths, "|") {
		if n := len(p); n > 1 && p[0] == '\'' && p[n-1] == '\'' {
			return p[1 : n-1], true
		}
		if v, ok := scalar(lookup(doc, p)); ok && v != "" {
			return v, true
		}
	}
	return "", false
}

// pattern is a list of alternative globs, each split at its '*' characters.
type pattern [][]string

func parsePattern(s string) pattern {
	var p pattern
	for alt := range strings.SplitSeq(s, "|") {
		p = append(p, strings.Split(alt, "*"))
	}
	return p
}

func (p pattern) match(s string) bool {
	return slices.ContainsFunc(p, func(parts []string) bool { return glob(parts, s) })
}

func glob(parts []string, s string) bool {
	if len(parts) == 1 {
		return s == parts[0]
	}
	rest, ok := strings.CutPrefix(s, parts[0])
	if !ok {
		return false
	}
	last := len(parts) - 1
	for _, part := range parts[1:last] {
		_, after, found := strings.Cut(rest, part)
		if !found {
			return false
		}
		rest = after
	}
	return strings.HasSuffix(rest, parts[last])
}
