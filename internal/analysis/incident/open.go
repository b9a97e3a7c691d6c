// Package incident holds what the analyzer shares with the readers of its alarms: which deviations last, which of them are
// one fault, and the list of the open ones. The package is pure.
package incident

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// MaxAge is the age beyond which a newly found deviation is history rather than news.
const MaxAge = 24 * time.Hour

// Alarm is a deviation that is an alarm at the default sensitivity. Its JSON is a file format.
type Alarm struct {
	entropy.Deviation

	EventTags map[string]string `json:"event_tags"` // the tags of its event
	Received  time.Time         `json:"received"`   // when the ledger received that event
	// Old is set if it was older than MaxAge when it was found, as in a first import.
	Old bool `json:"-"`
	// MutedNow is set if Muted is, or if a mute that began after the alarm covers the present.
	MutedNow bool `json:"-"`
	// Postponed is set while nobody should be notified: it is muted, or it is old and its kind of entity has had no delivery since.
	Postponed bool `json:"-"`
}

// Open lists the analyzer's open alarms.
type Open struct {
	Alarms []Alarm // oldest first
	Row    uint64  // the list reflects the ledger up to this row; 0 while the analyzer reads the past
	// Complete is false while the analyzer rebuilds. An alarm that is not listed may then be open all the same.
	Complete bool
}
