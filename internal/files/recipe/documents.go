package recipe

import (
	"fmt"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"
)

// The TOML library recurses without a limit, and stores the full dotted name of every key. The YAML library copies the
// value of every alias, and compares all pairs of keys. Documents are therefore measured before they are decoded.
const (
	maxDocument = 1 << 20 // bytes
	maxExpanded = 8 << 20 // bytes, with full key names and without aliases
	maxNesting  = 100
)

var (
	errLarge    = fmt.Errorf("it is larger than the limit of %d MiB", maxDocument>>20)
	errExpanded = fmt.Errorf("its keys and values expand to more than the limit of %d MiB", maxExpanded>>20)
	errNested   = fmt.Errorf("it is nested deeper than the limit of %d levels", maxNesting)
)

// admit charges for a measured document. It returns an error if the document must not be decoded.
func (b *Budget) admit(size int, exceeded error) error {
	if exceeded != nil {
		b.Refuse(exceeded)
	}
	b.Spend(size)
	return b.err
}

// catchPanic turns a parser's panic into an error. Defer it.
func catchPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("invalid syntax: %.200s", fmt.Sprint(p))
	}
}

func (b *Budget) decodeTOML(text string, into any) (keys toml.MetaData, err error) {
	if err := b.admit(measureTOML(text)); err != nil {
		return keys, err
	}
	defer catchPanic(&err)
	return toml.Decode(text, into)
}

// measureTOML estimates the size of a document in which each value has its full dotted name. It does not check the
// syntax, because the parser stops at the first error.
func measureTOML(text string) (size int, err error) {
	if len(text) > maxDocument {
		return 0, errLarge
	}
	names := []int{0}           // the length of the current table's name, then that of each open bracket's
	start, assigned := 0, false // the offset of the current item, and whether the current statement has an equals sign
	for i := 0; i < len(text); i++ {
		depth := len(names) - 1
		name := names[depth] + i - start
		switch text[i] {
		case '#':
			rest, _, _ := strings.Cut(text[i+1:], "\n")
			i += len(rest)
		case '"', '\'':
			i = endOfString(text, i)
		case '\n':
			if depth == 0 {
				start, assigned = i, false
			}
		case '[', '{':
			names, start, size = append(names, name), i, size+name
		case ']', '}':
			if names = names[:max(depth, 1)]; !assigned { // a table header
				names[0] = i - start
			}
		case ',':
			start, size = i, size+name
		case '=':
			assigned, size = true, size+name
		case '.':
			size += name
		}
		if len(names)-1 > maxNesting {
			return 0, errNested
		}
		if size > maxExpanded {
			return 0, errExpanded
		}
	}
	return size, nil
}

// endOfString returns the offset of the last byte of the TOML string that begins at start.
func endOfString(text string, start int) int {
	quote := text[start : start+1]
	end := strings.Repeat(quote, 3)
	if !strings.HasPrefix(text[start:], end) {
		end = quote
	}
	for i := start + len(end); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote == `"`:
			i++
		case !strings.HasPrefix(text[i:], end):
		case end == quote:
			return i
		default: // the content of a multi-line string may end in quotes
			return len(text) - len(strings.TrimLeft(text[i:], quote)) - 1
		}
	}
	return len(text)
}

func (b *Budget) decodeYAML(text string, into any) (err error) {
	if len(text) > maxDocument {
		return b.admit(0, errLarge)
	}
	defer catchPanic(&err)
	var root yaml.Node
	if err := yaml.Unmarshal([]byte(text), &root); err != nil { // this expands no aliases, and stops at 10,000 levels
		return err
	}
	if err := b.admit(measureYAML(&root, 0, 0)); err != nil {
		return err
	}
	return root.Decode(into)
}

// measureYAML adds the cost of decoding a node to size.
func measureYAML(n *yaml.Node, depth, size int) (_ int, err error) {
	switch size += 16 + len(n.Value); {
	case depth > maxNesting:
		return 0, errNested
	case size > maxExpanded:
		return 0, errExpanded
	case n.Alias != nil:
		return measureYAML(n.Alias, depth+1, size)
	}
	seen := make(map[string]int)
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 { // each pair of equal keys yields an error message
			size += i/16 + seen[child.Value]*(itemSteps+len(child.Value))
			seen[child.Value]++
		}
		if size, err = measureYAML(child, depth+1, size); err != nil {
			return 0, err
		}
	}
	return size, nil
}
