// Package yamlfile strictly decodes hand-written YAML, and therefore JSON, into Go values. Errors include the line
// number, and strings keep their exact spelling. Memory use is bounded for any input.
package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// Limits on a file's size, number of values and nesting depth. A value counts again each time an alias repeats it.
const (
	MaxSize  = 1 << 20 // bytes
	MaxNodes = 200_000
	MaxDepth = 32

	maxExpanded = 16 * MaxSize // bytes of text, counted as often as aliases repeat it
)

// Decoder decodes YAML nodes into Go values, using their json tags or else their yaml tags. Errors name the line, and
// every decoded value counts toward the limits.
type Decoder struct {
	File string // its name, for errors
	Keys string // where the valid keys are documented, for hints
	// Zone applies to times without a zone; nil means UTC.
	Zone *time.Location

	nodes  int
	bytes  int
	depth  int
	listed bool // the next value is an element of a list or map
}

// Documents parses the YAML documents in text. Each must be a mapping.
func (d *Decoder) Documents(text []byte) ([]*yaml.Node, error) {
	if len(text) > MaxSize {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%s is larger than %d bytes", d.File, MaxSize)
	}
	reader := yaml.NewDecoder(bytes.NewReader(text))
	var all []*yaml.Node
	for {
		root := new(yaml.Node)
		err := reader.Decode(root)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			hint := "check the YAML near that line"
			if bytes.HasPrefix(text, []byte("\t")) || bytes.Contains(text, []byte("\n\t")) {
				hint = "indent with spaces; YAML does not allow tabs"
			}
			return nil, entropy.Errorf(entropy.CodeInvalid, "%s: %s", d.File, strings.TrimPrefix(err.Error(), "yaml: ")).WithHint("%s", hint)
		}
		if len(root.Content) == 1 && root.Content[0].Tag == "!!null" {
			continue // the document has only comments
		}
		if len(root.Content) != 1 || root.Content[0].Kind != yaml.MappingNode {
			return nil, d.Errorf(root, "the file must be a map of keys and values")
		}
		all = append(all, root.Content[0])
	}
}

// Find returns the node at a path of keys. If a key is missing, it returns the last node reached.
func Find(n *yaml.Node, keys ...string) *yaml.Node {
	for _, key := range keys {
		if n.Kind == yaml.AliasNode {
			n = n.Alias
		}
		at := n
		for i := 0; i+1 < len(n.Content) && n.Kind == yaml.MappingNode; i += 2 {
			if n.Content[i].Value == key {
				at = n.Content[i+1]
			}
		}
		if at == n {
			return n
		}
		n = at
	}
	return n
}

// Errorf returns an error that names the line of a node.
func (d *Decoder) Errorf(n *yaml.Node, format string, args ...any) error {
	return entropy.Errorf(entropy.CodeInvalid, "%s:%d: %s", d.File, n.Line, fmt.Sprintf(format, args...))
}

// Read reads n into the value that v points to.
func (d *Decoder) Read(n *yaml.Node, v any, path string) error {
	return d.value(n, reflect.ValueOf(v).Elem(), path)
}

// enter counts a node toward the limits, and returns it with any alias resolved.
func (d *Decoder) enter(n *yaml.Node) (*yaml.Node, error) {
	d.nodes++
	for n.Kind == yaml.AliasNode && d.nodes <= MaxNodes {
		n = n.Alias
		d.nodes++
	}
	if d.nodes > MaxNodes || d.depth > MaxDepth {
		return n, d.Errorf(n, "the file has more than %d values or more than %d levels of nesting", MaxNodes, MaxDepth)
	}
	d.bytes += len(n.Value)
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 { // enter is not called for keys, so count them here
		d.bytes += len(n.Content[i].Value)
	}
	if d.bytes > maxExpanded {
		return n, d.Errorf(n, "the file has more than %d MiB of text once its aliases are expanded", maxExpanded>>20)
	}
	return n, nil
}

var unmarshaler = reflect.TypeFor[json.Unmarshaler]()

