package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/internal/format/strictjson"
)

// objects reads JSON objects from JSON Lines, concatenated JSON, an array, or an array inside a wrapper object such
// as {"Records": [...]}.
type objects struct {
	lines *lines
	at    line   // current line
	i     int    // offset in the current line
	byRow bool   // one object per line, so a malformed one does not affect the next
	list  int    // array nesting depth
	tail  int    // depth of the wrapper's array, or 0 outside a wrapper
	wrap  string // key of the wrapper's array
	ready []Record
	buf   []byte
}

func newObjects(l *lines) *objects {
	o := &objects{lines: l}
	whole, all := 0, 0
	for _, s := range l.peekAvailable(20) {
		if s = string(trimmed([]byte(s))); s != "" {
			all++
			if s[0] == '{' && json.Valid([]byte(strings.TrimSuffix(s, ","))) {
				whole++
			}
		}
	}
	o.byRow = 2*whole > all
	return o
}

// byte returns the next byte, with '\n' between lines.
func (o *objects) byte() (byte, error) {
	if o.at.n > 0 && o.i <= len(o.at.text) {
		if o.i++; o.i > len(o.at.text) {
			return '\n', nil
		}
		return o.at.text[o.i-1], nil
	}
	next, err := o.lines.next()
	if err != nil {
		return 0, err
	}
	o.at, o.i = next, 0
	return o.byte()
}

func (o *objects) next() (Record, error) {
	for len(o.ready) == 0 {
		if err := o.more(); err != nil {
			return Record{}, err
		}
	}
	r := o.ready[0]
	o.ready = o.ready[1:]
	return r, nil
}

// more consumes one value or one delimiter.
func (o *objects) more() error {
	c, err := o.byte()
	if err != nil {
		return err
	}
	switch {
	case c == ' ' || c == '\t' || c == '\n' || c == ',' || c == 0x1e:
	case c == '[':
		o.list++
	case c == ']' && o.list > 0:
		if o.list--; o.tail > 0 && o.list < o.tail {
			o.tail, o.wrap = 0, ""
			return o.rest()
		}
	default:
		return o.value(c)
	}
	return nil
}

// rest skips the remainder of a wrapper object after its array.
func (o *objects) rest() error {
	_, _, err := o.balanced('{', false)
	return err
}

// value reads the value that begins with c.
func (o *objects) value(c byte) error {
	n, long := o.at.n, o.at.long
	if c != '{' {
		o.i--
		text := o.at.text[o.i:]
		if o.list > 0 {
			if end := strings.IndexAny(text, ",]"); end >= 0 {
				text = text[:end]
			}
		}
		o.i += len(text)
		o.add(n, trimmed([]byte(text)))
		return nil
	}
	b, whole, err := o.balanced('{', o.byRow)
	switch {
	case errors.Is(err, errWrapped):
		return nil
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case long || len(b) >= MaxValue:
		o.ready = append(o.ready, tooLong(n, b, "the object"))
	case !whole:
		o.ready = append(o.ready, broken(n, b, "the object is not closed"))
	default:
		o.add(n, b)
	}
	return nil
}

// add validates a value and queues it as a record.
func (o *objects) add(n int, b []byte) {
	if string(b) == "null" {
		o.ready = append(o.ready, Record{Line: n, Data: json.RawMessage("null")})
		return
	}
	if !utf8.Valid(b) {
		o.ready = append(o.ready, notUTF8(n, b))
		return
	}
	if err := strictjson.Check(b); err != nil {
		if f, ok := errors.AsType[*strictjson.Fault](err); ok && f.Path == "" {
			err = errors.New(f.What)
		}
		o.ready = append(o.ready, broken(n, b, "invalid JSON: %v", err))
		return
	}
	if b[0] != '{' {
		o.ready = append(o.ready, broken(n, b, "it is not a JSON object"))
		return
	}
	if o.wrap == "resourceLogs" {
		o.ready = append(o.ready, otel(n, b)...)
		return
	}
	o.ready = append(o.ready, Record{Line: n, Data: bytes.Clone(b)})
}

// errWrapped means that the object only wraps an array of records, as in {"Records": [...]}, and that the reader is now
// inside that array.
var errWrapped = errors.New("a wrapper")

// balanced reads the rest of an object whose first byte was consumed. If byRow is set, it stops at the end of the
// line. Bytes beyond MaxValue are consumed and discarded.
func (o *objects) balanced(first byte, byRow bool) (b []byte, whole bool, err error) {
	b = append(o.buf[:0], first)
	defer func() { o.buf = b }()
	text := false
	for depth := 1; depth > 0; {
		c, err := o.byte()
		if err != nil {
			return b, false, err
		}
		if c == '\n' {
			if byRow {
				return b, false, nil
			}
			text = false // a JSON string cannot span lines
		}
		switch {
		case text && c == '\\':
			if len(b) < MaxValue {
				b = append(b, c)
			}
			if c, err = o.byte(); err != nil {
				return b, false, err
			}
		case c == '"':
			text = !text
		case text:
		case c == '{' || c == '[':
			if c == '[' && depth == 1 && o.list == 0 && o.tail == 0 && o.wraps(b) {
				o.list, o.tail = 1, 1
				return b, false, errWrapped
			}
			depth++
		case c == '}' || c == ']':
			depth--
		}
		if len(b) < MaxValue {
			b = append(b, c)
		}
	}
	return b, true, nil
}

// The keys under which exports and API responses store their records, and the metadata keys that may precede them.
var (
	wrappers = map[string]bool{"Records": true, "records": true, "events": true, "Events": true,
		"logEvents": true, "workflow_runs": true, "jobs": true, "pipelines": true, "value": true, "resourceLogs": true}
	metadataKeys = map[string]bool{"total_count": true, "count": true, "total": true, "page": true,
		"per_page": true, "next": true, "nextToken": true, "@odata.context": true, "@odata.count": true,
		"messageType": true, "owner": true, "logGroup": true, "logStream": true}
)

// wraps reports whether the object being read only wraps an array of records, as in {"Records": [...]}. b holds the
// object's text up to the array. A wrapper has only known keys in b, and its array holds objects.
func (o *objects) wraps(b []byte) bool {
	head, colon := bytes.CutSuffix(bytes.TrimRight(b, " \t\n"), []byte(":"))
	var keys map[string]json.RawMessage
	if !colon || len(b) > 4096 || json.Unmarshal(append(bytes.Clone(head), ":0}"...), &keys) != nil {
		return false
	}
	wrap := ""
	for k := range keys {
		if wrappers[k] && bytes.HasSuffix(head, []byte(`"`+k+`"`)) {
			wrap = k
		} else if !metadataKeys[k] {
			return false
		}
	}
	if wrap == "" {
		return false
	}
	rest := strings.TrimLeft(o.at.text[min(o.i, len(o.at.text)):], " \t")
	for _, s := range append([]string{rest}, o.lines.peek(5)...) {
		if s = strings.TrimSpace(s); s != "" {
			if s[0] == '{' {
				o.wrap = wrap
			}
			return s[0] == '{'
		}
	}
	return false
}
