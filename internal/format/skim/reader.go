package skim

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
)

// Reader decodes many events. To save allocations, events with equal tags or sources share the same maps, so callers must not
// modify those maps. The zero value is ready to use, and a nil Reader shares nothing. It is not safe for concurrent use.
type Reader struct {
	tags    map[string]map[string]string // by their JSON text
	sources map[string]entropy.Source

	typ, entity, correlation string // values from the previous event
}

// The number of tag sets and sources that a Reader caches, and the maximum size of each in bytes.
const (
	mostShared    = 256
	longestShared = 256
)

// Event decodes text into e, replacing its contents, with the same result as encoding/json. e.Attrs may share memory
// with text.
func (r *Reader) Event(text []byte, e *entropy.Event) error {
	*e = entropy.Event{}
	if Object(text, func(name, value []byte) bool { return r.Member(e, name, value) }) {
		return nil
	}
	*e = entropy.Event{}
	return json.Unmarshal(text, e)
}

// Member decodes a member from [Object] into e. It returns false if the caller must fall back to encoding/json.
func (r *Reader) Member(e *entropy.Event, name, value []byte) bool {
	read := func() bool { return eventMember(e, name, value) }
	if r == nil {
		return read()
	}
	switch string(name) {
	case "event_type":
		return Again(value, &e.Type, &r.typ)
	case "entity_id":
		return Again(value, &e.EntityID, &r.entity)
	case "correlation_id":
		return Again(value, &e.CorrelationID, &r.correlation)
	case "tags": // decline a duplicate key, which would modify the shared map
		return e.Tags == nil && share(&r.tags, value, &e.Tags, read)
	case "source":
		return e.Source.System == "" && e.Source.NS == nil && share(&r.sources, value, &e.Source, read)
	}
	return read()
}

// share sets *v to the cached value for text. On a miss, it calls read to set *v and caches the result.
func share[T any](known *map[string]T, text []byte, v *T, read func() bool) (ok bool) {
	if *v, ok = (*known)[string(text)]; ok {
		return true
	}
	if ok = read(); ok && len(text) <= longestShared {
		if *known == nil || len(*known) >= mostShared {
			*known = map[string]T{}
		}
		(*known)[string(text)] = *v
	}
	return ok
}

// Again is like [String], but reuses the memory of *last if the value equals it. Only Again may set *last.
func Again[T ~string](value []byte, s, last *T) bool {
	if value[0] == '"' && string(value[1:len(value)-1]) == string(*last) {
		*s = *last
		return true
	}
	ok := String(value, s)
	if ok && string(value[1:len(value)-1]) == string(*s) { // the string contains no escapes
		*last = *s
	}
	return ok
}
