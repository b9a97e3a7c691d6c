// Package lossless converts the values of users' programs to and from JSON, and fails where encoding/json would silently
// lose data. Its errors quote no values, because everyone who may see a job can read the error of its attempt.
package lossless

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
)

// State names a value that is decoded into its own type again, in calls of [Marshal].
const State = "state"

// Marshal encodes a value, which what names in the error.
func Marshal(what string, value any) (json.RawMessage, error) {
	if v := reflect.ValueOf(value); v.Kind() == reflect.Struct || v.Kind() == reflect.Array {
		addressable := reflect.New(v.Type()) // so that a field such as a big.Int can use its pointer's marshaler
		addressable.Elem().Set(v)
		value = addressable.Interface()
	}
	encoded, err := json.Marshal(value)
	if err == nil { // so the value has no cycle
		err = lossCheck{numbers: what == State}.value(reflect.ValueOf(value))
	}
	if err != nil {
		return nil, core.Errorf(core.CodeInvalid, "cannot encode the %s as JSON: %v", what, err)
	}
	return encoded, nil
}

// Unmarshal decodes a value, and refuses unknown fields unless they are empty.
func Unmarshal[T any](encoded json.RawMessage, into *T) error {
	err := decodeStrictly(encoded, into)
	if IsUnknownField(err) { // newer code may have added the field, and never used it
		if err = decodeStrictly(withoutEmptyFields(encoded), new(T)); err == nil {
			*into = *new(T)
			err = json.Unmarshal(encoded, into)
		}
	}
	if err == nil {
		return checkIntegers(encoded, new(T))
	}
	if IsUnknownField(err) {
		return err
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		found, _, _ := strings.Cut(e.Value, " ")
		return fmt.Errorf("%s is a JSON %s that does not fit %v", cmp.Or(e.Field, "the value"), found, e.Type)
	}
	return fmt.Errorf("a value has the wrong format (%T)", err)
}

var (
	longNumber = regexp.MustCompile(`[-:,\[\s]\d{16}|^\d{16}`)
	errRounded = errors.New("an integer in an interface would be rounded; keep it in a field of an integer type")
)

// checkIntegers fails if decoding into a value of into's type rounds an integer.
func checkIntegers(encoded json.RawMessage, into any) error {
	if !longNumber.Match(encoded) {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.UseNumber()
	if d.Decode(into) == nil && errors.Is(lossCheck{numbers: true}.value(reflect.ValueOf(into)), errRounded) {
		return errRounded
	}
	return nil
}

func decodeStrictly(encoded json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// IsUnknownField reports whether [Unmarshal] failed because of a field that the type lacks.
func IsUnknownField(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "json: unknown field ")
}

// lossCheck finds data that encoding/json drops or changes without an error.
type lossCheck struct {
	numbers bool // the value is decoded into the same type, so an integer in an interface becomes a float64
}

func (c lossCheck) value(v reflect.Value) (err error) {
	if !v.IsValid() || encodesItself(v) {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return errors.New("a string is not UTF-8; use []byte")
		}
	case reflect.Interface:
		if c.numbers && overflowsFloat(v.Elem()) {
			return errRounded
		}
		return c.value(v.Elem())
	case reflect.Pointer:
		return c.value(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; err == nil && i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			err = c.value(v.Index(i))
		}
	case reflect.Map:
		for entry := v.MapRange(); err == nil && entry.Next(); {
			err = cmp.Or(c.value(entry.Key()), c.value(entry.Value()))
		}
	case reflect.Struct:
		return c.fields(v)
	}
	return err
}

func (c lossCheck) fields(v reflect.Value) error {
	for i := range v.NumField() {
		field, value := v.Type().Field(i), v.Field(i)
		if value.IsZero() || field.Tag.Get("json") == "-" {
			continue
		}
		if embedded := field.Anonymous && reflect.Indirect(value).Kind() == reflect.Struct; !field.IsExported() && !embedded {
			return fmt.Errorf("the field %s of %s would be lost; export it, or tag it `json:\"-\"`", field.Name, v.Type())
		}
		if err := c.value(value); err != nil {
			return err
		}
	}
	return nil
}

func encodesItself(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() && v.Kind() != reflect.Pointer {
		t = v.Addr().Type()
	}
	return slices.ContainsFunc(marshalers, t.Implements)
}

var marshalers = []reflect.Type{reflect.TypeFor[json.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender]()}

// overflowsFloat reports whether v is an integer outside the range in which a float64 is exact.
func overflowsFloat(v reflect.Value) bool {
	if v.IsValid() && v.Type() == reflect.TypeFor[json.Number]() {
		f, _ := strconv.ParseFloat(v.String(), 64)
		return !strings.ContainsAny(v.String(), ".eE") && strconv.FormatFloat(f, 'f', -1, 64) != v.String()
	}
	const exact = 1 << 53
	return v.CanInt() && (v.Int() > exact || v.Int() < -exact) || v.CanUint() && v.Uint() > exact
}
