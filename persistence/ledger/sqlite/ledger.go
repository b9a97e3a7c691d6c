package sqlite

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// write runs f in an exclusive transaction and then notifies followers. The changes are durable if it returns nil,
// and rolled back otherwise.
func (l *Ledger) write(ctx context.Context, f func(tx *sql.Tx) error) error {
	err := l.transact(ctx, f)
	if err == nil {
		l.notifyChanged()
	}
	return err
}

// transact is like write, but does not notify followers. It is for changes that add no events.
func (l *Ledger) transact(ctx context.Context, f func(tx *sql.Tx) error) error {
	return l.classify(l.withWriter(func(db *sql.DB) (err error) {
		defer func(through int64, waiting int) {
			if err != nil && (l.ids.through != through || len(l.ids.waiting) != waiting) {
				l.ids = ids{} // the in-memory IDs include rolled-back changes
			}
		}(l.ids.through, len(l.ids.waiting))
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

// withWriter calls f with exclusive use of the write connection.
func (l *Ledger) withWriter(f func(*sql.DB) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return entropy.Errorf(entropy.CodeUnavailable, "the ledger is closed")
	}
	return f(l.w)
}

// Record stores events and dead letters (inputs that could not be converted to events) in one transaction. It returns
// which events were duplicates, and the IDs of the dead letters.
func (l *Ledger) Record(ctx context.Context, at time.Time, obs []analysis.Observation, dead []analysis.DeadItem) (known []bool, ids []int64, err error) {
	err = l.write(ctx, func(tx *sql.Tx) error {
		if ids, err = storeDeadLetters(ctx, tx, unbatched, at, dead); err != nil { // do this first, since too many dead letters fail the call
			return err
		}
		var rows []int64
		if known, rows, err = l.insert(ctx, tx, at, obs); err != nil {
			return err
		}
		return claimUnbatched(ctx, tx, obs, known, rows)
	})
	return known, ids, err
}

// MaxDeadItems is the maximum number of dead letters. Beyond it, new ones are rejected and existing ones are kept.
const MaxDeadItems = 100_000

// storeDeadLetters stores a supplier's dead letters and returns their IDs. A duplicate updates the existing row.
func storeDeadLetters(ctx context.Context, tx *sql.Tx, by int64, at time.Time, dead []analysis.DeadItem) (ids []int64, err error) {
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
		if err == nil {
			_, err = tx.ExecContext(ctx, "INSERT OR IGNORE INTO dead_supply (letter, import) VALUES (?, ?)", id, by)
		}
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
		return nil, entropy.Errorf(entropy.CodeOverloaded, "the limit of %d dead letters is reached, so unrecognized events are rejected", MaxDeadItems).
			WithHint("add a rule for them and replay them, or drop them; see entropy ledger dead --help")
	}
	return ids, nil
}

// insert stores and counts the new observations. It reports which were duplicates, and returns the row of each.
func (l *Ledger) insert(ctx context.Context, tx *sql.Tx, at time.Time, obs []analysis.Observation) (known []bool, rows []int64, err error) {
	if len(obs) == 0 {
		return nil, nil, nil
	}
	// The driver starts a goroutine for each statement with a cancelable context. Canceling ctx still aborts tx.
	ctx = context.WithoutCancel(ctx)
	var row int64 // the row number of the next new event
	if err := tx.QueryRowContext(ctx, "SELECT "+nextRow).Scan(&row); err != nil {
		return nil, nil, err
	}
	if known, rows, err = l.admit(ctx, tx, obs, row); err != nil {
		return nil, nil, err
	}
	events, marks := make([]stored, 0, len(obs)), make([]ledger.Mark, 0, len(obs))
	for i := range obs {
		if !known[i] {
			events, marks = append(events, storedOf(&obs[i], rows[i], at)), append(marks, ledger.MarkOf(&obs[i].Event))
		}
	}
	steps, err := countEvents(ctx, tx, events, marks)
	if err != nil {
		return nil, nil, err
	}
	if err := steps.keep(ctx, tx); err != nil {
		return nil, nil, err
	}
	scratch := make([]byte, 0, 512)
	for i := range events {
		events[i].crc = events[i].checksum(scratch)
	}
	if err := writePacks(ctx, tx, events); err != nil {
		return nil, nil, err
	}
	return known, rows, l.ids.keepUp(ctx, tx, len(events), l.mostWaiting)
}

// admit reports which observations are duplicates, and returns the row of each. It registers the IDs of the new ones,
// numbering them from row.
func (l *Ledger) admit(ctx context.Context, tx *sql.Tx, obs []analysis.Observation, row int64) (known []bool, rows []int64, err error) {
	for i := range obs {
		if !skim.Valid(obs[i].Body) {
			return nil, nil, fmt.Errorf("event %s is not JSON", obs[i].Event.ID)
		}
	}
	rowOf, err := l.ids.seek(ctx, tx, soughtIDs(obs)...)
	if err != nil {
		return nil, nil, err
	}
	known, rows = make([]bool, len(obs)), make([]int64, len(obs))
	for i := range obs {
		o := &obs[i]
		if rows[i] = rowOf(o.Event.ID); rows[i] == 0 && o.Formerly != "" {
			if rows[i], err = l.formerly(ctx, tx, o, rowOf(o.Formerly)); err != nil {
				return nil, nil, err
			}
		}
		if known[i] = rows[i] != 0; !known[i] {
			l.ids.add(o.Event.ID, row)
			rows[i] = row
			row++
		}
	}
	return known, rows, nil
}

// soughtIDs returns the IDs under which the observations may be stored.
func soughtIDs(obs []analysis.Observation) []string {
	sought := make([]string, 0, len(obs))
	for i := range obs {
		if sought = append(sought, obs[i].Event.ID); obs[i].Formerly != "" {
			sought = append(sought, obs[i].Formerly)
		}
	}
	return sought
}

// formerly returns the row at which an earlier release imported o under the ID o.Formerly, or 0. The argument taken is the
// row of the event with that ID, or 0. An old event matches only one observation; others with the same old ID count as
// new.
func (l *Ledger) formerly(ctx context.Context, tx *sql.Tx, o *analysis.Observation, taken int64) (row int64, err error) {
	if taken != 0 {
		r, err := tx.ExecContext(ctx, "INSERT INTO formerly (old, id) VALUES (?, ?) ON CONFLICT DO NOTHING", o.Formerly, o.Event.ID)
		if err != nil {
			return 0, err
		}
		if n, err := r.RowsAffected(); err != nil || n > 0 {
			return taken, err
		}
	}
	var old sql.NullString
	if err := tx.QueryRowContext(ctx, "SELECT (SELECT old FROM formerly WHERE id = ?)", o.Event.ID).Scan(&old); err != nil || !old.Valid {
		return 0, err
	}
	rowOf, err := l.ids.seek(ctx, tx, old.String)
	if err != nil {
		return 0, err
	}
	return rowOf(old.String), nil
}

// Named reports whether the ledger has events with the content-derived IDs that earlier releases assigned.
func (l *Ledger) Named(ctx context.Context) (yes bool, err error) {
	err = l.transact(ctx, func(tx *sql.Tx) error {
		if err := l.ids.load(ctx, tx); err != nil {
			return err
		}
		for id := range l.ids.waiting {
			if yes = strings.HasPrefix(id, "obs-"); yes {
				return nil
			}
		}
		return tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM event_id WHERE id >= 'obs-' AND id < 'obs.')").Scan(&yes)
	})
	return yes, err
}

// Relay stores journal events, in order, together with the position reached, in one transaction. It skips
// duplicates. After [Ledger.Refer], it stores job events as references instead of copies.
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
				l.steps = nil // the cache may include rolled-back events
				return err
			}
			rest = rest[n:]
		}
		_, err := tx.ExecContext(ctx,
			"INSERT INTO cursor (source, epoch, seq) VALUES ('journal', ?, ?) ON CONFLICT (source) DO UPDATE SET epoch = excluded.epoch, seq = excluded.seq",
			int64(to.Epoch), int64(to.Seq))
		return err
	})
}

