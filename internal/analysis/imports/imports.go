// Package imports holds what the ledgers, the inbox and the analyzer share about imports, the batches of external events
// that can be replaced and removed.
package imports

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
)

const (
	// Origin is the ledger origin of the events that a removal records.
	Origin = "imports"
	// RemovedType is the type of the audit event of a removal or replacement. It precedes the events that are stored again.
	RemovedType = core.FindingPrefix + "import_removed"
	// BackfilledType takes its place when an import is put before the newer imports of its source.
	BackfilledType = core.FindingPrefix + "import_backfilled"
	// ReanalyzedTag marks a finding that repeats a withdrawn one. Its value is the [Reported.Age] of that one.
	ReanalyzedTag = "reanalyzed"
	// ArrivedTag marks a finding in the new part of a regular export. Its value is the time when that export arrived.
	ArrivedTag = "export_arrived"
)

// RemovedAttrs is the payload of a [RemovedType] or [BackfilledType] event.
type RemovedAttrs struct {
	analysis.ImportChange
	By         string `json:"by"`
	File       string `json:"file"`
	ReplacedBy int64  `json:"replaced_by,omitempty"`
	// Reanalyzed lists what the analyzer evaluates again, as "KIND:*" and "source:NAME".
	Reanalyzed []string `json:"reanalyzed,omitempty"`
	// Withdrawn lists the newest of the withdrawn findings, newest first.
	Withdrawn []Reported `json:"withdrawn,omitempty"`
	// Deliveries says when the events that are stored again first arrived.
	Deliveries Deliveries `json:"deliveries,omitempty"`
}

// Delivery is the first event that happened after its source's previous delivery was received.
type Delivery struct {
	At       time.Time `json:"at"`
	Received time.Time `json:"received"`
}

// Deliveries holds the last deliveries of each source, by [SourceOf]. The analyzer needs them to notice a silent source.
type Deliveries map[string][]Delivery

// Add notes an event. Pass events in the order of their arrival.
func (d Deliveries) Add(e *entropy.Event, received time.Time) {
	const kept = 9
	source := SourceOf(e)
	all := d[source]
	if n := len(all); n == 0 || e.TS.After(all[n-1].Received) && received.After(all[n-1].Received) {
		d[source] = append(all[max(0, n+1-kept):], Delivery{e.TS, received})
	}
}

// Store manages the imports of a ledger.
type Store interface {
	analysis.ImportService
	Recorder
	Remover
}

// Recorder stores the records of an import.
type Recorder interface {
	// RecordImport stores events and dead letters in one transaction. It returns a result for each event, and the IDs of
	// the dead letters, which are nil while the import holds its records back.
	RecordImport(ctx context.Context, id int64, at time.Time, obs []analysis.Observation, dead []analysis.DeadItem) ([]analysis.IngestResult, []int64, error)
	// Differences returns, for each event, its [Difference] from the stored event with its ID, or "" if there is none.
	Differences(ctx context.Context, at time.Time, obs []analysis.Observation) ([]string, error)
}

// Remover tells a mirror which rows a ledger has removed.
type Remover interface {
	// NextRemoval returns the oldest removal whose Seq is greater than after. Its Seq is 0 if there is none.
	NextRemoval(ctx context.Context, after int64) (Removal, error)
}

// Removal is a bounded set of rows that were removed together.
type Removal struct {
	Seq  int64
	At   time.Time
	Rows Rows
	IDs  []string // the IDs of the events, except those that had expired
}

// External reports whether a row with the given origin came from another system.
func External(origin string) bool {
	return origin != analysis.OriginJournal && origin != "analyzer" && origin != "rules" && origin != Origin
}

// KindOf returns "KIND:*" for an entity.
func KindOf(entity string) string {
	kind, _ := entropy.SplitEntity(entity)
	return core.Entity(kind, "*")
}

// SourceOf returns the entity under which the analyzer reports an event's source.
func SourceOf(e *entropy.Event) string {
	if e.Source.System == "" {
		return "source:outside"
	}
	return "source:" + e.Source.System
}
