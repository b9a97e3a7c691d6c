package sqlite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// write runs f in a transaction, alone. What f did is durable when write returns
// without an error, and undone otherwise.
func (l *Ledger) write(ctx context.Context, f func(tx *sql.Tx) error) error {
	err := l.quietly(ctx, f)
	if err == nil {
		l.ring()
	}
	return err
}

// quietly is write of what is no event.
func (l *Ledger) quietly(ctx context.Context, f func(tx *sql.Tx) error) error {
	return l.classify(l.alone(func(db *sql.DB) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if err := f(tx); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}))
}

// alone lends the connection that writes.
func (l *Ledger) alone(f func(*sql.DB) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return entropy.Errorf(entropy.CodeUnavailable, "the ledger is closed")
	}
	return f(l.w)
}

// Record keeps observations and dead letters in one transaction: known says which
// observations were there already, ids are those of the dead letters.
func (l *Ledger) Record(ctx context.Context, at time.Time, obs []entropy.Observation, dead []entropy.DeadItem) (known []bool, ids []int64, err error) {
	err = l.write(ctx, func(tx *sql.Tx) error {
		if known, err = insert(ctx, tx, at, obs); err != nil {
			return err
		}
		ids, err = bury(ctx, tx, at, dead)
		return err
	})
	return known, ids, err
}

// MaxDeadItems bounds the dead letters; a source that sends rubbish without end
// is refused then, and nothing of before is lost.
const MaxDeadItems = 100_000

// bury keeps dead letters, each that came before only once.
func bury(ctx context.Context, tx *sql.Tx, at time.Time, dead []entropy.DeadItem) (ids []int64, err error) {
	if len(dead) == 0 {
		return nil, nil
	}
	for i := range dead {
		d := &dead[i]
		raw := []byte(d.Raw)
		if d.Equal > 0 {
			raw = fmt.Appendf(nil, "%s\n%d", d.Raw, d.Equal)
		}
		digest := sha256.Sum256(raw)
		var id int64
		err := tx.QueryRowContext(ctx, `INSERT INTO dead_letter (received_at, origin, reason, raw, digest, times, equal) VALUES (?, ?, ?, ?, ?, 1, ?)
			ON CONFLICT (digest) DO UPDATE SET received_at = excluded.received_at, origin = excluded.origin, reason = excluded.reason, times = times + 1
			RETURNING id`, at.UnixMicro(), d.Origin, d.Reason, []byte(d.Raw), digest[:], d.Equal).Scan(&id)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	var n int
	if err := tx.QueryRowContext(ctx, "SELECT count(*) FROM dead_letter").Scan(&n); err != nil {
		return nil, err
	}
	if n > MaxDeadItems {
		return nil, entropy.Errorf(entropy.CodeOverloaded, "there are %d dead letters: no more of what is not understood is taken", MaxDeadItems).
			WithHint("write a rule for it and replay them, or drop them: entropy ledger dead")
	}
	return ids, nil
}

// insert puts observations that are new into rows, and counts them.
func insert(ctx context.Context, tx *sql.Tx, at time.Time, obs []entropy.Observation) (known []bool, err error) {
	if len(obs) == 0 {
		return nil, nil
	}
	// The driver starts a goroutine for each statement whose context can end. The transaction ends with it anyway.
	ctx = context.WithoutCancel(ctx)
	var row int64 // of the next event that is new
	if err := tx.QueryRowContext(ctx, "SELECT "+nextRow).Scan(&row); err != nil {
		return nil, err
	}
	st, err := tx.PrepareContext(ctx, "INSERT INTO event (row, id, ts, entity, type, received_at, origin, body, prev, crc) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (id) DO NOTHING")
	if err != nil {
		return nil, err
	}
	defer st.Close() //nolint:errcheck // it ends with the transaction
	known = make([]bool, len(obs))
	count := newCounter(tx)
	for i := range obs {
		e := &obs[i].Event
		if obs[i].Formerly != "" {
			if known[i], err = formerly(ctx, tx, &obs[i]); err != nil {
				return nil, err
			}
			if known[i] {
				continue
			}
		}
		mark := ledger.MarkOf(e)
		prev, err := count.before(ctx, &mark, e.TS)
		if err != nil {
			return nil, err
		}
		r, err := st.ExecContext(ctx, row, e.ID, e.TS.UnixMicro(), e.EntityID, e.Type, at.UnixMicro(), obs[i].Origin, string(obs[i].Body), prev,
			checksum(obs[i].Body, e.TS.UnixMicro(), at.UnixMicro(), obs[i].Origin))
		if err != nil {
			return nil, fmt.Errorf("event %s: %w", e.ID, err)
		}
		n, err := r.RowsAffected()
		if err != nil {
			return nil, err
		}
		if known[i] = n == 0; known[i] {
			count.repeated(&mark)
			continue
		}
		if err := count.add(ctx, &mark, e.TS, row, prev); err != nil {
			return nil, err
		}
		row++
	}
	return known, count.flush(ctx)
}

// formerly reports whether an item was taken in by an earlier release, which gave the
// event another ID. One event stands for one item: the next that it could be is new.
func formerly(ctx context.Context, tx *sql.Tx, o *entropy.Observation) (known bool, err error) {
	r, err := tx.ExecContext(ctx, `INSERT INTO formerly (old, id) SELECT ?1, ?2 WHERE EXISTS (SELECT 1 FROM event WHERE id = ?1) AND NOT EXISTS (SELECT 1 FROM event WHERE id = ?2)
		ON CONFLICT DO NOTHING`, o.Formerly, o.Event.ID)
	if err != nil {
		return false, err
	}
	if n, err := r.RowsAffected(); err != nil || n > 0 {
		return true, err
	}
	err = tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM formerly f JOIN event e ON e.id = f.old WHERE f.id = ?)", o.Event.ID).Scan(&known)
	return known, err
}

