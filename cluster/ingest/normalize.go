package ingest

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/internal/format/strictjson"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// Normalizer converts external records into event envelopes. It is safe for concurrent use.
type Normalizer struct {
	rules   []rule
	style   when.Style // time format of items that match no rule
	maxTags int        // 0 means no limit
	key     []byte
	named   bool // see Config.Named

	mu   sync.Mutex
	seen map[string]map[string]bool // the distinct values seen for each tag
}

type rule struct {
	Rule
	match                                                    map[string]pattern
	typ, entity, ts, id, correlation, causation, key, system template
	tags                                                     map[string]template
	style                                                    when.Style
}

// maxTagKeys limits the number of tag names whose values are tracked. Rules have few tags, but an envelope's sender
// can use arbitrary ones.
const maxTagKeys = 1000

// Other replaces new values of a tag that has reached its limit of distinct values.
const Other = "other"

// New returns a normalizer. If cfg is invalid, the error has CodeInvalid and lists all problems.
func New(cfg Config) (*Normalizer, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Normalizer{maxTags: cfg.MaxTagValues, key: cfg.HashKey,
		named: cfg.Named, seen: make(map[string]map[string]bool), style: must(cfg.Times.style())}
	for _, r := range cfg.Rules {
		c := rule{Rule: r, match: make(map[string]pattern), tags: make(map[string]template), style: must(r.Times.or(cfg.Times).style())}
		for path, p := range r.Match {
			c.match[path] = parsePattern(p)
		}
		for name, t := range r.Tags {
			c.tags[name] = must(parseTemplate(t))
		}
		for to, t := range map[*template]string{&c.typ: r.Type, &c.entity: r.Entity, &c.ts: timeTemplate(r.TS), &c.id: r.ID, &c.correlation: r.Correlation,
			&c.causation: r.Causation, &c.key: r.IdempotencyKey, &c.system: r.System} {
			*to = must(parseTemplate(t))
		}
		n.rules = append(n.rules, c)
	}
	return n, nil
}

// must panics on err. It is for parsing input that was already validated.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Normalize converts an external JSON record into an event for the ledger. The "kept" result is false if a rule
// discards the record. A CloudEvent needs no matching rule, and its time defaults to the given arrival time. An error
// explains why the record cannot be converted.
func (n *Normalizer) Normalize(item []byte, came time.Time) (o analysis.Observation, kept bool, err error) {
	return n.NormalizeNext(item, 0, came)
}

// NormalizeNext is like Normalize for a repeated item; the "equal" argument is the number of identical items before it.
// If the item has no ID, each repetition becomes a distinct event.
func (n *Normalizer) NormalizeNext(item []byte, equal int, came time.Time) (o analysis.Observation, kept bool, err error) {
	return n.normalize(nil, item, equal, came)
}

// normalize implements NormalizeNext. The event may share its tags and source with other events that r has read.
func (n *Normalizer) normalize(r *skim.Reader, item []byte, equal int, came time.Time) (o analysis.Observation, kept bool, err error) {
	if len(n.rules) == 0 && n.readPlain(r, &o, item, equal) {
		return o, true, nil
	}
	return n.readDocument(item, equal, came)
}

// readDocument is the general path of normalize, which handles any item.
func (n *Normalizer) readDocument(item []byte, equal int, came time.Time) (o analysis.Observation, kept bool, err error) {
	doc, err := decode(item)
	if err != nil {
		return o, false, err
	}
	if r, seen := n.ruleFor(doc, item); r != nil {
		if r.Discard {
			return o, false, nil
		}
		if doc, err = r.apply(seen, n.key); err != nil {
			return o, false, fmt.Errorf("rule %s: %w", r.Name, err)
		}
		if r.Decode != "" && doc["id"] != nil && seen["kafka"] == nil {
			doc[formerID] = deriveID(item, equal)
		}
		return n.finish(doc, new(when.Style), item, equal) // the rule has converted the time to RFC 3339
	}
	if doc == nil {
		return o, false, errors.New("it is null and not a JSON object; a rule can discard it")
	}
	if e, ok, err := cloudevent.Read(item); err != nil {
		return o, false, err
	} else if ok {
		if doc, err = fromCloud(&e, doc, came); err != nil {
			return o, false, err
		}
	}
	if doc["event_type"] == nil || doc["entity_id"] == nil {
		return o, false, ErrNoRule
	}
	return n.finish(doc, &n.style, item, equal)
}

