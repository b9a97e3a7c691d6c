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

// objects reads JSON objects: one a line, one behind the other, in a list, or in the list
// that answers and exports wrap around them.
type objects struct {
	lines *lines
	at    line   // the line that is read
	i     int    // in it
	byRow bool   // an object ends with its line: a broken one harms no other
	list  int    // how many lists are open
	tail  int    // of a wrapper: the list at whose end the rest of the object is left out; 0 none
	wrap  string // its key
	ready []Record
	buf   []byte
}

func newObjects(l *lines) *objects {
	o := &objects{lines: l}
	whole, all := 0, 0
	for _, s := range l.glance(20) {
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

// byte returns the next one, a line feed between lines.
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

// more reads on until there is a record, or something around them.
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

// rest leaves out what stands behind the list of a wrapper.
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

// add makes a record of a value.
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

// errWrapped says that an object was only around a list, which is open now.
var errWrapped = errors.New("a wrapper")

// balanced reads an object to its end, whose first byte was read. By row it ends with its
// line. What is longer than MaxValue is read on and left out.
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
			text = false // no text goes over a line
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

// wrappers are the keys under which exports and answers have their list, and what may
// stand before it.
var (
	wrappers = map[string]bool{"Records": true, "records": true, "events": true, "Events": true,
		"logEvents": true, "workflow_runs": true, "jobs": true, "pipelines": true, "value": true, "resourceLogs": true}
	around = map[string]bool{"total_count": true, "count": true, "total": true, "page": true,
		"per_page": true, "next": true, "nextToken": true, "@odata.context": true, "@odata.count": true,
		"messageType": true, "owner": true, "logGroup": true, "logStream": true}
)

// wraps reports whether the list that begins behind b is that of a wrapper: an object that
// has said nothing of its own, and objects in its list.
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
		} else if !around[k] {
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
