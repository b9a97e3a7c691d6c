package records

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/strictjson"
)

// objects reads JSON objects from JSON Lines, concatenated JSON, an array, or an array inside a wrapper object such
// as {"Records": [...]}. Records keep their text as it is written, because an event's ID is a hash of it.
type objects struct {
	lines  *lines
	byLine bool // each line is decoded on its own, so a malformed one does not affect the next
	ready  []Record

	d       jsontext.Decoder
	in      io.Reader // the input of d; nil between two lines
	pending []byte    // what d has read since the last record
	offset  int64     // of pending in the input of d
	line    int       // on which pending starts
	wrapper string    // the key of the wrapper's array, while d is inside it
}

// The keys under which exports and API responses store their records, and the metadata keys that may precede them.
var (
	wrappers = map[string]bool{"Records": true, "records": true, "events": true, "Events": true,
		"logEvents": true, "workflow_runs": true, "jobs": true, "pipelines": true, "value": true, "resourceLogs": true}
	metadataKeys = map[string]bool{"total_count": true, "count": true, "total": true, "page": true,
		"per_page": true, "next": true, "nextToken": true, "@odata.context": true, "@odata.count": true,
		"messageType": true, "owner": true, "logGroup": true, "logStream": true}
)

// lenient leaves these faults to [objects.add], where they affect only one record.
var lenient = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// newObjects reads line by line, unless values span several lines.
func newObjects(l *lines) *objects {
	sample := l.peekAvailable(20)
	first, rest, _ := strings.Cut(strings.TrimSpace(strings.Join(sample, "\n")), "\n")
	second, _, _ := strings.Cut(rest, "\n")
	continues := errors.Is(jsontext.NewDecoder(strings.NewReader(first), lenient...).SkipValue(), io.ErrUnexpectedEOF)
	cutShort := !strings.HasSuffix(strings.TrimSpace(first), "[") && strings.HasPrefix(first, "{") && strings.HasPrefix(second, "{")
	indented := slices.Contains(sample, "{") && slices.Contains(sample, "}")
	o := &objects{lines: l, byLine: (!continues || cutShort) && !indented}
	if !o.byLine {
		o.begin(l, 1)
	}
	return o
}

func (o *objects) begin(in io.Reader, line int) {
	o.in, o.pending, o.offset, o.line, o.wrapper = in, nil, 0, line, ""
	o.d.Reset(o, lenient...)
}

// Read supplies the decoder, and keeps the text.
func (o *objects) Read(p []byte) (int, error) {
	if len(o.pending) > MaxValue {
		return 0, entropy.Errorf(entropy.CodeTooLarge, "the object has more than %d bytes", MaxValue)
	}
	n, err := o.in.Read(p)
	o.pending = append(o.pending, p[:n]...)
	return n, err
}

// take removes the text that the decoder has passed, and returns it with the line on which its value starts.
func (o *objects) take() (line int, value []byte) {
	text := o.pending[:o.d.InputOffset()-o.offset]
	o.pending, o.offset, o.line = o.pending[len(text):], o.d.InputOffset(), o.line+bytes.Count(text, []byte("\n"))
	value = bytes.TrimLeft(text, " \t\r\n,")
	return o.line - bytes.Count(value, []byte("\n")), bytes.Clone(value)
}

func (o *objects) next() (r Record, err error) {
	for len(o.ready) == 0 && err == nil {
		if o.in == nil {
			err = o.nextLine()
		} else if err = o.nextValue(); err != nil {
			err = o.stop(err)
		}
	}
	if len(o.ready) == 0 {
		return r, err
	}
	r, o.ready = o.ready[0], o.ready[1:]
	return r, nil
}

// nextLine queues a line that is one record, and starts the decoder on any other.
func (o *objects) nextLine() error {
	at, err := o.lines.next()
	switch text := bytes.Trim([]byte(at.text), " \t\r\x1e,"); {
	case err != nil || len(text) == 0:
	case at.long:
		o.ready = append(o.ready, tooLong(at.n, text, "the object"))
	case text[0] == '{' && bytes.IndexByte(text, '[') < 0 && strictjson.Check(text) == nil: // the usual case
		o.ready = append(o.ready, Record{Line: at.n, Data: text})
	case text[0] == '{' || text[0] == '[':
		o.begin(bytes.NewReader(text), at.n)
	default:
		o.add(at.n, text)
	}
	return err
}

// stop handles an error of the decoder. It ends a line, or else the file.
func (o *objects) stop(err error) error {
	syntax, invalid := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case o.byLine && invalid:
		rest, _ := io.ReadAll(o.in) // it is in memory
		text := append(o.pending, rest...)
		o.ready = append(o.ready, broken(o.line, text, "invalid JSON: %v", cmp.Or(strictjson.Check(text), syntax.Err)))
	case o.byLine:
	case invalid:
		before := o.pending[:min(max(0, int(syntax.ByteOffset-o.offset)), len(o.pending))]
		return entropy.Errorf(entropy.CodeInvalid, "line %d: invalid JSON: %v", o.line+bytes.Count(before, []byte("\n")), syntax.Err).
			WithHint("correct the file and import it again; records that were already imported are skipped")
	default:
		return err
	}
	o.in = nil
	return nil
}

// nextValue queues the next value, or passes a bracket or a wrapper.
func (o *objects) nextValue() (err error) {
	isRecord := false
	switch kind := o.d.PeekKind(); {
	case kind == '[' || kind == ']':
		if _, err = o.d.ReadToken(); err == nil && o.wrapper != "" && o.d.StackDepth() == 1 {
			o.wrapper, err = "", o.skipToTop()
		}
	case kind == '{' && o.d.StackDepth() == 0:
		if o.wrapper, err = o.enterWrapper(); err == nil && o.wrapper == "" {
			isRecord, err = true, o.skipToTop()
		}
	default:
		isRecord, err = true, o.d.SkipValue()
	}
	if err != nil {
		return err
	}
	if line, text := o.take(); isRecord {
		o.add(line, text)
	}
	return nil
}

// enterWrapper reads the start of an object. If only metadata precedes an array of records, it returns that array's key.
func (o *objects) enterWrapper() (key string, err error) {
	for _, err = o.d.ReadToken(); err == nil && o.d.PeekKind() == '"'; err = o.d.SkipValue() {
		name, err := o.d.ReadToken()
		if key = name.String(); err == nil && wrappers[key] && o.d.PeekKind() == '[' {
			if _, err = o.d.ReadToken(); err == nil && o.d.PeekKind() == '{' {
				return key, nil
			}
		}
		if err != nil || !metadataKeys[key] {
			return "", err
		}
	}
	return "", err
}

// skipToTop reads the rest of the outermost value.
func (o *objects) skipToTop() (err error) {
	for err == nil && o.d.StackDepth() > 0 {
		_, err = o.d.ReadToken()
	}
	return err
}

// add validates a value and queues it as a record.
func (o *objects) add(line int, b []byte) {
	switch err := strictjson.Check(b); {
	case !utf8.Valid(b):
		o.ready = append(o.ready, notUTF8(line, b))
	case err != nil:
		o.ready = append(o.ready, broken(line, b, "invalid JSON: %v", err))
	case b[0] != '{' && b[0] != 'n': // a rule can discard null
		o.ready = append(o.ready, broken(line, b, "it is not a JSON object"))
	case b[0] == '{' && o.wrapper == "resourceLogs":
		o.ready = append(o.ready, otel(line, b)...)
	default:
		o.ready = append(o.ready, Record{Line: line, Data: b})
	}
}
