package records

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// xes converts a process mining log (IEEE 1849) to event envelopes. Each trace becomes a case, and each event's
// concept:name becomes its step.
type xes struct {
	d       *xml.Decoder
	entity  string
	trace   map[string]any
	event   map[string]any
	inTrace bool
	traces  int
	id      any            // case ID of the current trace; nil before its first event
	names   map[string]int // number of traces with each name
	depth   int
	begun   int // the depth at which the open event or trace began
}

func newXES(l *lines, name string) (func() (Record, error), error) {
	x := &xes{d: xml.NewDecoder(textfile.LimitXML(l)), entity: "process:" + name, names: map[string]int{}}
	x.d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil } // the input is already UTF-8
	for {
		token, err := x.d.Token()
		if start, ok := token.(xml.StartElement); err == nil && ok {
			if start.Name.Local == "log" {
				return x.next, nil
			}
			err = errors.New("it begins with <" + start.Name.Local + ">")
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "not an XES event log: %v", err).WithHint("an XES file begins with <log>; CSV and JSON are also supported")
		}
	}
}

// Stem converts a file name, without its extensions, to an entity name.
func Stem(name string) string {
	base, _, _ := strings.Cut(filepath.Base(name), ".")
	base = strings.Map(func(r rune) rune {
		if r <= ' ' || r == ':' {
			return '-'
		}
		return r
	}, base)
	if base == "" || base == "-" {
		return "log"
	}
	return base
}

func (x *xes) next() (Record, error) {
	for {
		token, err := x.d.Token()
		if err != nil {
			if errors.Is(err, io.EOF) && x.depth <= 0 {
				return Record{}, io.EOF
			}
			return Record{}, entropy.Errorf(entropy.CodeInvalid, "the rest of the file is not valid XES: %v", err)
		}
		switch t := token.(type) {
		case xml.StartElement:
			x.depth++
			x.open(&t)
		case xml.EndElement:
			x.depth--
			if t.Name.Local == "trace" {
				x.inTrace = false
			}
			if t.Name.Local == "event" && x.event != nil {
				line, _ := x.d.InputPos()
				return x.record(line), nil
			}
		}
	}
}

func (x *xes) open(t *xml.StartElement) {
	var key, value string
	for _, a := range t.Attr {
		switch a.Name.Local {
		case "key":
			key = a.Value
		case "value":
			value = a.Value
		}
	}
	switch {
	case t.Name.Local == "trace":
		x.trace, x.inTrace, x.begun = map[string]any{}, true, x.depth
		x.traces, x.id = x.traces+1, nil
	case t.Name.Local == "event":
		x.event, x.begun = map[string]any{}, x.depth
	case key == "" || x.depth != x.begun+1: // skip nested attributes
	case x.event != nil:
		x.event[key] = typed(t.Name.Local, value)
	case x.inTrace:
		x.trace[key] = typed(t.Name.Local, value)
	}
}

func typed(kind, value string) any {
	if (kind == "int" || kind == "float") && json.Valid([]byte(value)) {
		return json.Number(value)
	}
	if kind == "boolean" && (value == "true" || value == "false") {
		return value == "true"
	}
	return value
}

// maxNames limits how many trace names are remembered.
const maxNames = 1 << 20

// caseID returns the case ID of the current trace. Merged logs may repeat a trace name, so its second occurrence
// becomes NAME#2.
func (x *xes) caseID() any {
	id := x.trace["concept:name"]
	if id == nil {
		return x.traces
	}
	name := fmt.Sprint(id)
	n := x.names[name] + 1
	if n > 1 || len(x.names) < maxNames {
		x.names[name] = n
	}
	if n > 1 {
		return fmt.Sprintf("%s#%d", name, n)
	}
	return id
}

// record builds the envelope for the event element that was just closed.
func (x *xes) record(line int) Record {
	attrs := x.event
	x.event = nil
	x.begun = -1
	step, _ := attrs["concept:name"].(string)
	at := attrs["time:timestamp"]
	delete(attrs, "concept:name")
	delete(attrs, "time:timestamp")
	if c, _ := attrs["lifecycle:transition"].(string); c != "" && !strings.EqualFold(c, "complete") {
		step += " (" + c + ")"
	}
	for k, v := range x.trace {
		if k != "concept:name" {
			attrs["case:"+k] = v
		}
	}
	if x.id == nil {
		x.id = x.caseID()
	}
	b, err := json.Marshal(map[string]any{"ts": at, "event_type": "process.step", "entity_id": x.entity,
		"correlation_id": x.id, "tags": map[string]any{"step": step}, "attrs": attrs})
	if err != nil || step == "" || at == nil {
		return broken(line, b, "the event has no concept:name or no time:timestamp")
	}
	return Record{Line: line, Data: b}
}
