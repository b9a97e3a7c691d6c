// Package skim extracts a few members of a JSON object without reflection, for hot paths where encoding/json would
// dominate. It declines unusual input, and the caller then falls back to encoding/json. Both give the same result for
// any input that skim accepts.
package skim

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math/bits"
	"strconv"
	"unicode/utf8"
)

// maxDepth is the deepest nesting that skim accepts.
const maxDepth = 32

// Object passes the name and JSON text of each member of an object to the callback. It returns false if the callback
// does, or if text is not a valid object. It also declines names with escapes, uppercase letters or non-ASCII
// characters, which encoding/json might match to a different name.
func Object(text []byte, member func(name, value []byte) bool) bool {
	i := space(text, 0)
	if at(text, i) != '{' {
		return false
	}
	i = object(text, i, 0, member)
	return i > 0 && space(text, i) == len(text)
}

// List calls item with the JSON text of each array element. It returns false if text is not an array that skim accepts.
func List(text []byte, item func(value []byte)) bool {
	return at(text, 0) == '[' && list(text, 0, 0, item) == len(text)
}

// Valid reports whether text is JSON.
func Valid(text []byte) bool { return Object(text, nil) || json.Valid(text) }

// String decodes a value from [Object] into s. It returns false if the value is not a string.
func String[T ~string](value []byte, s *T) bool {
	if value[0] != '"' {
		return false
	}
	if bytes.IndexByte(value, '\\') < 0 && utf8.Valid(value) {
		*s = T(value[1 : len(value)-1])
		return true
	}
	var unescaped string
	err := json.Unmarshal(value, &unescaped)
	*s = T(unescaped)
	return err == nil
}

// Float decodes a value from [Object] into x. It returns false if the value is not a number.
func Float(value []byte, x *float64) bool {
	var err error
	*x, err = strconv.ParseFloat(string(value), 64)
	return err == nil
}

// at returns the byte at i, and 0 beyond the end.
func at(b []byte, i int) byte {
	if i < len(b) {
		return b[i]
	}
	return 0
}

func space(b []byte, i int) int {
	for i < len(b) && b[i] <= ' ' && (b[i] == ' ' || b[i] == '\n' || b[i] == '\t' || b[i] == '\r') {
		i++
	}
	return i
}

// value returns the end of the value that begins at i, or 0 when it is invalid. The functions object, list, quoted,
// number and digits follow the same convention.
func value(b []byte, i, depth int) int {
	switch c := at(b, i); {
	case depth > maxDepth:
		return 0
	case c == '"':
		return quoted(b, i)
	case c == '{':
		return object(b, i, depth, nil)
	case c == '[':
		return list(b, i, depth, nil)
	case c <= '9':
		return number(b, i)
	}
	for _, word := range [...]string{"true", "false", "null"} {
		if bytes.HasPrefix(b[i:], []byte(word)) {
			return i + len(word)
		}
	}
	return 0
}

func object(b []byte, i, depth int, member func(name, value []byte) bool) int {
	if i = space(b, i+1); at(b, i) == '}' {
		return i + 1
	}
	for at(b, i) == '"' {
		end := quoted(b, i)
		colon := space(b, end)
		if end == 0 || at(b, colon) != ':' {
			return 0
		}
		name, from := b[i+1:end-1], space(b, colon+1)
		if i = value(b, from, depth+1); i == 0 || member != nil && (!plain(name) || !member(name, b[from:i:i])) {
			return 0
		}
		if i = space(b, i); at(b, i) == '}' {
			return i + 1
		}
		if at(b, i) != ',' {
			return 0
		}
		i = space(b, i+1)
	}
	return 0
}

func plain(name []byte) bool {
	for _, c := range name {
		if c >= 'A' && c <= '\\' || c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

func list(b []byte, i, depth int, item func(value []byte)) int {
	if i = space(b, i+1); at(b, i) == ']' {
		return i + 1
	}
	for {
		from := i
		if i = value(b, i, depth+1); i == 0 {
			return 0
		}
		if item != nil {
			item(b[from:i:i])
		}
		if i = space(b, i); at(b, i) == ']' {
			return i + 1
		}
		if at(b, i) != ',' {
			return 0
		}
		i = space(b, i+1)
	}
}

func quoted(b []byte, from int) int {
	escaped := false
	for i := ordinary(b, from+1); i < len(b); i++ {
		switch c := b[i]; {
		case c == '\\':
			escaped = true
			i++
		case c > '"':
		case c < ' ', c == '"' && escaped && !json.Valid(b[from:i+1]):
			return 0
		case c == '"':
			return i + 1
		}
	}
	return 0
}

// ordinary skips bytes from i, eight at a time, and stops at or before the first quote, backslash or control character.
// It relies on each subtraction setting the high bit of any byte that underflows.
func ordinary(b []byte, i int) int {
	const each = 0x0101010101010101
	for ; i+8 <= len(b); i += 8 {
		w := binary.LittleEndian.Uint64(b[i:])
		if found := ((w - each*' ') | ((w ^ each*'"') - each) | ((w ^ each*'\\') - each)) &^ w & (each * 0x80); found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	return i
}

func number(b []byte, i int) int {
	if at(b, i) == '-' {
		i++
	}
	if at(b, i) == '0' {
		i++
	} else {
		i = digits(b, i)
	}
	if i > 0 && at(b, i) == '.' {
		i = digits(b, i+1)
	}
	if c := at(b, i); i == 0 || c != 'e' && c != 'E' {
		return i
	}
	if c := at(b, i+1); c == '+' || c == '-' {
		i++
	}
	return digits(b, i+1)
}

func digits(b []byte, from int) int {
	i := from
	for at(b, i)-'0' <= 9 {
		i++
	}
	if i == from {
		return 0
	}
	return i
}

// AppendString appends s as encoding/json writes it. Package fastjson has its own copy, because it may import only the
// standard library.
func AppendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			text, _ := json.Marshal(s) // encoding a string cannot fail
			return append(b, text...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}
