package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

var _ ledger.Mirrored = (*Ledger)(nil)

// Mirror implements [ledger.Mirrored].
func (l *Ledger) Mirror(ctx context.Context, name string) (s ledger.MirrorState, err error) {
	s.Base = -1
	err = l.r.QueryRowContext(ctx, "SELECT id, base, sent, pending FROM mirror WHERE name = ?", name).Scan(&s.ID, &s.Base, &s.Sent, &s.Pending)
	if errors.Is(err, sql.ErrNoRows) {
		return s, nil
	}
	return s, l.classify(err)
}

// SetMirror implements [ledger.Mirrored]. It does not wake followers, because it adds no events.
func (l *Ledger) SetMirror(ctx context.Context, name string, s ledger.MirrorState) error {
	return l.transact(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO mirror (name, id, base, sent, pending) VALUES (?, ?, ?, ?, ?)
			ON CONFLICT (name) DO UPDATE SET id = excluded.id, base = excluded.base, sent = excluded.sent, pending = excluded.pending`,
			name, s.ID, s.Base, int64(s.Sent), int64(s.Pending))
		return err
	})
}

// Rows implements [ledger.Mirrored].
func (l *Ledger) Rows(ctx context.Context, after, through uint64, limit, bytes int) ([]ledger.Row, error) {
	all, err := l.copiedRows(ctx, after, through, limit, bytes)
	if err != nil {
		return nil, err
	}
	if n := len(all); n > 0 && (n == limit || size(all) >= bytes) {
		through = all[n-1].Row
	}
	var facts []ledger.Row
	var s steps
	left := bytes
	readErr := l.eachFact(ctx, &entropy.LedgerFilter{After: after}, int64(through), func(a fact) bool {
		r := ledger.Row{}
		if r.LedgerEntry, err = a.entry(false); err == nil {
			r.Prev, err = s.before(ctx, l.facts, a.event)
		}
		facts, left = append(facts, r), left-len(r.Event)
		return err == nil && len(facts) < limit && left > 0
	})
	if err = errors.Join(err, readErr); err != nil || len(facts) == 0 {
		return all, err
	}
	all = append(all, facts...)
	slices.SortFunc(all, func(a, b ledger.Row) int { return cmp.Compare(a.Row, b.Row) })
	n := 0
	for n < min(len(all), limit) && bytes > 0 {
		bytes -= len(all[n].Event)
		n++
	}
	return all[:n], nil
}

func size(rows []ledger.Row) (bytes int) {
	for i := range rows {
		bytes += len(rows[i].Event)
	}
	return bytes
}

// copiedRows returns the rows that are stored in packs, as opposed to references to the journal.
func (l *Ledger) copiedRows(ctx context.Context, after, through uint64, limit, bytes int) ([]ledger.Row, error) {
	if limit == 0 || bytes <= 0 {
		return nil, nil
	}
	var all []ledger.Row
	requests := map[int]stored{} // action requests, by index in all
	if err := l.eachStored(ctx, &entropy.LedgerFilter{After: after}, int64(through), func(s *stored) bool {
		if s.typ == actions.ActionRequestedType {
			requests[len(all)] = *s
		}
		all, bytes = append(all, ledger.Row{LedgerEntry: s.entry(), Prev: s.prev}), bytes-len(s.body)
		return len(all) != limit && bytes > 0
	}); err != nil {
		return nil, err
	}
	for i := range requests {
		var trigger sql.NullInt64
		if err := l.r.QueryRowContext(ctx, "SELECT max(ts) FROM deviation WHERE correlation = ? AND ts <= ?",
			requests[i].correlation, requests[i].ts).Scan(&trigger); err != nil {
			return nil, l.classify(err)
		}
		if trigger.Valid {
			all[i].Trigger = time.UnixMicro(trigger.Int64).UTC()
		}
	}
	return all, nil
}
