package ingest

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// read fills e from doc, a decoded JSON object in Entropy's event format. Field names are case-sensitive. It normalizes
// alternative forms in both e and doc: for example, a numeric ID becomes a string, and a top-level "attrs.size" moves
// into attrs.
func read(e *entropy.Event, doc map[string]any, style *when.Style) (err error) {
	unfold(doc)
	for _, f := range [...]struct {
		name string
		to   *string
	}{{"id", &e.ID}, {"event_type", &e.Type}, {"entity_id", &e.EntityID}, {"correlation_id", &e.CorrelationID},
		{"causation_id", &e.CausationID}, {"idempotency_key", &e.IdempotencyKey}} {
		if *f.to, err = text(doc, f.name); err != nil {
			return err
		}
	}
	if e.TS, err = readTime(doc, style); err != nil {
		return err
	}
	if source, ok := doc["source"].(string); ok {
		doc["source"] = map[string]any{"system": source}
	}
	if source, ok := doc["source"].(map[string]any); ok {
		if e.Source.System, err = text(source, "system"); err != nil {
			return err
		}
		if e.Source.NS, err = texts(source, "ns"); err != nil {
			return err
		}
	} else if doc["source"] != nil {
		return errors.New("source must be an object or a string")
	}
	if e.Tags, err = texts(doc, "tags"); err != nil {
		return err
	}
	if n, ok := doc["schema"].(json.Number); ok {
		if i, err := n.Int64(); err == nil {
			e.Schema = int(i)
		}
	}
	switch attrs := doc["attrs"].(type) {
	case nil:
	case map[string]any:
		e.Attrs, err = appendDocument(make([]byte, 0, 64), attrs)
	default:
		err = errors.New("attrs is not an object")
	}
	return err
}

// unfold moves dotted fields such as "attrs.size", which come from table columns, into their nested objects. It drops
// empty cells.
func unfold(doc map[string]any) {
	for name, v := range doc {
		group, rest, ok := strings.Cut(name, ".")
		if !ok || rest == "" || group != "attrs" && group != "tags" && group != "source" {
			continue
		}
		in, fits := doc[group].(map[string]any)
		if !fits && doc[group] != nil {
			continue
		}
		delete(doc, name)
		if v == nil {
			continue
		}
		if in == nil {
			in = make(map[string]any)
			doc[group] = in
		}
		if in[rest] == nil {
			in[rest] = v
		}
	}
}

// text returns a scalar field as a string, or "" if it is absent. It also converts the field to a string in doc.
func text(doc map[string]any, name string) (string, error) {
	v := doc[name]
	if s, ok := v.(string); ok || v == nil {
		return s, nil
	}
	s, ok := scalar(v)
	if !ok {
		return "", fmt.Errorf("%s is not a string", name)
	}
	doc[name] = s
	return s, nil
}

// texts returns a field that holds an object of scalars, as a map of strings.
func texts(doc map[string]any, name string) (map[string]string, error) {
	in, ok := doc[name].(map[string]any)
	if !ok && doc[name] != nil {
		return nil, fmt.Errorf("%s is not an object", name)
	}
	if in == nil {
		return nil, nil
	}
	out := make(map[string]string, len(in))
	for k := range in {
		s, err := text(in, k)
		if err != nil {
			return nil, fmt.Errorf("%s.%w", name, err)
		}
		out[k] = s
	}
	return out, nil
}

// readTime parses an event's timestamp. It rewrites the field in doc as RFC 3339, unless it already has that format.
func readTime(doc map[string]any, style *when.Style) (time.Time, error) {
	v := doc["ts"]
	if v == nil {
		return time.Time{}, errors.New("ts is missing")
	}
	t, err := parseTime(style, v)
	if err != nil {
		return t, fmt.Errorf("ts %w", err)
	}
	s, _ := v.(string) // "" for a number
	if _, err := time.Parse(time.RFC3339Nano, s); err != nil {
		doc["ts"] = t.Format(time.RFC3339Nano)
	}
	return t, nil
}
