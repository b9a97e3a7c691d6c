package ingest

import (
	"bytes"
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// This file is a fast path for items that are already envelopes. They need not be decoded into a map, because the
// stored body is their own text with the members sorted. All other items, including invalid ones, are left to
// readDocument. FuzzPlain checks that the two agree.

// member is one field of a JSON object. Its value is unparsed JSON text.
type member struct{ name, value []byte }

// readPlain parses an item that is already in Entropy's event format into o, and reports whether it succeeded. It is
// used only if no rules are configured.
func (n *Normalizer) readPlain(r *skim.Reader, o *analysis.Observation, item []byte, equal int) bool {
	if len(item) > analysis.MaxObservation || !verbatim(item) {
		return false
	}
	members, ok := sortedMembers(make([]member, 0, 16), item)
	at, hasID := slices.BinarySearchFunc(members, member{name: []byte("id")}, byName)
	if !ok || !hasID && n.named {
		return false
	}
	if !hasID {
		members = slices.Insert(members, at, member{[]byte("id"), []byte(`""`)})
	}
	e, body := &o.Event, append(make([]byte, 0, len(item)+48), '{')
	var made string // a derived ID, which needs no validation
	for i, m := range members {
		body = appendName(body, m.name)
		from := len(body)
		if i == at && string(m.value) == `""` {
			made = deriveID(item, equal)
			body = append(append(append(body, '"'), made...), '"')
		} else if body, ok = appendSorted(body, m.value); !ok || !n.readMember(r, e, m.name, slices.Clip(body[from:])) {
			return false
		}
	}
	ok = check(e) == nil && n.keepsTags(e.Tags)
	e.ID, o.Body = cmp.Or(made, e.ID), append(body, '}')
	return ok
}

// verbatim reports whether encoding/json would re-encode every string in text unchanged.
func verbatim(text []byte) bool {
	for _, escaped := range [...]string{`\`, "<", ">", "&", "\u2028", "\u2029"} {
		if bytes.Contains(text, []byte(escaped)) {
			return false
		}
	}
	return utf8.Valid(text)
}

// readMember parses an object member into e, and reports whether it can be copied to the body unchanged.
func (n *Normalizer) readMember(r *skim.Reader, e *entropy.Event, name, value []byte) bool {
	switch string(name) {
	case "seq", "version", "specversion", formerID:
		return false
	case "ts":
		ok := n.style.Format == "" && r.Member(e, name, value)
		e.TS = e.TS.UTC()
		return ok
	case "attrs":
		e.Attrs = value
		return value[0] == '{'
	case "id", "event_type", "entity_id", "correlation_id", "causation_id", "idempotency_key", "source", "tags", "schema":
		return r.Member(e, name, value)
	}
	return bytes.IndexByte(name, '.') < 0 // see unfold
}

// keepsTags reports whether all tag values are within the limit on distinct values.
func (n *Normalizer) keepsTags(tags map[string]string) bool {
	if n.maxTags == 0 {
		return true
	}
	names := make([]string, 0, 8)
	for name := range tags {
		names = append(names, name)
	}
	slices.Sort(names)
	return !slices.ContainsFunc(names, func(name string) bool { return n.tag(name, tags[name]) != tags[name] })
}

func byName(a, b member) int { return bytes.Compare(a.name, b.name) }

// sortedMembers appends an object's members to the given slice and sorts them. It returns false if the fast parser
// cannot read the object or a name is duplicated.
func sortedMembers(all []member, text []byte) (_ []member, ok bool) {
	ok = skim.Object(text, func(name, value []byte) bool {
		all = append(all, member{name, value})
		return true
	})
	slices.SortFunc(all, byName)
	for i := 1; ok && i < len(all); i++ {
		ok = !bytes.Equal(all[i-1].name, all[i].name)
	}
	return all, ok
}

// appendSorted appends a value as appendValue would, and reports whether it could.
func appendSorted(b, value []byte) (_ []byte, ok bool) {
	if value[0] != '{' {
		return append(b, value...), value[0] != '[' || bytes.IndexByte(value, '{') < 0 && !spaced(value)
	}
	if bytes.IndexByte(value, ',') < 0 && !spaced(value) { // a single member needs no sorting
		return append(b, value...), true
	}
	members, ok := sortedMembers(make([]member, 0, 8), value)
	b = append(b, '{')
	for i := 0; ok && i < len(members); i++ {
		b, ok = appendSorted(appendName(b, members[i].name), members[i].value)
	}
	return append(b, '}'), ok
}

func spaced(text []byte) bool {
	return slices.ContainsFunc(text, func(c byte) bool { return c <= ' ' })
}

// appendName appends a member name to the unfinished JSON object in b.
func appendName(b, name []byte) []byte {
	if b[len(b)-1] != '{' {
		b = append(b, ',')
	}
	return append(append(append(b, '"'), name...), '"', ':')
}
