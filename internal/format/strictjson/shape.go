// Package strictjson rejects input that encoding/json accepts: duplicate and unknown keys, keys in the wrong case,
// invalid Unicode, trailing data and excessive depth.
package strictjson

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
)

// shapeKind is the structure that the scanner expects of a JSON value. It inspects only objects and arrays, and leaves
// other values to encoding/json.
type shapeKind uint8

const (
	anyShape    shapeKind = iota // any structure; checked only for duplicate keys and depth
	leafShape                    // a duration or time, which has its own decoder
	structShape                  // an object with known fields
	mapShape                     // an object with any keys
	listShape
	laterShape // a list item that is validated later, so that one bad item does not fail the others
)

// shape is the scanner's description of a Go type, with struct fields under their exact JSON names. It is built once
// per type and is immutable.
type shape struct {
	kind   shapeKind
	typ    reflect.Type
	fields map[string]int // index in subs; at most 64 fields
	subs   []*shape
	elem   *shape // element shape of a map or list
}

var anyValue = &shape{kind: anyShape}

// shapes caches the shape of each request type.
var shapes sync.Map // reflect.Type -> *shape

func shapeOf(t reflect.Type) *shape {
	if sh, ok := shapes.Load(t); ok {
		return sh.(*shape)
	}
	sh, _ := shapes.LoadOrStore(t, makeShape(t))
	return sh.(*shape)
}

var (
	typeDuration = reflect.TypeFor[entropy.Duration]()
	typeTime     = reflect.TypeFor[time.Time]()
	typeReader   = reflect.TypeFor[json.Unmarshaler]()
)

// makeShape builds the shape of t. It does not support recursive types, which no request uses.
func makeShape(t reflect.Type) *shape {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t == typeDuration || t == typeTime:
		return &shape{kind: leafShape, typ: t}
	case reflect.PointerTo(t).Implements(typeReader):
		return anyValue
	}
	switch t.Kind() {
	case reflect.Struct:
		return structOf(t)
	case reflect.Map:
		return &shape{kind: mapShape, elem: makeShape(t.Elem())}
	case reflect.Slice, reflect.Array:
		return &shape{kind: listShape, elem: makeShape(t.Elem())}
	}
	return anyValue
}

func structOf(t reflect.Type) *shape {
	sh := &shape{kind: structShape, typ: t, fields: map[string]int{}}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "-" || !f.IsExported() {
			continue
		}
		name = cmp.Or(name, f.Name)
		sh.fields[name] = len(sh.subs)
		if f.Tag.Get("check") == "later" { // applies to each item of the list
			sh.subs = append(sh.subs, &shape{kind: listShape, elem: &shape{kind: laterShape}})
			continue
		}
		sh.subs = append(sh.subs, makeShape(f.Type))
	}
	if len(sh.subs) > 64 {
		panic(fmt.Sprintf("strictjson: %v has more than 64 fields: widen the scanner's set", t))
	}
	return sh
}
