package skim

import (
	"strconv"

	"github.com/entropy-fabric/entropy"
)

// Event is like [Reader.Event], but shares no memory between events.
func Event(text []byte, e *entropy.Event) error { return (*Reader)(nil).Event(text, e) }

func eventMember(e *entropy.Event, name, value []byte) bool {
	var err error
	switch string(name) {
	case "id":
		return String(value, &e.ID)
	case "event_type":
		return String(value, &e.Type)
	case "entity_id":
		return String(value, &e.EntityID)
	case "correlation_id":
		return String(value, &e.CorrelationID)
	case "causation_id":
		return String(value, &e.CausationID)
	case "idempotency_key":
		return String(value, &e.IdempotencyKey)
	case "tags":
		return labels(value, &e.Tags)
	case "source":
		return Object(value, func(name, value []byte) bool {
			return string(name) == "system" && String(value, &e.Source.System) || string(name) == "ns" && labels(value, &e.Source.NS)
		})
	case "attrs":
		e.Attrs = value
	case "ts":
		err = e.TS.UnmarshalJSON(value)
	case "seq":
		e.Seq, err = strconv.ParseUint(string(value), 10, 64)
	case "version":
		e.Version, err = strconv.ParseUint(string(value), 10, 64)
	case "schema":
		e.Schema, err = strconv.Atoi(string(value))
	default:
		return false // possibly a newer field; fall back to encoding/json
	}
	return err == nil
}

// labels decodes a JSON object with string values into *m, and reports whether it succeeded.
func labels(text []byte, m *map[string]string) bool {
	if *m == nil {
		*m = map[string]string{}
	}
	return Object(text, func(name, value []byte) bool {
		var s string
		ok := String(value, &s)
		(*m)[string(name)] = s
		return ok
	})
}
