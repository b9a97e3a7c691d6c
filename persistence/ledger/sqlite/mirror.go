package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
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

// SetMirror implements [ledger.Mirrored]. It rings no bell: no event is new.
func (l *Ledger) SetMirror(ctx context.Context, name string, s ledger.MirrorState) error {
	return l.quietly(ctx, func(tx *sql.Tx) error {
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
	readErr := l.eachFact(ctx, &entropy.LedgerFilter{After: after}, int64(through), func(a fact) bool {
		r := ledger.Row{}
		if r.LedgerEntry, err = a.entry(false); err == nil {
			r.Prev, err = s.before(ctx, l.facts, a.event)
		}
		facts = append(facts, r)
		return err == nil && len(facts) < limit && size(facts[len(facts)-1:]) < bytes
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

// copiedRows returns those that have the event itself.
func (l *Ledger) copiedRows(ctx context.Context, after, through uint64, limit, bytes int) ([]ledger.Row, error) {
	rows, err := l.r.QueryContext(ctx, `SELECT row, received_at, origin, body, prev,
		iif(type = 'action.requested', (SELECT max(d.ts) FROM deviation d WHERE d.correlation = body ->> 'correlation_id' AND d.ts <= event.ts), NULL)
		FROM event WHERE row > ? AND row <= ? ORDER BY row LIMIT ?`, int64(after), int64(through), limit)
	if err != nil {
		return nil, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	var all []ledger.Row
	for bytes > 0 && rows.Next() {
		var r ledger.Row
		var at int64
		var body string
		var trigger sql.NullInt64
		if err := rows.Scan(&r.Row, &at, &r.Origin, &body, &r.Prev, &trigger); err != nil {
			return nil, err
		}
		if trigger.Valid {
			r.Trigger = time.UnixMicro(trigger.Int64).UTC()
		}
		r.ReceivedAt, r.Event = time.UnixMicro(at).UTC(), json.RawMessage(body)
		all, bytes = append(all, r), bytes-len(body)
	}
	return all, l.classify(rows.Err())
}
