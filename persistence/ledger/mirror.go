package ledger

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// Row is a ledger entry with context that was determined on arrival and cannot be derived from the event alone.
type Row struct {
	analysis.LedgerEntry
	Prev string // the preceding step among related events (see Mark.Case); "" if none, or if this one arrived out of order
	// Trigger is, for an action request, the time of the event that prompted it. It is zero if unknown.
	Trigger time.Time
}

// MirrorState is the progress of copying a ledger to a mirror. The zero value means that nothing has been copied.
type MirrorState struct {
	ID   string // identifies the source ledger to the mirror
	Base int64  // the offset from source rows to mirror rows; -1 if not yet assigned
	Sent uint64 // the mirror has all rows up to this one
	// Pending is the last row of a batch that may be in flight. While it exceeds Sent, exactly that batch must be sent
	// next.
	Pending uint64
}

// Mirrored is a ledger that can be copied.
type Mirrored interface {
	Source
	// Rows returns up to limit rows in (after, through]. It stops once their events' total size reaches bytes.
	Rows(ctx context.Context, after, through uint64, limit, bytes int) ([]Row, error)
	// Mirror returns the named mirror's state, and SetMirror stores it durably.
	Mirror(ctx context.Context, name string) (MirrorState, error)
	SetMirror(ctx context.Context, name string, s MirrorState) error
}
