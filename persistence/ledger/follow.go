package ledger

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Source is a ledger that a [Follower] can read.
type Source interface {
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	// Last returns the latest row number, or 0 if the ledger is empty.
	Last(ctx context.Context) (uint64, error)
	// Changed returns a channel that is closed when something is committed after the call.
	Changed() <-chan struct{}
	// Cursor returns the last row that the named follower has processed, or 0.
	Cursor(ctx context.Context, name string) (uint64, error)
	// SetCursor durably stores the named follower's cursor.
	SetCursor(ctx context.Context, name string, row uint64) error
}

// Follower hands the rows of a ledger to a function, in order and at least once.
type Follower struct {
	Source Source
	// Name is the name of the cursor stored in the ledger. If it is empty, no cursor is stored and Run starts after the
	// row number in the After field.
	Name  string
	After uint64
	Types []string // as in [entropy.LedgerFilter]
	Batch int      // the maximum rows per call; the default and upper limit is 1000

	// Handle is called with one or more new rows, oldest first. If it returns an error, it is called again after a
	// backoff with the same rows and possibly more.
	Handle func(ctx context.Context, rows []analysis.LedgerEntry) error
	// Take, if set, is called instead of Handle when there are rows in (at, last]. It reads them itself and returns
	// the last row that it processed.
	Take func(ctx context.Context, at, last uint64) (next uint64, err error)
	// Reached, if set, is called with the current row whenever the follower has caught up.
	Reached func(row uint64)

	Logger *slog.Logger // nil means none
}

const (
	firstPause  = 100 * time.Millisecond
	maxBackoff  = 30 * time.Second // the maximum backoff
	cursorEvery = 1000             // save the cursor after this many rows, even if none matched Types
)

// Run follows the ledger until ctx is done, and then returns nil. It fails only if it cannot read the cursor.
func (f *Follower) Run(ctx context.Context) error {
	log := f.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	at := f.After
	if f.Name != "" {
		var err error
		if at, err = f.Source.Cursor(ctx, f.Name); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("follow the ledger as %s: %w", f.Name, err)
		}
	}
	kept := at
	backoff := retry.Backoff{First: firstPause, Max: maxBackoff}
	for ctx.Err() == nil {
		changed := f.Source.Changed() // subscribe before reading, so that no commit is missed
		next, handled, err := f.step(ctx, at)
		if err == nil && f.Name != "" && (handled && next > kept || next >= kept+cursorEvery) {
			if err = f.Source.SetCursor(ctx, f.Name, next); err == nil {
				kept = next
			}
		}
		switch {
		case err != nil && ctx.Err() == nil:
			pause := backoff.Next()
			log.Warn("cannot follow the ledger; retrying", slog.String("follower", f.Name), slog.Duration("in", pause), slog.Any("error", err))
			_ = retry.Sleep(ctx, pause) // the loop checks ctx
		case err == nil && next == at: // caught up
			if f.Reached != nil {
				f.Reached(at)
			}
			backoff.Reset()
			select {
			case <-changed:
			case <-ctx.Done():
			}
		case err == nil:
			at = next
			backoff.Reset()
		}
	}
	return nil
}

// step handles the next batch and returns the row up to which everything has been processed.
func (f *Follower) step(ctx context.Context, at uint64) (next uint64, handled bool, err error) {
	batch := f.Batch
	if batch <= 0 || batch > entropy.MaxIngest {
		batch = entropy.MaxIngest
	}
	last, err := f.Source.Last(ctx)
	if err != nil || last <= at {
		return at, false, err
	}
	if f.Take != nil {
		next, err = f.Take(ctx, at, last)
		return next, true, err
	}
	page, err := f.Source.Events(ctx, entropy.LedgerFilter{After: at, Types: f.Types, Limit: batch})
	if err != nil {
		return at, false, err
	}
	if len(page.Entries) > 0 {
		if err := f.Handle(ctx, page.Entries); err != nil {
			return at, false, errors.Join(err, ctx.Err())
		}
	}
	if len(page.Entries) < batch { // a short page means that no other rows match up to last
		return max(last, page.Next), len(page.Entries) > 0, nil
	}
	return page.Next, true, nil
}
