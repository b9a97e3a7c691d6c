package recall

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// The fields that the analyzer reads. A history outlasts the retention of events, so it keeps
// nothing else: no payloads, no arguments and no environment.
var (
	keptTags     = []string{"step", "outcome", "result"}
	keptExternal = []string{"latency_ms", "duration_ms", "latency_sec", "value", "outcome"}
	keptJournal  = []string{"number", "state", "assignment_id", "worker_id", "reason", "cause", "grant",
		"command", "dry_run", "executor", "attempt_id", "outcome", "kind", "duration_ms", "mark"}
)

// longestValue bounds an attribute that is kept, in bytes.
const longestValue = 512

// Limits on the tags of an external event that anomalies can carry.
const (
	maxTags    = 32
	longestTag = 256 // bytes of name and value
)

// Tags returns the tags of an external event that anomalies can carry: the first maxTags by name, without long ones.
// The result may be its argument.
func Tags(all map[string]string) map[string]string {
	fit := len(all) <= maxTags
	for name, value := range all {
		fit = fit && len(name)+len(value) <= longestTag
	}
	if fit {
		return all
	}
	kept := make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if len(kept) < maxTags && len(name)+len(all[name]) <= longestTag {
			kept[name] = all[name]
		}
	}
	return kept
}

// reduce returns a copy of e, an entry's event, without the fields that the analyzer does not read.
func reduce(entry *Entry, e *entropy.Event) json.RawMessage {
	if entry.Decoded == nil && entry.Series.Kind == Analyzer {
		return slices.Clone(entry.Event)
	}
	r := entropy.Event{ID: e.ID, TS: e.TS, Type: e.Type, EntityID: e.EntityID, Source: entropy.Source{System: e.Source.System}, Schema: e.Schema}
	switch {
	case entry.Series.Kind == Analyzer:
		r = *e
	case e.Type == entropy.JobSubmitted && entry.Origin == journalOrigin:
		spec, _ := json.Marshal(specOf(e.Attrs)) // cannot fail: the value has only strings
		r.Attrs = pick(append([]byte(`{"spec":`), spec...), e.Attrs, keptJournal)
	case e.Type == service.PolicyChanged && entry.Origin == journalOrigin:
		queues := map[string]service.QueuePolicy{}
		for _, name := range skim.PausedQueues(e.Attrs) {
			queues[name] = service.QueuePolicy{Paused: true}
		}
		r.Attrs, _ = json.Marshal(map[string]any{"policy": map[string]any{"queues": queues}}) // cannot fail: these are plain values
	case entry.Origin == journalOrigin:
		r.Attrs = pick(append(make([]byte, 0, 128), '{'), e.Attrs, keptJournal)
	default:
		r.CorrelationID, r.IdempotencyKey, r.Attrs = e.CorrelationID, e.IdempotencyKey, pick([]byte("{"), e.Attrs, keptExternal)
		r.Tags = make(map[string]string, len(keptTags))
		maps.Copy(r.Tags, Tags(e.Tags))
		for _, name := range keptTags {
			if v, ok := e.Tags[name]; ok {
				r.Tags[name] = v
			}
		}
	}
	b, err := r.Encode()
	if err != nil {
		return json.RawMessage("{}") // the analyzer ignores an empty event
	}
	return b
}

// pick appends the named members of attrs to an unfinished JSON object, and closes it. It skips long values, arrays,
// and all nested objects except "grant".
func pick(object, attrs []byte, names []string) []byte {
	begun := len(object)
	add := func(name, value []byte) bool {
		if slices.Contains(names, string(name)) && len(value) <= longestValue && (value[0] != '{' || string(name) == "grant") && value[0] != '[' {
			if len(object) > 1 {
				object = append(object, ',')
			}
			object = append(append(append(append(object, '"'), name...), `":`...), value...)
		}
		return true
	}
	var members map[string]json.RawMessage
	if len(attrs) > 0 && !skim.Object(attrs, add) && json.Unmarshal(attrs, &members) == nil {
		object = object[:begun]
		for _, name := range names {
			if value, ok := members[name]; ok {
				add([]byte(name), value)
			}
		}
	}
	return append(object, '}')
}

// spec holds the fields of a job's spec that determine its series.
type spec struct {
	Name   string    `json:"name"`
	Queue  string    `json:"queue,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
	Pool   *struct{} `json:"pool,omitempty"`
}

// specOf returns a submitted job's name, queue and tenant. Like the analyzer, it falls back to the handler, command or image.
func specOf(attrs []byte) spec {
	a, _ := skim.Job(attrs) // a job that cannot be read has no name
	if a.Spec == nil {
		return spec{}
	}
	s, program := a.Spec, ""
	if len(s.Command) > 0 {
		program = path.Base(s.Command[0])
	}
	return spec{cmp.Or(s.Name, s.Handler, program, s.Image), s.Queue, s.Tenant, s.Pool}
}

func commandOf(attrs []byte) string {
	var a struct{ Command string }
	_ = json.Unmarshal(attrs, &a) // an action that cannot be read has no command
	return a.Command
}
