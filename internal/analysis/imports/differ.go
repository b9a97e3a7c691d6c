package imports

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Version is an event's envelope and the time of its arrival.
type Version struct {
	Body     []byte
	Received time.Time
}

// Detected is the key of an import's mapping that is set if no flag chose the outcome, duration and value columns.
const Detected = "detected"

// Tolerance selects the differences that do not count.
type Tolerance struct {
	Source bool // the name of the source, also where the type and the entity are named after it
	// Measures covers the outcome, duration and value of an unchanged row. Releases before 0.5.0 detected none,
	// and a file can reveal others as it grows.
	Measures bool
	Decimals bool // the Base64 in which releases before 0.5.0 left Debezium's decimals
}

// Difference describes the first difference between two versions of an event, or returns "" if they are equivalent.
func Difference(stored, fresh Version, ignore Tolerance) string {
	if bytes.Equal(stored.Body, fresh.Body) {
		return ""
	}
	before, after := stored.document(), fresh.document()
	id, _ := after["id"].(string) // with the prefixes below, it is a hash of the record
	if ignore.Decimals && strings.HasPrefix(id, "change-") {
		alignDecimals(before, after)
	}
	was, is := make(map[string]string, 16), make(map[string]string, 16)
	flatten(was, "", before)
	flatten(is, "", after)
	ignored := func(name string) bool {
		switch {
		case ignore.Measures && strings.HasPrefix(id, "item-") && slices.Contains(measures, name):
			return name != "attrs.duration_ms" || was[name] == "" || is[name] == "" // the time between two columns also depends on --times
		case name == "ts":
			return stored.datedOnArrival(was[name]) && fresh.datedOnArrival(is[name])
		case name == "event_type" || name == "entity_id":
			return ignore.Source && strings.TrimPrefix(was[name], was["source.system"]) == strings.TrimPrefix(is[name], is["source.system"])
		case strings.HasPrefix(name, "attrs.kafka."): // a change that is delivered again has a new offset
			return true
		case strings.HasPrefix(name, "tags."): // "other" replaces the values beyond a tag's limit, whichever arrive last
			return was[name] == "other" && is[name] != "" || is[name] == "other" && was[name] != ""
		}
		return name == "former_id" || ignore.Source && strings.HasPrefix(name, "source.")
	}
	for _, name := range slices.Concat([]string{"ts", "source.system"}, slices.Sorted(maps.Keys(is)), slices.Sorted(maps.Keys(was))) {
		if was[name] != is[name] && !ignored(name) {
			return fmt.Sprintf("%.60s is %.60s in the ledger and %.60s here", name, cmp.Or(was[name], "missing"), cmp.Or(is[name], "missing"))
		}
	}
	return ""
}

// measures are the fields that the choice of the outcome, duration and value columns sets or drops.
var measures = []string{"tags.outcome", "attrs.outcome", "attrs.value", "attrs.latency_ms", "attrs.duration_ms", "attrs.latency_sec"}

// datedOnArrival reports whether ts may have been set by Entropy, as for a CloudEvent without a time.
func (v Version) datedOnArrival(ts string) bool {
	t, err := time.Parse(time.RFC3339Nano, ts)
	return err == nil && v.Received.Sub(t).Abs() < time.Minute
}

func (v Version) document() (doc map[string]any) {
	d := json.NewDecoder(bytes.NewReader(v.Body))
	d.UseNumber()
	_ = d.Decode(&doc) // an unreadable body has no fields, and so differs
	return doc
}

// flatten adds a document's values to all, by dotted path.
func flatten(all map[string]string, prefix string, doc map[string]any) {
	for name, value := range doc {
		if nested, ok := value.(map[string]any); ok {
			flatten(all, prefix+name+".", nested)
		} else if value != nil {
			all[prefix+name] = fmt.Sprint(value)
		}
	}
}
