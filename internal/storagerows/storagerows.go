// Package storagerows defines the table in which the journal keeps each tenant's stored bytes.
//
// The sizes of output and directory trees are in no event, so the journal cannot compute these rows. Instead, the
// transaction that changes or prunes a job or an action also records a [Change]. The disk service weighs that one
// entity, and saves its rows in the transaction that deletes the change. Tenants that are not tracked cost nothing.
package storagerows

import (
	"context"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// UnprunedAllowance is how many bytes of a tenant's records may await a prune, however small its quota. It is the size of
// a full mailbox. Only tests change it, before they start a control plane.
var UnprunedAllowance int64 = jobs.MaxMailboxBytes

// Row is a key and its JSON value. The key of a job or an action is its entity ID.
type Row struct {
	Key, Value string // saving an empty value deletes the row
	Rank       int64  // orders the rows that Largest returns
}

// Change says that an entity's row may be outdated. IDs increase, and are never reused.
type Change struct {
	ID     int64
	Entity string
}

// The fields of a job's value that describe data which can expire before the job does.
const (
	Output = "output"
	Files  = "files"
	Trees  = "trees"
)

// Table holds the rows of all tenants. It is safe for concurrent use.
type Table interface {
	// Tracked returns the tenants whose changes are recorded.
	Tracked(ctx context.Context) ([]string, error)
	// Track deletes a tenant's rows, records a change for each of its jobs and actions, and tracks it from then on.
	Track(ctx context.Context, tenant string) error
	// Untrack deletes a tenant's rows and changes, and stops tracking it. It must not overlap with Track for that tenant.
	Untrack(ctx context.Context, tenant string) error
	// Backlog returns the number of a tenant's changes.
	Backlog(ctx context.Context, tenant string) (int64, error)
	// Changes returns a tenant's changes with IDs above after, oldest first.
	Changes(ctx context.Context, tenant string, after int64, limit int) ([]Change, error)
	// Expired records a change for each of the jobs, given by entity number, whose value has the field.
	Expired(ctx context.Context, field string, jobs []int64) error
	// Save atomically writes rows and deletes the tenant's changes up to an ID.
	Save(ctx context.Context, tenant string, rows []Row, upto int64) error
	// Range returns the rows whose keys are in [first, last].
	Range(ctx context.Context, tenant, first, last string) ([]Row, error)
	// Largest returns the rows with the highest positive ranks.
	Largest(ctx context.Context, tenant string, limit int) ([]Row, error)
}