// relayOthers stores copies of journal events.
func (l *Ledger) relayOthers(ctx context.Context, tx *sql.Tx, at time.Time, events []entropy.Event, _ uint64) error {
	obs := make([]analysis.Observation, len(events))
	for i := range events {
		body, err := json.Marshal(&events[i])
		if err != nil {
			return fmt.Errorf("encode event %s: %w", events[i].ID, err)
		}
		obs[i] = analysis.Observation{Event: events[i], Body: body, Origin: Origin}
	}
	_, _, err := l.insert(ctx, tx, at, obs)
	return err
}

// Relayed returns the journal position up to which events have been relayed, or zero if none have.
func (l *Ledger) Relayed(ctx context.Context) (p entropy.Position, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT epoch, seq FROM cursor WHERE source = 'journal'").Scan(&p.Epoch, &p.Seq)
	if errors.Is(err, sql.ErrNoRows) {
		return entropy.Position{}, nil
	}
	return p, l.classify(err)
}

func limit(n int) int {
	if n <= 0 {
		return 100
	}
	return min(n, entropy.MaxIngest)
}

// DeadItems returns up to n dead letters with IDs greater than after, oldest first.
func (l *Ledger) DeadItems(ctx context.Context, after int64, n int) ([]analysis.DeadItem, error) {
	return l.dead(ctx, "id > ? ORDER BY id LIMIT ?", after, limit(n))
}

