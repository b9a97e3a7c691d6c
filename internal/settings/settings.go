// Package settings stores a cluster's settings in its data directory, where replication and backups carry them.
//
// The serving control plane stores a setting when its own flag or file differs from what it gave last time. Otherwise
// the stored value applies. Any process may call [Read]; only the one that serves, or restores, may call [Update].
package settings

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
)

// The names of the settings.
const (
	Backup    = "backup"
	Executors = "executors"
	Rules     = "rules"
	Normalize = "normalize"
	Witness   = "witness" // a worker's name, as a string; fabric.OpenControl offers its --witness

	WitnessFrom = "witness-from" // the IDs of the paired planes whose flag names the witness
)

// Flags maps the settings that have a flag to that flag's name.
var Flags = map[string]string{Backup: "backup-to", Executors: "executors", Rules: "rules", Normalize: "normalize", Witness: "witness"}

// None is the value of a flag that was given but is empty. Offering it clears a setting, whichever plane stored it.
var None = json.RawMessage("null")

// Document holds the stored settings, as one control plane sees them. It is not safe for concurrent changes.
type Document struct {
	Settings map[string]Setting `json:"settings"`
	Restored bool               `json:"restored,omitempty"` // the directory came from a backup

	plane, host string // this control plane's ID and host name
	confirmed   bool   // see Confirmed
}

// Setting is one stored setting.
type Setting struct {
	Value    json.RawMessage   `json:"value,omitempty"`    // nil if the setting was cleared
	Host     string            `json:"host,omitempty"`     // the host that stored Value
	Restored bool              `json:"restored,omitempty"` // Value came from a backup, and needs a confirmation
	Given    map[string]string `json:"given,omitempty"`    // the digest of each plane's last offer; "" for no flag
	// First is the digest of the first offer. A standby that has had the same flag ever since brings no change when it
	// first serves.
	First string `json:"first,omitempty"`
}

// Get decodes a setting into value, which it leaves unchanged if the setting is not set.
func (d *Document) Get(name string, value any) error {
	if !d.Has(name) {
		return nil
	}
	return json.Unmarshal(d.Settings[name].Value, value)
}

// Has reports whether a setting is set.
func (d *Document) Has(name string) bool { return d.Settings[name].Value != nil }

// Inherited reports whether a setting is set, but not to the value of this plane's own flag.
func (d *Document) Inherited(name string) bool {
	s := d.Settings[name]
	return d.Has(name) && s.Given[d.plane] != digest(s.Value)
}

// Overridden reports whether this plane has a flag for a setting that another plane has changed since.
func (d *Document) Overridden(name string) bool {
	s := d.Settings[name]
	given := s.Given[d.plane]
	return given != "" && given != digest(s.Value) && (d.Has(name) || given != digest(None))
}

// Set stores a value that does not come from this plane's flags. A zero value clears the setting.
func (d *Document) Set(name string, value any) { d.store(name, encode(value)) }

func (d *Document) store(name string, value json.RawMessage) {
	if string(value) == string(None) {
		value = nil
	}
	if s := d.Settings[name]; string(s.Value) != string(value) || s.Restored {
		s.Value, s.Host, s.Restored = value, d.host, false
		d.Settings[name] = s
	}
}

// Offer applies this plane's own flag, and reports whether that changed the setting. A zero value means that the plane
// has no such flag. Removing a flag clears the setting, unless another plane has changed it since. Only [None] ends the backups.
func (d *Document) Offer(name string, value any) (changed bool) {
	s, exists := d.Settings[name]
	own := encode(value)
	if !exists && own == nil {
		return false
	}
	offered, stored := digest(own), digest(s.Value)
	last, known := s.Given[d.plane]
	if !known && offered == s.First {
		last = offered
	}
	if s.Given == nil {
		s.Given, s.First = make(map[string]string), offered
	}
	s.Given[d.plane] = offered
	d.Settings[name] = s
	if offered == stored || offered != last && (own != nil || last == stored && name != Backup) {
		d.store(name, own)
	}
	return digest(d.Settings[name].Value) != stored
}

// encode returns plain data as JSON, or nil for a zero value.
func encode(value any) json.RawMessage {
	if value == nil || reflect.ValueOf(value).IsZero() {
		return nil
	}
	b, _ := json.Marshal(value) // plain data always marshals
	return b
}

// digest identifies a value. It ignores empty fields, so that a release that adds a field does not appear to change a flag.
func digest(value json.RawMessage) string {
	var tree any
	if json.Unmarshal(value, &tree) != nil {
		return ""
	}
	dropEmpty(tree)
	return fmt.Sprintf("%.16x", sha256.Sum256(encode(tree)))
}

func dropEmpty(tree any) {
	switch node := tree.(type) {
	case []any:
		for _, item := range node {
			dropEmpty(item)
		}
	case map[string]any:
		maps.DeleteFunc(node, func(_ string, field any) bool {
			dropEmpty(field)
			return field == nil || reflect.ValueOf(field).IsZero()
		})
	}
}
