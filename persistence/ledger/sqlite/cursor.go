package sqlite

import (
	"context"
	"database/sql"
	"errors"

	"github.com/entropy-fabric/entropy"
)

// follower is the prefix of a [ledger.Follower]'s key in the cursor table. That table also holds other positions, such
// as how far the journal has been relayed.
const follower = "follower:"

// Cursor returns the last row that the named follower has processed, or 0.
func (l *Ledger) Cursor(ctx context.Context, name string) (row uint64, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT seq FROM cursor WHERE source = ?", follower+name).Scan(&row)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return row, l.classify(err)
}

// SetCursor durably stores the last row that the named follower has processed.
func (l *Ledger) SetCursor(ctx context.Context, name string, row uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return entropy.Errorf(entropy.CodeUnavailable, "the ledger is closed")
	}
	_, err := l.w.ExecContext(ctx, "INSERT INTO cursor (source, epoch, seq) VALUES (?, 0, ?) ON CONFLICT (source) DO UPDATE SET seq = excluded.seq",
		follower+name, int64(row))
	return l.classify(err)
}

// Forget removes the cursor of a retired follower, which would otherwise prevent old events from being pruned.
func (l *Ledger) Forget(ctx context.Context, name string) error {
	return l.transact(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "DELETE FROM cursor WHERE source = ?", follower+name)
		return err
	})
}

// Last returns the latest row number, or 0 if the ledger is empty.
func (l *Ledger) Last(ctx context.Context) (row uint64, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT "+nextRow+" - 1").Scan(&row)
	return row, l.classify(err)
}

// Changed returns a channel that is closed when something is committed after the
// call.
func (l *Ledger) Changed() <-chan struct{} {
	l.changedMu.Lock()
	defer l.changedMu.Unlock()
	return l.changed
}

func (l *Ledger) notifyChanged() {
	l.changedMu.Lock()
	defer l.changedMu.Unlock()
	close(l.changed)
	l.changed = make(chan struct{})
}
