package lossless

import (
	"bytes"
	"encoding/json"
	"maps"
)

// zeroTime is the encoding of the zero time.Time.
const zeroTime = "0001-01-01T00:00:00Z"

// withoutEmptyFields returns a JSON text without the empty members of its objects, at any depth.
func withoutEmptyFields(encoded json.RawMessage) json.RawMessage {
	var v any
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.UseNumber()
	if d.Decode(&v) != nil {
		return encoded
	}
	deleteEmptyFields(v)
	pruned, _ := json.Marshal(v) // cannot fail for decoded JSON
	return pruned
}

func deleteEmptyFields(v any) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			deleteEmptyFields(item)
		}
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, member any) bool { return isEmpty(member) })
		for _, member := range v {
			deleteEmptyFields(member)
		}
	}
}

// isEmpty reports whether a decoded JSON value is the encoding of a zero value, or of an empty slice or map.
func isEmpty(v any) bool {
	switch v := v.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		for _, member := range v {
			if inner, ok := member.(map[string]any); ok && len(inner) == 0 || !isEmpty(member) { // {"a":{}} is a set with one element
				return false
			}
		}
		return true
	}
	return v == nil || v == false || v == json.Number("0") || v == "" || v == zeroTime
}