// Named reports whether events are there whose IDs earlier releases made of their content.
func (l *Ledger) Named(ctx context.Context) (yes bool, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM event WHERE id >= 'obs-' AND id < 'obs.')").Scan(&yes)
	return yes, l.classify(err)
}

// Relay keeps events of the journal, in order, and how far they reach, in one
// transaction. Those that are there already are left as they are. After [Ledger.Refer] it
// refers to those of jobs.
func (l *Ledger) Relay(ctx context.Context, at time.Time, events []entropy.Event, to entropy.Position) error {
	return l.write(ctx, func(tx *sql.Tx) error {
		for rest := events; len(rest) > 0; {
			job := l.ofJob(&rest[0])
			n := 1
			for n < len(rest) && l.ofJob(&rest[n]) == job {
				n++
			}
			keep := l.relayOthers
			if job {
				keep = l.relayJobs
			}
			if err := keep(ctx, tx, at, rest[:n], to.Epoch); err != nil {
				l.steps = nil // they may be ahead of what is kept
				return err
			}
			rest = rest[n:]
		}
		_, err := tx.ExecContext(ctx, "INSERT INTO cursor (source, epoch, seq) VALUES ('journal', ?, ?) ON CONFLICT (source) DO UPDATE SET epoch = excluded.epoch, seq = excluded.seq",
			int64(to.Epoch), int64(to.Seq))
		return err
	})
}

// relayOthers keeps copies of events of the journal.
func (l *Ledger) relayOthers(ctx context.Context, tx *sql.Tx, at time.Time, events []entropy.Event, _ uint64) error {
	obs := make([]entropy.Observation, len(events))
	for i := range events {
		body, err := json.Marshal(&events[i])
		if err != nil {
			return fmt.Errorf("encode event %s: %w", events[i].ID, err)
		}
		obs[i] = entropy.Observation{Event: events[i], Body: body, Origin: Origin}
	}
	_, err := insert(ctx, tx, at, obs)
	return err
}

// Relayed returns how far the journal's events reach; zero: none is there.
func (l *Ledger) Relayed(ctx context.Context) (p entropy.Position, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT epoch, seq FROM cursor WHERE source = 'journal'").Scan(&p.Epoch, &p.Seq)
	if errors.Is(err, sql.ErrNoRows) {
		return entropy.Position{}, nil
	}
	return p, l.classify(err)
}

// Events returns events by row.
func (l *Ledger) Events(ctx context.Context, f entropy.LedgerFilter) (entropy.LedgerPage, error) {
	through, err := l.Last(ctx) // what comes meanwhile is for the next page
	if err != nil {
		return entropy.LedgerPage{}, err
	}
	page, err := l.copied(ctx, &f, int64(through))
	if err != nil {
		return page, err
	}
	if n := len(page.Entries); n == limit(f.Limit) {
		through = page.Entries[n-1].Row
	}
	var facts []entropy.LedgerEntry
	err = l.eachFact(ctx, &f, int64(through), func(a fact) bool {
		var e entropy.LedgerEntry
		if e, err = a.entry(f.Decoded); err != nil {
			return false
		}
		facts = append(facts, e)
		return len(facts) < limit(f.Limit)
	})
	if len(facts) > 0 && err == nil {
		page.Entries = append(page.Entries, facts...)
		slices.SortFunc(page.Entries, func(a, b entropy.LedgerEntry) int { return cmp.Compare(a.Row, b.Row) })
		page.Entries = page.Entries[:min(len(page.Entries), limit(f.Limit))]
		page.Next = page.Entries[len(page.Entries)-1].Row
	}
	return page, err
}