// ErrNoRule is the error for a record that is neither matched by a rule nor an envelope.
var ErrNoRule = errors.New("no rule matches it, and it is not an event envelope: event_type or entity_id is missing")

// formerID names the event field that holds the ID that earlier releases gave the same record, for detecting
// duplicates. It must be sent with the event, because "entropy import" applies rules on the client, so the server never
// sees the original record.
const formerID = "former_id"

// ruleFor returns the first rule that matches an item, and the document that it matched.
func (n *Normalizer) ruleFor(doc map[string]any, item []byte) (*rule, map[string]any) {
	change := sync.OnceValue(func() map[string]any { return debezium(item) })
	for i := range n.rules {
		r, seen := &n.rules[i], doc
		if r.Decode != "" {
			if seen = change(); seen == nil {
				continue
			}
		}
		if r.matches(seen) {
			return r, seen
		}
	}
	return nil, nil
}

// decode reads one JSON object, or null, and nothing else.
func decode(item []byte) (map[string]any, error) {
	if len(item) > analysis.MaxObservation {
		return nil, fmt.Errorf("it has %d bytes, at most %d are allowed", len(item), analysis.MaxObservation)
	}
	if err := strictjson.Check(item); err != nil {
		return nil, fmt.Errorf("it is not a JSON object: %w", err)
	}
	doc, err := decodeDocument(item)
	if err != nil {
		return nil, fmt.Errorf("it is not a JSON object: %w", err)
	}
	return doc, nil
}

func (r *rule) matches(doc map[string]any) bool {
	for path, p := range r.match {
		s, ok := scalar(lookup(doc, path))
		if !ok && r.Match[path] == "" {
			if v := lookup(doc, path); v == nil {
				continue
			}
		}
		if !ok || !p.match(s) {
			return false
		}
	}
	return true
}

// apply converts doc into an envelope document.
func (r *rule) apply(doc map[string]any, key []byte) (map[string]any, error) {
	out := make(map[string]any)
	for name, t := range map[string]*template{"event_type": &r.typ, "entity_id": &r.entity, "id": &r.id, "correlation_id": &r.correlation,
		"causation_id": &r.causation, "idempotency_key": &r.key} {
		s, err := t.fill(doc)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if s != "" {
			out[name] = s
		}
	}
	system, err := r.system.fill(doc)
	if err != nil {
		return nil, fmt.Errorf("source: %w", err)
	}
	out["source"] = map[string]any{"system": cmp.Or(system, r.Name), "ns": map[string]any{"rule": r.Name}}
	text, err := r.ts.fill(doc)
	if err != nil {
		return nil, fmt.Errorf("ts: %w", err)
	}
	ts, err := r.style.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("ts: the field %s %w", r.TS, err)
	}
	out["ts"] = ts.Format(time.RFC3339Nano)
	tags, err := r.tagsOf(doc)
	if err != nil {
		return nil, err
	}
	attrs, err := r.attrsOf(doc)
	if err != nil {
		return nil, err
	}
	for _, name := range r.Hash {
		hash(tags, name, key)
		hash(attrs, name, key)
	}
	out["tags"], out["attrs"] = tags, attrs
	return out, nil
}

