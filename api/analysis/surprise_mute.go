package analysis

import (
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// EntropyMuted is the type of the event that records an [EntropyMute].
const EntropyMuted = "entropy.muted"

// EntropyMute suppresses alarms for a period, such as maintenance or a holiday. Deviations in the period are stored
// but hidden by default, and rules ignore them. No step falls due during a mute.
type EntropyMute struct {
	ID     string    `json:"id"`     // assigned by the control plane
	Entity string    `json:"entity"` // "<kind>:<id>", "<kind>:" for all of a kind; "" means all
	Step   string    `json:"step"`   // "" means all
	From   time.Time `json:"from"`
	Until  time.Time `json:"until"`
	Repeat string    `json:"repeat"` // "weekly" or "yearly", in the local time of From; "" means once
	Reason string    `json:"reason"` // human-readable
	By     string    `json:"by"`     // the user who created the mute
	Ended  bool      `json:"ended,omitempty"`

	Rule   string `json:"rule,omitempty"`   // with Repeat "rule": an RRULE (RFC 5545); From and Until are its first occurrence
	Zone   string `json:"zone,omitempty"`   // time zone of Rule: an IANA name or an offset such as +0530; "" means UTC
	Except string `json:"except,omitempty"` // the starts of occurrences that are left out: RFC 3339, separated by spaces
	Event  string `json:"event,omitempty"`  // the calendar event that the mute was imported from; identical imports are stored once
}

// The ways in which a mute repeats.
const (
	MuteWeekly = "weekly"
	MuteYearly = "yearly"
	MuteRule   = "rule" // repeats according to EntropyMute.Rule
)

// Validate returns CodeInvalid if the mute is invalid.
func (m *EntropyMute) Validate() error {
	longest := map[string]time.Duration{"": 10 * 365 * 24 * time.Hour, MuteWeekly: 7 * 24 * time.Hour, MuteYearly: 365 * 24 * time.Hour,
		MuteRule: 366 * 24 * time.Hour}[m.Repeat]
	switch d := m.Until.Sub(m.From); {
	case longest == 0:
		return core.Errorf(core.CodeInvalid, "unknown repeat interval %.40q", m.Repeat).WithHint("use weekly or yearly")
	case m.From.IsZero() || d <= 0:
		return core.Errorf(core.CodeInvalid, "a mute needs a start time and a later end time")
	case d > longest:
		return core.Errorf(core.CodeInvalid, "the mute lasts %.0f days; it must not exceed its repeat interval, or ten years", d.Hours()/24)
	case len(m.Entity)+len(m.Step)+len(m.Reason) > 1024:
		return core.Errorf(core.CodeInvalid, "the mute's entity, step and reason together exceed 1,024 bytes")
	case (m.Repeat == MuteRule) != (m.Rule != ""):
		return core.Errorf(core.CodeInvalid, "a recurrence rule and the repeat interval %q require each other", MuteRule).
			WithHint("repeat weekly or yearly, or load the rule from a calendar")
	case len(m.Rule)+len(m.Zone)+len(m.Except)+len(m.Event) > 32<<10:
		return core.Errorf(core.CodeInvalid, "the mute's rule and exceptions together exceed 32 KiB")
	}
	return nil
}

// Covers reports whether the mute applies to an entity's step at the given time. For a mute with a recurrence rule,
// it checks only the first occurrence; the control plane expands the others.
func (m *EntropyMute) Covers(entity, step string, at time.Time) bool {
	kind := strings.HasSuffix(m.Entity, ":") && strings.HasPrefix(entity, m.Entity)
	if m.Ended || m.Entity != "" && !kind && m.Entity != entity || m.Step != "" && m.Step != step || at.Before(m.From) {
		return false
	}
	from, until := m.From, m.Until
	at = at.In(from.Location())
	switch m.Repeat {
	case MuteWeekly:
		weeks := int(at.Sub(from).Hours() / (7 * 24))
		from, until = from.AddDate(0, 0, 7*weeks), until.AddDate(0, 0, 7*weeks)
	case MuteYearly:
		years := at.Year() - from.Year()
		if from.AddDate(years, 0, 0).After(at) {
			years--
		}
		from, until = from.AddDate(years, 0, 0), until.AddDate(years, 0, 0)
	}
	return !at.Before(from) && at.Before(until)
}

// EntropyMuteList is a list of mutes.
type EntropyMuteList struct {
	Mutes []EntropyMute `json:"mutes"`
}
