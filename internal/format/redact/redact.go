// Package redact removes sensitive data from events.
package redact

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Hidden stands for a value that is not shown.
const Hidden = "(hidden)"

// Withheld returns a placeholder for attrs that are not published.
func Withheld(why string, size int) json.RawMessage {
	b, _ := json.Marshal(map[string]any{"withheld": why, "bytes": size}) // cannot fail for a string and a number
	return b
}

// KeepOnly returns attrs with only the named top-level fields.
func KeepOnly(attrs json.RawMessage, names []string) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(attrs, &fields) != nil {
		return Withheld("it is not an object", len(attrs))
	}
	kept := make(map[string]json.RawMessage, len(names))
	for _, n := range names {
		if v, ok := fields[n]; ok {
			kept[n] = v
		}
	}
	return encode(kept)
}

// edit replaces the value at path with the result of f, or removes it if that is nil. If the path does not exist, attrs
// is returned unchanged, byte for byte.
func edit(attrs json.RawMessage, path string, f func(json.RawMessage) json.RawMessage) json.RawMessage {
	name, rest, deeper := strings.Cut(path, ".")
	if !mayHave(attrs, path[strings.LastIndexByte(path, '.')+1:]) {
		return attrs
	}
	change := f
	if deeper {
		change = func(old json.RawMessage) json.RawMessage { return edit(old, rest, f) }
	}
	if edited, ok := editPlain(attrs, name, change); ok {
		return edited
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(attrs, &fields) != nil {
		return Withheld("it is not an object", len(attrs))
	}
	old, ok := fields[name]
	if !ok || string(old) == "null" {
		return attrs
	}
	if fields[name] = change(old); fields[name] == nil {
		delete(fields, name)
	}
	return encode(fields)
}

// mayHave reports whether a JSON text may have a member of this name. It searches for the bare name and checks the
// quotes afterward. Including the opening quote would be slower, because bytes.Index examines every occurrence of the
// pattern's first byte, and JSON is full of quotes.
func mayHave(text []byte, name string) bool {
	for at := 0; ; {
		i := bytes.Index(text[at:], []byte(name))
		if i < 0 || at == len(text) {
			return bytes.Contains(text, []byte(`\u`))
		}
		if at += i; at > 0 && text[at-1] == '"' && bytes.HasPrefix(text[at+len(name):], []byte(`"`)) {
			return true
		}
		at++
	}
}

// editPlain is the fast path of edit, for one member of an object that skim can parse. Every job submission uses it.
func editPlain(object []byte, member string, f func(json.RawMessage) json.RawMessage) (edited []byte, ok bool) {
	edited, found := append(make([]byte, 0, len(object)), '{'), false
	ok = skim.Object(object, func(name, value []byte) bool {
		if string(name) == member && string(value) != "null" {
			value, found = f(value), true
		}
		if value != nil {
			edited = append(append(append(append(append(edited, '"'), name...), '"', ':'), value...), ',')
		}
		return true
	})
	if !found {
		return object, ok
	}
	return append(bytes.TrimSuffix(edited, []byte(",")), '}'), ok
}

// Drop removes the value at a path such as spec.env.
func Drop(attrs json.RawMessage, path string) json.RawMessage {
	return edit(attrs, path, func(json.RawMessage) json.RawMessage { return nil })
}

// Mask keeps the keys of the object at a path, and puts [Hidden] in the place of the values.
func Mask(attrs json.RawMessage, path string) json.RawMessage { return edit(attrs, path, hideValues) }

func hideValues(object json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil {
		return nil
	}
	for k := range fields {
		fields[k] = json.RawMessage(`"` + Hidden + `"`)
	}
	return encode(fields)
}

func encode(fields map[string]json.RawMessage) json.RawMessage {
	b, err := json.Marshal(fields)
	if err != nil {
		return Withheld("it cannot be encoded", 0)
	}
	return b
}
