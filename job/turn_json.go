package job

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// stateValue names the state in calls of encodeValue.
const stateValue = "state"

// encodeValue encodes a named actor's state, message, reply or result. It fails if JSON would lose a part of it.
func encodeValue(what string, value any) (json.RawMessage, error) {
	encoded, err := json.Marshal(value)
	if err == nil { // so the value has no cycle
		err = lossCheck{numbers: what == stateValue}.value(reflect.ValueOf(value))
	}
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot encode the %s as JSON: %v", what, err)
	}
	if len(encoded) <= jobs.MaxMailBody {
		return encoded, nil
	}
	if stored, err := jobs.CompactMail(encoded); err == nil { // HTML escapes do not count
		return stored, nil
	}
	return nil, entropy.Errorf(entropy.CodeTooLarge, "the %s has %d bytes, at most %d are allowed", what, len(encoded), jobs.MaxMailBody)
}

// decodeValue decodes a state or a message, and refuses unknown fields unless they are empty. Like the other errors in this
// file, its error quotes no value, because everyone who may see the job can read the error of its attempt.
func decodeValue[T any](encoded json.RawMessage, into *T) error {
	err := decodeStrictly(encoded, into)
	if isUnknownField(err) { // newer code may have added the field, and never used it
		if err = decodeStrictly(withoutEmptyFields(encoded), new(T)); err == nil {
			*into = *new(T)
			err = json.Unmarshal(encoded, into)
		}
	}
	if err == nil || isUnknownField(err) {
		return err
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		found, _, _ := strings.Cut(e.Value, " ")
		return fmt.Errorf("%s is a JSON %s that does not fit %v", cmp.Or(e.Field, "the value"), found, e.Type)
	}
	return fmt.Errorf("a value has the wrong format (%T)", err)
}

func decodeStrictly(encoded json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

func isUnknownField(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "json: unknown field ")
}

// decodeState decodes a state, which is nil for a new actor. It refuses unknown fields with data, which the next commit would delete.
func decodeState[S any](encoded json.RawMessage) (*S, error) {
	state := new(S)
	if encoded != nil {
		if err := decodeValue(encoded, state); err != nil {
			return nil, fmt.Errorf("cannot decode the state as %T: %w", *state, err)
		}
	}
	if v := reflect.ValueOf(state).Elem(); v.Kind() == reflect.Map && v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	return state, nil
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
			return errors.New("an integer in an interface would be rounded; keep it in a field of an integer type")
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
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// overflowsFloat reports whether v is an integer outside the range in which a float64 is exact.
func overflowsFloat(v reflect.Value) bool {
	const exact = 1 << 53
	return v.CanInt() && (v.Int() > exact || v.Int() < -exact) || v.CanUint() && v.Uint() > exact
}