func (r *rule) tagsOf(doc map[string]any) (map[string]any, error) {
	tags := make(map[string]any, len(r.tags))
	for name, t := range r.tags {
		s, err := t.fill(doc)
		if err != nil {
			return nil, fmt.Errorf("tags.%s: %w", name, err)
		}
		tags[name] = s
	}
	return tags, nil
}

// attrsOf builds the attrs from Keep, then Attrs, then Durations. Later ones override earlier ones.
func (r *rule) attrsOf(doc map[string]any) (map[string]any, error) {
	attrs := make(map[string]any)
	if r.Keep {
		maps.Copy(attrs, doc)
		for from, to := range r.Rename {
			if v, ok := attrs[from]; ok {
				delete(attrs, from)
				attrs[to] = v
			}
		}
	}
	for name, path := range r.Attrs {
		if v := lookup(doc, path); v != nil {
			attrs[name] = v
		}
	}
	for name, span := range r.Durations {
		d, stated, err := span.of(doc, &r.style)
		if err != nil {
			return nil, fmt.Errorf("durations.%s: a field %w", name, err)
		}
		if stated {
			attrs[name] = json.Number(strconv.FormatFloat(float64(d)/float64(time.Millisecond), 'f', -1, 64))
		}
	}
	for _, name := range r.Drop {
		delete(attrs, name)
	}
	return attrs, nil
}

// of returns the duration in doc. It is not stated if one of its fields is empty.
func (s Span) of(doc map[string]any, style *when.Style) (d time.Duration, stated bool, err error) {
	if s.Field != "" {
		text, _ := scalar(lookup(doc, s.Field))
		if noTime(text) {
			return 0, false, nil
		}
		d, err = when.Length(text, s.Unit)
		return d, true, err
	}
	from, to := lookup(doc, s.From), lookup(doc, s.To)
	if noTime(from) || noTime(to) {
		return 0, false, nil
	}
	start, err1 := parseTime(style, from)
	end, err2 := parseTime(style, to)
	return end.Sub(start), true, errors.Join(err1, err2)
}

// hash replaces a value with its keyed hash (HMAC-SHA-256, 16 bytes). Equal values stay equal, but cannot be
// recovered without the key.
func hash(fields map[string]any, name string, key []byte) {
	v, ok := fields[name]
	if !ok || v == nil {
		return
	}
	s, plain := scalar(v)
	if !plain {
		b, _ := json.Marshal(v) // cannot fail: the value was decoded from JSON
		s = string(b)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(s))
	fields[name] = "hash:" + hex.EncodeToString(mac.Sum(nil)[:16])
}

// lookup returns the value at path, or nil if there is none. A field whose name contains dots takes precedence over
// nested fields.
func lookup(doc map[string]any, path string) any {
	var at any = doc
	for rest := path; ; {
		part, after, more := strings.Cut(rest, ".")
		switch in := at.(type) {
		case map[string]any:
			if v, ok := in[rest]; ok {
				return v
			}
			at = in[part]
		case []any:
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(in) {
				return nil
			}
			at = in[i]
		default:
			return nil
		}
		if !more {
			return at
		}
		rest = after
	}
}

// scalar returns a string, number or boolean as text.
func scalar(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case json.Number:
		return v.String(), true
	case bool:
		return strconv.FormatBool(v), true
	}
	return "", false
}

// parseTime reads the time that a field holds.
func parseTime(style *when.Style, v any) (time.Time, error) {
	s, ok := scalar(v)
	if _, truth := v.(bool); !ok || truth {
		return time.Time{}, errors.New("is missing or is not a time")
	}
	return style.Parse(s)
}

// noTime reports whether a value is absent, or a placeholder such as "N/A".
func noTime(v any) bool {
	s, text := v.(string)
	return v == nil || text && when.IsPlaceholder(s)
}

