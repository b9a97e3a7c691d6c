package analysis

import (
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Limits on imported events.
const (
	MaxIngest      = 1000      // items per call
	MaxObservation = 256 << 10 // bytes per item
)

// IngestStatus is the outcome of importing an item.
type IngestStatus string

// The outcomes of importing an item.
const (
	IngestAccepted  IngestStatus = "accepted"      // stored in the ledger
	IngestDuplicate IngestStatus = "duplicate"     // already in the ledger
	IngestDiscarded IngestStatus = "discarded"     // dropped by a rule
	IngestDead      IngestStatus = "dead_lettered" // could not be normalized; kept as a dead letter with the reason
)

// IngestResult is the result of importing one item.
type IngestResult struct {
	ID     string       `json:"id,omitempty"` // the event ID, or "dead:N" for a dead letter
	Status IngestStatus `json:"status"`
	Reason string       `json:"reason,omitempty"` // human-readable reason for a dead letter
	TS     time.Time    `json:"ts,omitzero"`      // the event's time; set only by a dry run
	// Differs describes how a duplicate differs from the stored event, which stays. It is set only within an import.
	Differs string `json:"differs,omitempty"`
	// Import is the earliest import that supplied a duplicate, or 0. It is set only within an import.
	Import int64 `json:"import,omitempty"`
}

// Observation is an external event, normalized to Entropy's envelope.
type Observation struct {
	Event  core.Event
	Body   json.RawMessage // the envelope, including any extra fields from the sender
	Origin string          // how the event arrived: "http:<credential>", "nats" or "journal"
	// Formerly is the ID that older releases gave the same item, or "". It detects duplicates of items that they
	// imported.
	Formerly string
}

// DeadItem is an imported item that could not be normalized. It is kept in full, except that an item larger than
// MaxObservation is truncated.
type DeadItem struct {
	ID         int64     `json:"id"`
	ReceivedAt time.Time `json:"received_at"`
	Origin     string    `json:"origin"`
	Reason     string    `json:"reason"`
	Raw        string    `json:"raw"`             // the item as received
	Times      int64     `json:"times"`           // number of times received; the item is stored once
	Equal      int       `json:"equal,omitempty"` // number of identical items before this one in the same file
}

// LedgerFilter selects events of the ledger, oldest first.
type LedgerFilter struct {
	After  uint64 // only events after this row
	Entity string // "" means any
	// CorrelationID selects the events of one run or request; "" means any.
	CorrelationID string
	Types         []string  // event types; a type that ends in a dot matches as a prefix; empty means any
	From          time.Time // by the event's own time, inclusive; zero means from the beginning
	To            time.Time // exclusive; zero means no upper bound
	Limit         int       // 0 means 100, at most MaxIngest
	Decoded       bool      // see LedgerEntry.Decoded; not available over HTTP
}

// LedgerEntry is one event of the ledger.
type LedgerEntry struct {
	Row        uint64          `json:"row"` // position in the ledger, increasing
	ReceivedAt time.Time       `json:"received_at"`
	Origin     string          `json:"origin"`
	Event      json.RawMessage `json:"event"`
	// Decoded is set, and Event is nil, if LedgerFilter.Decoded was set and the ledger has the event in decoded form.
	// The value is shared and must not be modified.
	Decoded *core.Event `json:"-"`
}

// OriginJournal is the origin of the ledger entries that come from the control plane's own journal.
const OriginJournal = "journal"

// LedgerPage is one page of ledger entries.
type LedgerPage struct {
	Entries []LedgerEntry `json:"entries"`
	Next    uint64        `json:"next"` // pass as After to get the next page
}

// IngestService imports and stores external events.
type IngestService interface {
	// Ingest normalizes and stores items, which are JSON objects. It returns one result per item, in order, once all
	// are durable. It returns CodeInvalid for no items or more than MaxIngest, and CodeDiskFull if the disk is full.
	Ingest(ctx context.Context, items []json.RawMessage) ([]IngestResult, error)
	// IngestFile is like Ingest for items read from a file. It treats identical lines as separate items and reports
	// the position of each malformed item.
	IngestFile(ctx context.Context, r IngestRequest) ([]IngestResult, error)
	// Ledger returns events of the ledger.
	Ledger(ctx context.Context, f LedgerFilter) (LedgerPage, error)
	// DeadItems returns at most limit dead letters, oldest first, starting after the given ID.
	DeadItems(ctx context.Context, after int64, limit int) ([]DeadItem, error)
	// ReplayDeadItem normalizes a dead letter again with the current rules, and removes it on success. It returns
	// CodeNotFound for an unknown ID.
	ReplayDeadItem(ctx context.Context, id int64) (IngestResult, error)
	// DropDeadItem deletes a dead letter, or returns CodeNotFound.
	DropDeadItem(ctx context.Context, id int64) error
	ImportService
}

// IngestRequest is the body of POST /v1/ingest. Lines, Equal and Wrong are either empty or have one entry per item.
type IngestRequest struct {
	// DryRun reports how the control plane's rules read the items, and stores nothing. It does not detect duplicates.
	DryRun bool `json:"dry_run,omitempty"`

	Items []json.RawMessage `json:"items"`
	File  string            `json:"file,omitempty"`  // name of the source file
	Lines []int             `json:"lines,omitempty"` // line on which each item starts
	// Equal is the number of identical items before each item in the whole file. If it is empty, identical items are
	// counted within this call.
	Equal []int `json:"equal,omitempty"`
	// Wrong holds the error that the client found while reading each item, or "" if it found none.
	Wrong []string `json:"wrong,omitempty"`
	// Import is the ID of the unfinished [Import] that the items belong to, or 0.
	Import int64 `json:"import,omitempty"`
}

// IngestReply is the response to POST /v1/ingest. It has one result per item, in order.
type IngestReply struct {
	Results []IngestResult `json:"results"`
}

// DeadItemList is a list of dead letters.
type DeadItemList struct {
	DeadItems []DeadItem `json:"dead_items"`
}
