package cloudevent

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
)

// Document returns a message as a single JSON document. It converts a binary-mode CloudEvent to structured form,
// and returns any other message unchanged.
func Document(header map[string][]string, data []byte) []byte {
	first := func(name string) string {
		for k, v := range header {
			if strings.EqualFold(k, name) && len(v) > 0 {
				return v[0]
			}
		}
		return ""
	}
	kind := first(contentType)
	if first(prefix+"specversion") == "" || first(prefix+"dataschema") == envelopeSchema || strings.HasPrefix(strings.ToLower(kind), structured) {
		return data
	}
	fields := make(map[string]any)
	if kind != "" {
		fields["datacontenttype"] = kind // as in the HTTP binding
	}
	for k, v := range header {
		if name, ok := strings.CutPrefix(strings.ToLower(k), prefix); ok && len(v) > 0 && len(fields) < maxAttributes {
			fields[name] = unescapeHeader(v[0])
		}
	}
	kind, _ = fields["datacontenttype"].(string)
	switch data = bytes.TrimSpace(data); {
	case len(data) == 0:
	case isJSON(kind) && json.Valid(data):
		fields["data"] = json.RawMessage(data)
	case utf8.Valid(data): // includes malformed JSON
		fields["data"] = string(data)
	default:
		fields["data_base64"] = data
	}
	doc, _ := json.Marshal(fields) // cannot fail: only strings, bytes and valid JSON
	return doc
}

// isJSON reports whether a media type denotes JSON. An empty media type counts as JSON.
func isJSON(kind string) bool {
	kind, _, _ = strings.Cut(strings.ToLower(kind), ";")
	kind = strings.TrimSpace(kind)
	return kind == "" || strings.HasSuffix(kind, "/json") || strings.HasSuffix(kind, "+json")
}

// Envelope converts a CloudEvent to Entropy's envelope, and returns any other message unchanged. It does not
// validate the envelope. For a malformed CloudEvent, it returns the [Document] and a CodeInvalid error.
func Envelope(header map[string][]string, data []byte) ([]byte, error) {
	doc := Document(header, data)
	e, ok, err := Read(doc)
	if !ok || err != nil {
		return doc, err
	}
	return json.Marshal(&e)
}

// Read parses a structured CloudEvent; ok is false if doc is not one. Extension attributes without a field in the
// envelope become tags. Data that is not an object is wrapped in one, under the key data or data_base64. Errors
// have CodeInvalid.
func Read(doc []byte) (e entropy.Event, ok bool, err error) {
	if !bytes.Contains(doc, []byte(`"specversion"`)) {
		return e, false, nil
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(doc, &fields) != nil || fields["specversion"] == nil || fields["event_type"] != nil {
		return e, false, nil
	}
	attributes := make(map[string]string)
	for k, raw := range fields {
		var s string
		switch {
		case k == "data" || k == "data_base64" || len(attributes) == maxAttributes || string(raw) == "null":
		case json.Unmarshal(raw, &s) == nil:
			attributes[k] = s
		default: // a number or a boolean
			attributes[k] = string(raw)
		}
	}
	if e, err = fromAttributes(attributes); err == nil {
		e.Attrs, err = attrs(fields)
	}
	if err != nil {
		return entropy.Event{}, true, entropy.Errorf(entropy.CodeInvalid, "the CloudEvent cannot be read: %v", err)
	}
	return e, true, nil
}

// attrs returns the data of a CloudEvent as an object.
func attrs(fields map[string]json.RawMessage) (json.RawMessage, error) {
	if b := fields["data_base64"]; b != nil {
		var data []byte
		if err := json.Unmarshal(b, &data); err != nil {
			return nil, fmt.Errorf("its data_base64: %w", err)
		}
		var kind string
		if _ = json.Unmarshal(fields["datacontenttype"], &kind); kind != "" && isJSON(kind) && json.Valid(data) {
			return object("data", data)
		}
		return object("data_base64", json.RawMessage(strconv.Quote(base64.StdEncoding.EncodeToString(data))))
	}
	return object("data", fields["data"])
}

func object(name string, value json.RawMessage) (json.RawMessage, error) {
	if value = bytes.TrimSpace(value); len(value) == 0 || value[0] == '{' || string(value) == "null" {
		return value, nil
	}
	return json.Marshal(map[string]json.RawMessage{name: value})
}

// fromAttributes builds an event from CloudEvents attributes. It deletes the known ones from a; the rest become tags.
func fromAttributes(a map[string]string) (e entropy.Event, err error) {
	take := func(name string) string {
		v := a[name]
		delete(a, name)
		return v
	}
	if v := take("specversion"); v != "1.0" {
		return e, fmt.Errorf("its version is %.20q, not 1.0", v)
	}
	source := take("source")
	e = entropy.Event{
		ID: take("id"), Type: strings.TrimPrefix(take("type"), typePrefix), EntityID: take("subject"), Source: parseSource(source),
		CorrelationID: take("correlationid"), CausationID: take("causationid"), IdempotencyKey: take("idempotencykey"),
	}
	for name, v := range map[string]string{"id": e.ID, "source": source, "type": e.Type} {
		if v == "" {
			return e, fmt.Errorf("it has no %s", name)
		}
	}
	if t := take("time"); t != "" {
		if e.TS, err = time.Parse(time.RFC3339Nano, t); err != nil {
			return e, fmt.Errorf("its time %.40q is not in the form 2006-01-02T15:04:05Z", t)
		}
	}
	if t := take("tags"); t != "" && json.Unmarshal([]byte(t), &e.Tags) != nil {
		return e, errors.New("its tags are not a JSON object of strings")
	}
	for name, to := range map[string]*uint64{"entityversion": &e.Version, "sequence": &e.Seq} {
		*to, _ = strconv.ParseUint(take(name), 10, 64) // another system's sequence need not be numeric
	}
	e.Schema, _ = strconv.Atoi(take("schemaversion"))
	take("datacontenttype")
	take("dataschema")
	if len(a) > 0 && e.Tags == nil {
		e.Tags = make(map[string]string, len(a))
	}
	maps.Copy(e.Tags, a)
	return e, nil
}

// parseSource parses a source in the format that [Headers] writes. Any other URI becomes the system name.
func parseSource(uri string) entropy.Source {
	path, query, _ := strings.Cut(uri, "?")
	own, ok := strings.CutPrefix(path, "/")
	system, err1 := url.PathUnescape(own)
	values, err2 := url.ParseQuery(query)
	if !ok || strings.Contains(own, "/") || err1 != nil || err2 != nil {
		return entropy.Source{System: uri}
	}
	s := entropy.Source{System: system}
	for k, v := range values {
		if s.NS == nil {
			s.NS = make(map[string]string)
		}
		s.NS[k] = v[0]
	}
	return s
}

// unescapeHeader decodes a header value as the binding specifies: first unquoting, then percent-decoding. An
// invalid percent-encoding is left unchanged.
func unescapeHeader(s string) string {
	if len(s) > 1 && s[0] == '"' && s[len(s)-1] == '"' {
		var b strings.Builder
		for i := 1; i < len(s)-1; i++ {
			if s[i] == '\\' && i < len(s)-2 {
				i++
			}
			b.WriteByte(s[i])
		}
		s = b.String()
	}
	if u, err := url.PathUnescape(s); err == nil && utf8.ValidString(u) {
		return u
	}
	return s
}
