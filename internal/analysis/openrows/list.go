// Package openrows describes the rows of a table that have a start but no end, such as open orders.
//
// An event never changes, but an open row does. So open rows are not events of their own. Each import records the whole
// list of its source's open rows instead, and the newest list replaces the others.
package openrows

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

// Type is the type of the events that hold a list. Its prefix keeps them out of baselines and counts, also in earlier releases.
const Type = core.FindingPrefix + "open_rows"

const (
	// MaxRows limits the open rows of a source.
	MaxRows = 100_000
	// maxListed limits a list, which also has the rows that have just ended.
	maxListed = 2 * MaxRows
	// partBytes is the size at which a list continues in another event.
	partBytes = analysis.MaxObservation / 2
)

// Row is an open row.
type Row struct {
	ID     string    `json:"id"` // the same in every export; with a key, it is the ID of the event that the ended row becomes
	Entity string    `json:"entity"`
	Step   string    `json:"step"`
	Case   string    `json:"case"` // its name in alarms, such as "order:7"
	Start  time.Time `json:"start"`
	Ended  bool      `json:"ended,omitempty"` // it has ended since the previous list
}

// List holds a source's open rows.
type List struct {
	ID     string
	Source string
	At     time.Time // the newest time in the source's exports; it is later in each list of a source
	Rows   []Row     // sorted by start
}

// Part is the payload of one of a list's events.
type Part struct {
	List  string `json:"list"`
	Part  int    `json:"part"` // from 1
	Parts int    `json:"parts"`
	Rows  []Row  `json:"rows"`
}

// Correlation returns the correlation ID of a source's lists.
func Correlation(source string) string { return "open-rows:" + source }

// Open returns the rows that have not ended.
func (l *List) Open() []Row {
	return slices.DeleteFunc(slices.Clone(l.Rows), func(r Row) bool { return r.Ended })
}

// seal sorts the rows, and derives the list's ID from its content.
func (l *List) seal() {
	slices.SortFunc(l.Rows, func(a, b Row) int { return cmp.Or(a.Start.Compare(b.Start), strings.Compare(a.ID, b.ID)) })
	text, _ := json.Marshal(l) // cannot fail: the times were parsed from events
	l.ID = fmt.Sprintf("open-%.16x", sha256.Sum256(text))
}

// Events returns the events that hold the list. They are about all entities of a kind.
func (l *List) Events(kind string) []json.RawMessage {
	parts, size := [][]Row{{}}, 0
	for _, r := range l.Rows {
		text, _ := json.Marshal(r) // cannot fail, as in seal
		if size += len(text); size > partBytes {
			parts, size = append(parts, nil), len(text)
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], r)
	}
	events := make([]json.RawMessage, len(parts))
	for i, rows := range parts {
		events[i], _ = json.Marshal(map[string]any{"id": fmt.Sprint(l.ID, "-", i+1), "ts": l.At, "event_type": Type, "entity_id": core.Entity(kind, "*"),
			"correlation_id": Correlation(l.Source), "source": map[string]string{"system": l.Source}, "attrs": Part{l.ID, i + 1, len(parts), rows}})
	}
	return events
}

// Read returns the payload of an event of the type [Type].
func Read(e *entropy.Event) (p Part, err error) {
	if json.Unmarshal(e.Attrs, &p) != nil || p.Part < 1 || p.Part > p.Parts ||
		slices.ContainsFunc(p.Rows, func(r Row) bool { return r.Entity == "" || r.Case == "" || r.Start.IsZero() }) {
		return Part{}, errors.New("the type " + Type + " is reserved for the lists that entropy import writes")
	}
	return p, nil
}

// Collector finds the newest complete list among the events of one source. The zero value is ready to use.
type Collector struct {
	Newest List // its ID is "" if there is none

	next  List
	parts int // the number of parts in next
}

// Add takes the next event, and reports whether it completes a list that is newer than the others.
func (c *Collector) Add(e *entropy.Event) bool {
	p, err := Read(e)
	if err != nil || e.TS.Before(c.Newest.At) {
		return false
	}
	if p.Part == 1 {
		c.next, c.parts = List{ID: p.List, Source: e.Source.System, At: e.TS.UTC()}, 0
	}
	if p.List != c.next.ID || p.Part != c.parts+1 || len(c.next.Rows)+len(p.Rows) > maxListed {
		return false
	}
	if c.next.Rows, c.parts = append(c.next.Rows, p.Rows...), p.Part; p.Part < p.Parts {
		return false
	}
	c.Newest, c.next, c.parts = c.next, List{}, 0
	return true
}