// copied returns events that have rows of their own, up to one.
func (l *Ledger) copied(ctx context.Context, f *entropy.LedgerFilter, through int64) (entropy.LedgerPage, error) {
	page := entropy.LedgerPage{Entries: []entropy.LedgerEntry{}, Next: f.After}
	w := new(ledger.Where)
	w.And("row > ?", int64(f.After))
	w.And("row <= ?", through)
	w.Equal("entity", f.Entity)
	w.Equal("json_extract(body, '$.correlation_id')", f.CorrelationID)
	if cond, types := ofTypes(f.Types); cond != "" {
		w.And(cond, types...)
	}
	if !f.From.IsZero() {
		w.And("ts >= ?", f.From.UnixMicro())
	}
	if !f.To.IsZero() {
		w.And("ts < ?", f.To.UnixMicro())
	}
	rows, err := l.r.QueryContext(ctx, "SELECT row, received_at, origin, body FROM event WHERE "+w.String()+" ORDER BY row LIMIT ?", append(w.Args, limit(f.Limit))...)
	if err != nil {
		return page, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	for rows.Next() {
		var e entropy.LedgerEntry
		var at int64
		var body string
		if err := rows.Scan(&e.Row, &at, &e.Origin, &body); err != nil {
			return page, err
		}
		e.ReceivedAt, e.Event = time.UnixMicro(at).UTC(), json.RawMessage(body)
		page.Entries, page.Next = append(page.Entries, e), e.Row
	}
	return page, l.classify(rows.Err())
}

// ofTypes is the condition for any of the types. Where an index would give rows out
// of order, to be sorted for each page, it is kept from being used.
func ofTypes(types []string) (cond string, args []any) {
	var conds []string
	for _, t := range types {
		if prefix, ok := strings.CutSuffix(t, "."); ok {
			conds, args = append(conds, "(+type >= ? AND +type < ?)"), append(args, t, prefix+"/") // '/' follows '.'
			continue
		}
		column := "+type"
		if len(types) == 1 {
			column = "type"
		}
		conds, args = append(conds, column+" = ?"), append(args, t)
	}
	if len(conds) == 0 {
		return "", nil
	}
	return "(" + strings.Join(conds, " OR ") + ")", args
}

func limit(n int) int {
	if n <= 0 {
		return 100
	}
	return min(n, entropy.MaxIngest)
}

// DeadItems returns dead letters behind one of that ID, oldest first.
func (l *Ledger) DeadItems(ctx context.Context, after int64, n int) ([]entropy.DeadItem, error) {
	return l.dead(ctx, "id > ? ORDER BY id LIMIT ?", after, limit(n))
}

// CountDead returns how many dead letters there are.
func (l *Ledger) CountDead(ctx context.Context) (n int64, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT count(*) FROM dead_letter").Scan(&n)
	return n, err
}

// DeadItem returns one of them. CodeNotFound.
func (l *Ledger) DeadItem(ctx context.Context, id int64) (entropy.DeadItem, error) {
	all, err := l.dead(ctx, "id = ?", id)
	if err == nil && len(all) == 0 {
		err = noLetter(id)
	}
	if err != nil {
		return entropy.DeadItem{}, err
	}
	return all[0], nil
}

func noLetter(id int64) error {
	return entropy.Errorf(entropy.CodeNotFound, "there is no dead letter %d", id).WithHint("entropy ledger dead ls lists them")
}

func (l *Ledger) dead(ctx context.Context, where string, args ...any) ([]entropy.DeadItem, error) {
	rows, err := l.r.QueryContext(ctx, "SELECT id, received_at, origin, reason, raw, times, equal FROM dead_letter WHERE "+where, args...)
	if err != nil {
		return nil, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	all := []entropy.DeadItem{}
	for rows.Next() {
		var d entropy.DeadItem
		var at int64
		var raw []byte
		if err := rows.Scan(&d.ID, &at, &d.Origin, &d.Reason, &raw, &d.Times, &d.Equal); err != nil {
			return nil, err
		}
		d.ReceivedAt, d.Raw = time.UnixMicro(at).UTC(), string(raw)
		all = append(all, d)
	}
	return all, l.classify(rows.Err())
}

// Revive keeps what a dead letter has become and forgets the letter; obs is nil
// when it is only forgotten. CodeNotFound.
func (l *Ledger) Revive(ctx context.Context, at time.Time, id int64, obs *entropy.Observation) (known bool, err error) {
	err = l.write(ctx, func(tx *sql.Tx) error {
		r, err := tx.ExecContext(ctx, "DELETE FROM dead_letter WHERE id = ?", id)
		if err != nil {
			return err
		}
		if n, err := r.RowsAffected(); err != nil || n == 0 {
			return errors.Join(err, noLetter(id))
		}
		if obs == nil {
			return nil
		}
		k, err := insert(ctx, tx, at, []entropy.Observation{*obs})
		if err == nil {
			known = k[0]
		}
		return err
	})
	return known, err
}