// CountDead returns how many dead letters there are.
func (l *Ledger) CountDead(ctx context.Context) (n int64, err error) {
	err = l.r.QueryRowContext(ctx, "SELECT count(*) FROM dead_letter").Scan(&n)
	return n, err
}

// DeadItem returns the dead letter with the given ID, or CodeNotFound.
func (l *Ledger) DeadItem(ctx context.Context, id int64) (analysis.DeadItem, error) {
	all, err := l.dead(ctx, "id = ?", id)
	if err == nil && len(all) == 0 {
		err = noLetter(id)
	}
	if err != nil {
		return analysis.DeadItem{}, err
	}
	return all[0], nil
}

func noLetter(id int64) error {
	return entropy.Errorf(entropy.CodeNotFound, "dead letter %d not found", id).WithHint("list them with: entropy ledger dead ls")
}

func (l *Ledger) dead(ctx context.Context, where string, args ...any) ([]analysis.DeadItem, error) {
	rows, err := l.r.QueryContext(ctx, "SELECT id, received_at, origin, reason, raw, times, equal FROM dead_letter WHERE "+where, args...)
	if err != nil {
		return nil, l.classify(err)
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	all := []analysis.DeadItem{}
	for rows.Next() {
		var d analysis.DeadItem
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

// Revive deletes a dead letter and records obs in its place, unless obs is nil. It reports whether obs was a
// duplicate, and returns CodeNotFound if there is no such dead letter.
func (l *Ledger) Revive(ctx context.Context, at time.Time, id int64, obs *analysis.Observation) (known bool, err error) {
	err = l.write(ctx, func(tx *sql.Tx) error {
		r, err := tx.ExecContext(ctx, "DELETE FROM dead_letter WHERE id = ?", id)
		if err != nil {
			return err
		}
		if n, err := r.RowsAffected(); err != nil || n == 0 {
			return errors.Join(err, noLetter(id))
		}
		if obs == nil {
			return execEach(ctx, tx, id, "DELETE FROM dead_supply WHERE letter = ? AND import = 0")
		}
		suppliers, err := selectNumbers(ctx, tx, "DELETE FROM dead_supply WHERE letter = ? RETURNING import", id)
		if err != nil {
			return err
		}
		if known = true; suppliers == nil {
			suppliers = []int64{unbatched}
		}
		for _, by := range suppliers {
			results, err := l.insertFor(ctx, tx, by, at, []analysis.Observation{*obs}, nil)
			if err != nil {
				return err
			}
			known = known && results[0].Status == analysis.IngestDuplicate
		}
		return nil
	})
	return known, err
}
