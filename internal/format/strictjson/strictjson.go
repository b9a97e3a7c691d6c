// Package strictjson reads JSON by the rules of encoding/json/v2, which rejects duplicate keys, keys in the wrong case,
// invalid Unicode and trailing data. It adds a limit on nesting, and errors that name no Go types.
package strictjson

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
)

// MaxDepth limits nesting. Entropy's own messages nest at most 6 deep, but payloads and events may go further.
const MaxDepth = 64

// Check validates JSON text of any structure.
func Check(b []byte) error {
	if err := checkDepth(b); err != nil || jsontext.Value(b).IsValid() {
		return err
	}
	return explain(json.Unmarshal(b, new(jsontext.Value)))
}

// Unmarshal decodes b into v, and rejects unknown fields.
func Unmarshal(b []byte, v any) error {
	if err := checkDepth(b); err != nil {
		return err
	}
	return explain(json.Unmarshal(b, v, json.RejectUnknownMembers(true)))
}

// checkDepth enforces MaxDepth. The limit of package jsontext is 10,000, and cannot be set.
func checkDepth(b []byte) error {
	if bytes.Count(b, []byte("{"))+bytes.Count(b, []byte("[")) <= MaxDepth {
		return nil
	}
	for i, depth := 0, 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			for i++; i < len(b) && b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
		case '}', ']':
			depth--
		case '{', '[':
			if depth++; depth > MaxDepth+1 || depth > MaxDepth && bytes.IndexAny(bytes.TrimSpace(b[i+1:]), "]}") != 0 {
				return fault("", int64(i), "it is nested too deeply")
			}
		}
	}
	return nil
}

// explain rewrites an error of package json as one line that names the field and the offset in bytes.
func explain(err error) error {
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch {
		case errors.Is(e.Err, jsontext.ErrDuplicateName):
			return fault(e.JSONPointer, e.ByteOffset, "it is given twice")
		case errors.Is(e.Err, io.ErrUnexpectedEOF):
			return fault(e.JSONPointer, e.ByteOffset, "the JSON ends too early")
		}
		return fault(e.JSONPointer, e.ByteOffset, e.Err.Error())
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return err
	case errors.Is(e.Err, json.ErrUnknownName):
		return fault(e.JSONPointer, e.ByteOffset, "there is no such field")
	case e.Err != nil && (e.JSONKind != '0' || len(e.JSONValue) == 0): // the type's own error, as for a duration
		return fault(e.JSONPointer, e.ByteOffset, e.Err.Error())
	}
	found := map[jsontext.Kind]string{'"': "a string", '0': "a number", '{': "an object", '[': "a list", 't': "true", 'f': "false"}[e.JSONKind]
	return fault(e.JSONPointer, e.ByteOffset, strings.TrimSpace(fmt.Sprintf("%s %.40s", found, []byte(e.JSONValue)))+" does not fit "+kindName(e.GoType))
}

// fault returns an error about the field at a path, which it writes as in jobs[3].spec.queue.
func fault(at jsontext.Pointer, offset int64, what string) error {
	var path strings.Builder
	for name := range at.Tokens() {
		if name != "" && strings.Trim(name, "0123456789") == "" {
			path.WriteString("[" + name + "]")
		} else {
			path.WriteString("." + name)
		}
	}
	if path.Len() > 0 {
		what = strings.TrimPrefix(path.String(), ".") + ": " + what
	}
	return fmt.Errorf("%s (offset %d)", what, offset)
}

// kindName describes a Go type in JSON terms.
func kindName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int, reflect.Int64:
		return "a whole number of 64 bits"
	case reflect.Uint64:
		return "a whole number that is not negative"
	case reflect.Uint32:
		return "a whole number from 0 to 4294967295"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Map, reflect.Struct:
		return "an object"
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	}
	return t.String()
}