func (d *Decoder) value(n *yaml.Node, v reflect.Value, path string) error {
	n, err := d.enter(n)
	if err != nil {
		return err
	}
	listed := d.listed
	d.listed = false
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		if v.Kind() == reflect.String && listed {
			v.SetString(n.Value) // keep a literal null in an argument list or variable as text
		}
		return nil
	}
	d.depth++
	defer func() { d.depth-- }()
	if v.Addr().Type().Implements(unmarshaler) {
		return d.leaf(n, v, path)
	}
	switch v.Kind() {
	case reflect.Pointer:
		p := reflect.New(v.Type().Elem())
		v.Set(p)
		return d.value(n, p.Elem(), path)
	case reflect.Struct:
		return d.structure(n, v, path)
	case reflect.Map:
		return d.mapping(n, v, path)
	case reflect.Slice:
		return d.list(n, v, path)
	case reflect.Interface:
		return d.leaf(n, v, path)
	}
	return d.scalar(n, v, path)
}

// Once returns an error if a mapping has a duplicate, non-scalar or merge key.
func (d *Decoder) Once(n *yaml.Node) error {
	seen := make(map[string]bool, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		k := n.Content[i]
		switch {
		case k.Kind != yaml.ScalarNode || k.Tag == "!!merge":
			return d.Errorf(k, "a key must be a plain word; put settings that jobs share under defaults")
		case seen[k.Value]:
			return d.Errorf(k, "%s is given twice", k.Value)
		}
		seen[k.Value] = true
	}
	return nil
}

func (d *Decoder) structure(n *yaml.Node, v reflect.Value, path string) error {
	if n.Kind != yaml.MappingNode {
		return d.Errorf(n, "%s is not a map of keys and values", path)
	}
	if err := d.Once(n); err != nil {
		return err
	}
	fields := fieldsOf(v.Type())
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		index, ok := fields[key.Value]
		if !ok {
			return d.unknown(key, fields, path)
		}
		if err := d.value(n.Content[i+1], v.FieldByIndex(index), path+"."+key.Value); err != nil {
			return err
		}
	}
	return nil
}

// fieldsOf maps the JSON names of a struct's fields to their index paths. It includes the fields of embedded structs,
// unless they are shadowed.
func fieldsOf(t reflect.Type) map[string][]int {
	fields := make(map[string][]int)
	for f := range t.Fields() {
		name, _, _ := strings.Cut(cmp.Or(f.Tag.Get("json"), f.Tag.Get("yaml")), ",")
		switch {
		case f.Anonymous && f.Tag == "":
			for inner, index := range fieldsOf(f.Type) {
				if _, own := fields[inner]; !own {
					fields[inner] = append(append([]int(nil), f.Index...), index...)
				}
			}
		case f.IsExported() && name != "-" && name != "":
			fields[name] = f.Index
		}
	}
	return fields
}

// unknown returns the error for an unknown key, with a spelling suggestion if there is one.
func (d *Decoder) unknown(key *yaml.Node, fields map[string][]int, path string) error {
	err := d.Errorf(key, "%s has no key %.80q", cmp.Or(path, "the file"), key.Value)
	if best := spelling.Closest(key.Value, slices.Collect(maps.Keys(fields))); best != "" {
		return entropy.AsError(err).WithHint("did you mean %s?", best)
	}
	return entropy.AsError(err).WithHint("see %s for the keys", d.Keys)
}

func (d *Decoder) mapping(n *yaml.Node, v reflect.Value, path string) error {
	if n.Kind != yaml.MappingNode {
		return d.Errorf(n, "%s is not a map of keys and values", path)
	}
	if err := d.Once(n); err != nil {
		return err
	}
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i].Value
		elem := reflect.New(v.Type().Elem()).Elem()
		d.listed = true
		if err := d.value(n.Content[i+1], elem, path+"."+key); err != nil {
			return err
		}
		v.SetMapIndex(reflect.ValueOf(key).Convert(v.Type().Key()), elem)
	}
	return nil
}

func (d *Decoder) list(n *yaml.Node, v reflect.Value, path string) error {
	if n.Kind != yaml.SequenceNode {
		return d.Errorf(n, "%s is not a list; write it as [a, b]", path)
	}
	list := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, item := range n.Content {
		d.listed = true
		if err := d.value(item, list.Index(i), fmt.Sprintf("%s[%d]", path, i)); err != nil {
			return err
		}
	}
	v.Set(list)
	return nil
}

