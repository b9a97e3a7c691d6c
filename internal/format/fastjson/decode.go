package fastjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"strconv"
	"sync"
	"unicode/utf8"
)

// reader decodes the value at the start of b into v, which is zero, and returns the rest of b.
// It reports false for anything but the form that the encoder writes.
type reader func(b []byte, v reflect.Value) (rest []byte, ok bool)

var readers sync.Map // by reflect.Type

// Unmarshal is like json.Unmarshal, but pointer must point to a zero value.
func Unmarshal(b []byte, pointer any) error {
	if TryUnmarshal(b, pointer) {
		return nil
	}
	return json.Unmarshal(b, pointer)
}

// TryUnmarshal is the fast path of [Unmarshal]. It declines unusual text and unknown fields, and then leaves the value zero.
func TryUnmarshal(b []byte, pointer any) bool {
	v := reflect.ValueOf(pointer).Elem()
	if rest, ok := cached(&readers, v.Type(), readerOf)(b, v); ok && (len(rest) == 0 || string(rest) == "\n") {
		return true
	}
	v.SetZero()
	return false
}

var knownFields = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true), jsonv2.MatchCaseInsensitiveNames(false))

func readerOf(t reflect.Type) reader {
	switch p := reflect.PointerTo(t); {
	case p.Implements(reflect.TypeFor[json.Unmarshaler]()):
		return readUnmarshaler
	case p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) || t == reflect.TypeFor[json.Number]():
		return readForeign
	}
	switch t.Kind() {
	case reflect.String:
		return readString
	case reflect.Bool:
		return readBool
	case reflect.Int, reflect.Int64, reflect.Uint32, reflect.Uint64:
		return readInteger
	case reflect.Pointer:
		return pointerReader(readerOf(t.Elem()))
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return sliceReader(readerOf(t.Elem()))
		}
	case reflect.Struct:
		return structReader(t)
	}
	return readForeign
}

// readForeign finds the end of a value, and decodes it with encoding/json.
func readForeign(b []byte, v reflect.Value) ([]byte, bool) {
	if rest, null := bytes.CutPrefix(b, []byte("null")); null && v.Kind() == reflect.Pointer {
		return rest, true
	}
	end, depth, quoted := 0, 0, false
	for ; end < len(b); end++ {
		switch c := b[end]; {
		case quoted && c == '\\':
			end++
		case c == '"':
			quoted = !quoted
		case quoted:
		case depth == 0 && (c == ',' || c == '}' || c == ']'):
			return b[end:], jsonv2.Unmarshal(b[:end], v.Addr().Interface(), knownFields) == nil
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return nil, false
}

// literalLength returns the length, including quotes, of the JSON string at the start of b. It returns 0 if the string
// is invalid or contains escapes.
func literalLength(b []byte) int {
	if len(b) == 0 || b[0] != '"' {
		return 0
	}
	for i := 1; i < len(b) && b[i] >= ' ' && b[i] != '\\'; i++ {
		if b[i] == '"' {
			if utf8.Valid(b[:i]) {
				return i + 1
			}
			break
		}
	}
	return 0
}

func readString(b []byte, v reflect.Value) ([]byte, bool) {
	n := literalLength(b)
	if n == 0 {
		return readForeign(b, v)
	}
	v.SetString(string(b[1 : n-1]))
	return b[n:], true
}

func readUnmarshaler(b []byte, v reflect.Value) ([]byte, bool) {
	n := literalLength(b)
	if n == 0 {
		return readForeign(b, v)
	}
	return b[n:], v.Addr().Interface().(json.Unmarshaler).UnmarshalJSON(b[:n:n]) == nil
}

func readBool(b []byte, v reflect.Value) ([]byte, bool) {
	if rest, ok := bytes.CutPrefix(b, []byte("true")); ok {
		v.SetBool(true)
		return rest, true
	}
	return readForeign(b, v)
}

func readInteger(b []byte, v reflect.Value) ([]byte, bool) {
	n := 0
	for n < len(b) && '0' <= b[n] && b[n] <= '9' {
		n++
	}
	switch x, err := strconv.ParseInt(string(b[:n]), 10, v.Type().Bits()); {
	case err != nil || n > 1 && b[0] == '0':
		return readForeign(b, v)
	case v.CanInt():
		v.SetInt(x)
	default:
		v.SetUint(uint64(x))
	}
	return b[n:], true
}

func pointerReader(read reader) reader {
	return func(b []byte, v reflect.Value) ([]byte, bool) {
		if len(b) == 0 || b[0] == 'n' || b[0] <= ' ' {
			return readForeign(b, v)
		}
		v.Set(reflect.New(v.Type().Elem()))
		return read(b, v.Elem())
	}
}

func sliceReader(read reader) reader {
	return func(b []byte, v reflect.Value) (_ []byte, ok bool) {
		if len(b) < 2 || b[0] != '[' || b[1] == ']' {
			return readForeign(b, v)
		}
		for i := 0; i == 0 || b[0] == ','; i++ {
			if i == v.Cap() {
				v.Grow(i + 1)
			}
			v.SetLen(i + 1)
			if b, ok = read(b[1:], v.Index(i)); !ok || len(b) == 0 {
				return nil, false
			}
		}
		return b[1:], b[0] == ']'
	}
}

// structReader reads an object whose members are in the order of the struct's fields.
func structReader(t reflect.Type) reader {
	members, ok := membersOf(t)
	if !ok {
		return readForeign
	}
	names, reads := make([][]byte, len(members)), make([]reader, len(members))
	for i, m := range members {
		names[i], reads[i] = []byte(m.key), readerOf(m.Type)
	}
	return func(b []byte, v reflect.Value) (_ []byte, ok bool) {
		if len(b) < 2 || b[0] != '{' || b[1] == '}' {
			return readForeign(b, v)
		}
		for i, name := range names {
			if !bytes.HasPrefix(b[1:], name) {
				continue
			}
			if b, ok = reads[i](b[1+len(name):], v.Field(members[i].Index[0])); !ok || len(b) == 0 {
				break
			}
			if b[0] != ',' {
				return b[1:], b[0] == '}'
			}
		}
		return nil, false
	}
}
