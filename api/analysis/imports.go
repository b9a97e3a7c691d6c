package analysis

import (
	"context"
	"time"
)

// ImportSpec describes the input of an import.
type ImportSpec struct {
	File    string   `json:"file"`              // the file's base name, or "-" for standard input
	Source  string   `json:"source,omitempty"`  // the source system of its events; "" means that of the first event
	Columns []string `json:"columns,omitempty"` // the field names of its records
	// Mapping holds the columns and time settings that the file was read with, by the names of the flags of entropy import
	// and the keys of --times. The command reads the source's later files in the same way.
	Mapping map[string]string `json:"mapping,omitempty"`
	// DefaultSource is set if the source was named after the file. An event that is already stored under another source
	// name then counts as the same event.
	DefaultSource bool `json:"default_source,omitempty"`
	// Overwrite holds the records back until the import is finished. They then replace stored events that have the same
	// IDs, in one transaction.
	Overwrite bool `json:"overwrite,omitempty"`
	// Replaces is an import to remove in that transaction, or 0. It implies Overwrite.
	Replaces int64 `json:"replaces,omitempty"`
}

// Import is a batch of events from one file or pipe, which can be replaced or removed as a whole.
type Import struct {
	ID int64 `json:"id"`
	ImportSpec
	By        string    `json:"by"`
	StartedAt time.Time `json:"started_at"`
	Finished  bool      `json:"finished"` // false while it runs, and if it was interrupted
	Events    int64     `json:"events"`   // including those that were already stored
	Invalid   int64     `json:"invalid"`  // records that became dead letters
}

// ImportChange is the result of finishing or removing an import.
type ImportChange struct {
	// ID is the import. After a repeated import it is the earlier one, and after an import that supplied nothing it is 0,
	// unless that import saves the mapping of a source without events.
	ID       int64 `json:"id"`
	Removed  int64 `json:"removed"`  // events that were removed or overwritten
	Kept     int64 `json:"kept"`     // events of the removed import that stay, because they also arrived in another way
	Findings int64 `json:"findings"` // anomalies that were withdrawn
	// Moved is the number of later events that are analyzed again, because the events before them have changed.
	Moved int64 `json:"moved,omitempty"`
	// Backlog is set if later events could not be analyzed again, because some of them are live, overlap or have expired.
	Backlog bool `json:"backlog,omitempty"`
}

// ImportList is the response to GET /v1/imports.
type ImportList struct {
	Imports []Import `json:"imports"`
}

// ImportService is the part of [IngestService] that manages imports.
type ImportService interface {
	// BeginImport creates an import. Send its records with [IngestRequest.Import] set to its ID.
	BeginImport(ctx context.Context, spec ImportSpec) (Import, error)
	// FinishImport ends an import, and is idempotent. A replacement fails with CodeInvalid and changes nothing if it has no
	// events, more invalid records than the import that it replaces, or neither its file name nor any of its events.
	FinishImport(ctx context.Context, id int64) (ImportChange, error)
	// Imports returns at most MaxIngest imports, newest first. If before is not 0, it returns only those with lower IDs.
	Imports(ctx context.Context, before int64) ([]Import, error)
	// RemoveImport removes the events and dead letters that only this import supplied, and everything derived from them.
	RemoveImport(ctx context.Context, id int64) (ImportChange, error)
}