// scalar decodes a string, number or boolean. A string field accepts any scalar verbatim.
func (d *Decoder) scalar(n *yaml.Node, v reflect.Value, path string) error {
	if n.Kind != yaml.ScalarNode {
		return d.Errorf(n, "%s is not a single value", path)
	}
	if v.Kind() == reflect.String {
		v.SetString(n.Value)
		return nil
	}
	b, err := d.plain(n)
	if err == nil {
		err = json.Unmarshal(b, v.Addr().Interface())
	}
	if err != nil {
		return d.Errorf(n, "%s is %.40q, which is not %s", path, n.Value, words[v.Kind()])
	}
	return nil
}

var words = map[reflect.Kind]string{reflect.Bool: "true or false", reflect.Int: "a whole number", reflect.Int64: "a whole number",
	reflect.Uint32: "a whole number of at least 0", reflect.Uint64: "a whole number of at least 0", reflect.Float64: "a number"}

// leaf decodes a value through JSON, for an interface or a type that implements json.Unmarshaler.
func (d *Decoder) leaf(n *yaml.Node, v reflect.Value, path string) error {
	if at, ok := reflect.TypeAssert[*time.Time](v.Addr()); ok && n.Kind == yaml.ScalarNode {
		t, err := (&when.Style{Zone: d.Zone}).Parse(n.Value)
		if err != nil {
			return d.Errorf(n, "%s %v", path, err)
		}
		*at = t
		return nil
	}
	b, err := d.json(n)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v.Addr().Interface()); err != nil {
		if e, ok := errors.AsType[*entropy.Error](err); ok {
			text := e.Message
			if e.Hint != "" {
				text += "; " + e.Hint
			}
			return d.Errorf(n, "%s: %s", path, text)
		}
		return d.Errorf(n, "%s: %v", path, err)
	}
	return nil
}

// json converts a node to JSON. Numbers keep their spelling if it is valid JSON, and scalars without a JSON type, such
// as times, become strings.
func (d *Decoder) json(n *yaml.Node) ([]byte, error) {
	n, err := d.enter(n)
	if err != nil {
		return nil, err
	}
	d.depth++
	defer func() { d.depth-- }()
	var parts []string
	switch n.Kind {
	case yaml.MappingNode:
		if err := d.Once(n); err != nil {
			return nil, err
		}
		for i := 0; i+1 < len(n.Content); i += 2 {
			value, err := d.json(n.Content[i+1])
			if err != nil {
				return nil, err
			}
			parts = append(parts, quote(n.Content[i].Value)+":"+string(value))
		}
		return []byte("{" + strings.Join(parts, ",") + "}"), nil
	case yaml.SequenceNode:
		for _, item := range n.Content {
			value, err := d.json(item)
			if err != nil {
				return nil, err
			}
			parts = append(parts, string(value))
		}
		return []byte("[" + strings.Join(parts, ",") + "]"), nil
	}
	return d.plain(n)
}

// plain converts a scalar to JSON, normalizing YAML's additional spellings of booleans and numbers.
func (d *Decoder) plain(n *yaml.Node) ([]byte, error) {
	number := n.Tag == "!!int" || n.Tag == "!!float"
	switch {
	case n.Tag == "!!null":
		return []byte("null"), nil
	case n.Tag == "!!bool":
		return []byte(strings.ToLower(n.Value)), nil
	case number && json.Valid([]byte(n.Value)):
		return []byte(n.Value), nil
	case number:
		var whole int64
		var broken float64
		if n.Tag == "!!int" && n.Decode(&whole) == nil {
			return strconv.AppendInt(nil, whole, 10), nil
		}
		if err := n.Decode(&broken); err != nil || math.IsInf(broken, 0) || math.IsNaN(broken) {
			return nil, d.Errorf(n, "%.40s is not a valid JSON number; quote it if it is text", n.Value)
		}
		return strconv.AppendFloat(nil, broken, 'g', -1, 64), nil
	}
	return []byte(quote(n.Value)), nil
}

func quote(s string) string {
	b, err := json.Marshal(s)
	if err != nil {
		panic(err) // encoding a string cannot fail
	}
	return string(b)
}