// tag returns value, or Other if it would exceed the limit on a tag's distinct values.
func (n *Normalizer) tag(name, value string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	values := n.seen[name]
	if values[value] {
		return value
	}
	if values == nil {
		if len(n.seen) >= maxTagKeys {
			return Other
		}
		values = make(map[string]bool)
		n.seen[name] = values
	}
	if len(values) >= n.maxTags {
		return Other
	}
	values[value] = true
	return value
}

// finish validates an envelope document and converts it into an observation. A missing ID is derived from the item's
// bytes and the number of identical items before it.
func (n *Normalizer) finish(doc map[string]any, style *when.Style, item []byte, equal int) (o analysis.Observation, kept bool, err error) {
	for _, ours := range []string{"seq", "version"} { // journal positions do not apply to external events
		delete(doc, ours)
	}
	o.Formerly, _ = doc[formerID].(string)
	if n.named && doc["id"] == nil {
		o.Formerly = legacyID(doc)
	}
	e := &o.Event
	if err := read(e, doc, style); err != nil {
		return o, false, err
	}
	if err := check(e); err != nil {
		return o, false, err
	}
	if e.ID == "" {
		e.ID = deriveID(item, equal)
		doc["id"] = e.ID
	}
	if tags, ok := doc["tags"].(map[string]any); ok && n.maxTags > 0 {
		for _, name := range slices.Sorted(maps.Keys(e.Tags)) {
			e.Tags[name] = n.tag(name, e.Tags[name])
			tags[name] = e.Tags[name]
		}
	}
	o.Body, err = appendDocument(make([]byte, 0, len(item)+64), doc)
	return o, err == nil, err
}

// deriveID derives an ID for an event that has none.
func deriveID(item []byte, equal int) string {
	if equal > 0 {
		item = fmt.Appendf(slices.Clip(item), "\n%d", equal)
	}
	h := sha256.Sum256(item)
	return string(hex.AppendEncode(append(make([]byte, 0, 40), "item-"...), h[:16]))
}

// legacyID returns the ID that earlier releases gave an event. They used any field named "id", ignoring case, or else
// hashed the output of the rules.
func legacyID(doc map[string]any) string {
	for name, v := range doc {
		if s, ok := v.(string); ok && strings.EqualFold(name, "id") {
			return s
		}
	}
	body, err := json.Marshal(doc) // deterministic, because Marshal sorts map keys
	if err != nil {
		return ""
	}
	h := sha256.Sum256(body)
	return "obs-" + hex.EncodeToString(h[:16])
}

// Limits of an envelope's fields, in bytes.
const (
	maxEntity = 256
	maxType   = 128
	maxTags   = 64
	maxTag    = 256
)

func check(e *entropy.Event) error {
	if e.ID != "" {
		if err := core.ValidateID("id", e.ID); err != nil {
			return err
		}
	}
	kind, id := entropy.SplitEntity(e.EntityID)
	switch {
	case kind == "" || id == "" || len(e.EntityID) > maxEntity:
		return fmt.Errorf("entity_id is %.80q; it must be KIND:ID and at most %d bytes", e.EntityID, maxEntity)
	case e.Type == "" || len(e.Type) > maxType:
		return fmt.Errorf("event_type is %.80q; it must have 1 to %d bytes", e.Type, maxType)
	case e.TS.Year() < 1970 || e.TS.Year() > 9999:
		return fmt.Errorf("ts is in the year %d", e.TS.Year())
	case len(e.Tags) > maxTags:
		return fmt.Errorf("it has %d tags, at most %d are allowed", len(e.Tags), maxTags)
	case strings.EqualFold(e.Source.System, "entropy"):
		return errors.New("source.system is entropy: Entropy's own events cannot be imported")
	case e.Type == openrows.Type:
		if _, err := openrows.Read(e); err != nil {
			return err
		}
	}
	for k, v := range e.Tags {
		if k == "" || len(k) > maxTag || len(v) > maxTag {
			return fmt.Errorf("the tag %.40q has an empty name, or a name or value of more than %d bytes", k, maxTag)
		}
	}
	return nil
}
