package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// Facts is the journal, from which the ledger reads job events instead of storing copies.
type Facts interface {
	// Events returns events after a position, oldest first, and does not wait.
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
	// Epoch returns the epoch of the running control plane.
	Epoch() uint64
	// Contains reports whether pos is part of the journal's history.
	Contains(pos entropy.Position) bool
	// Removed returns the seq up to which events have been pruned.
	Removed() uint64
}

// Origin is the origin recorded for events from the journal.
const Origin = analysis.OriginJournal

// jobTypes is the type prefix of the events that are stored as references.
const jobTypes = entropy.KindJob + "."

func (l *Ledger) ofJob(e *entropy.Event) bool {
	return l.facts != nil && strings.HasPrefix(e.Type, jobTypes)
}

// span is a range of ledger rows that refer to consecutive journal events.
type span struct {
	row, n   int64  // the last row and the number of rows
	seq      uint64 // the journal seq of the last event
	received time.Time
}

func (s *span) before() int64 { return s.row - s.n }

// Refer makes the ledger store references to the journal's job events from now on, instead of copies. It drops
// references to events that the journal no longer contains, as after a restore; the relay then delivers their
// replacements. Call it before any other method.
func (l *Ledger) Refer(ctx context.Context, f Facts) error {
	l.facts = f
	return l.transact(ctx, func(tx *sql.Tx) error {
		var stale []int64
		var last entropy.Position
		rows, err := tx.QueryContext(ctx, "SELECT row, epoch, seq FROM referred ORDER BY row DESC")
		if err != nil {
			return err
		}
		for rows.Next() {
			var row int64
			if err := rows.Scan(&row, &last.Epoch, &last.Seq); err != nil {
				return errors.Join(err, rows.Close()) //nolint:sqlclosecheck // it is closed before anything is written
			}
			if f.Contains(last) {
				break
			}
			stale, last = append(stale, row), entropy.Position{}
		}
		if err := errors.Join(rows.Err(), rows.Close()); err != nil || len(stale) == 0 {
			return err
		}
		// Reserve the dropped row numbers: followers have already passed them, and would skip new events that reused them.
		if _, err := tx.ExecContext(ctx, reserveRows); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "DELETE FROM referred WHERE row >= ?", stale[len(stale)-1]); err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "UPDATE cursor SET epoch = ?, seq = ? WHERE source = 'journal'", int64(last.Epoch), int64(last.Seq))
		return err
	})
}

// relayJobs counts consecutive job events from the journal and stores references to them.
func (l *Ledger) relayJobs(ctx context.Context, tx *sql.Tx, at time.Time, events []entropy.Event, epoch uint64) error {
	var known, copied int64
	if err := tx.QueryRowContext(ctx,
		`SELECT (SELECT coalesce(max(seq), 0) FROM referred), (SELECT coalesce(max(seq), 0) FROM cursor WHERE source = 'copied')`).Scan(&known, &copied); err != nil {
		return err
	}
	count := tally{}
	fresh := 0 // the length of the current run of new events
	refer := func(upto int) error {
		if fresh == 0 {
			return nil
		}
		_, err := tx.ExecContext(ctx, "INSERT INTO referred (row, n, seq, epoch, received_at) VALUES ("+nextRow+" + ?1 - 1, ?1, ?2, ?3, ?4)",
			fresh, int64(events[upto-1].Seq), int64(epoch), at.UnixMicro())
		fresh = 0
		return err
	}
	for i := range events {
		e := &events[i]
		is := int64(e.Seq) <= known
		if !is && int64(e.Seq) <= copied {
			var err error
			if is, err = l.ids.has(ctx, tx, e.ID); err != nil {
				return err
			}
		}
		if is {
			if err := refer(i); err != nil {
				return err
			}
			continue
		}
		m := ledger.MarkOf(e)
		prev, err := l.steps.before(ctx, l.facts, e)
		if err != nil {
			return err
		}
		count.add(&m, prev)
		fresh++
	}
	return errors.Join(refer(len(events)), count.addToTables(ctx, tx))
}

// nextRow is a SQL expression for the next row number to assign.
const nextRow = `(SELECT max((SELECT coalesce(max(row), 0) FROM pack), (SELECT coalesce(max(row), 0) FROM referred),
	(SELECT coalesce(max(seq), 0) FROM cursor WHERE source = 'numbered')) + 1)`

// reserveRows is a statement that prevents the reuse of the row numbers assigned so far.
const reserveRows = "INSERT OR REPLACE INTO cursor (source, epoch, seq) VALUES ('numbered', 0, " + nextRow + " - 1)"

// steps caches the last step of each unfinished job.
type steps map[string]string

// maxSteps limits the size of the steps cache. Other jobs are looked up in the journal.
const maxSteps = 1 << 16

// before returns the step that precedes e in its job, and caches e's own step. It returns "" if e is the job's
// first event or the previous one has been pruned.
func (s *steps) before(ctx context.Context, f Facts, e *entropy.Event) (string, error) {
	prev, known := (*s)[e.EntityID]
	switch {
	case e.Version == 1:
		return "", nil
	case e.Version == 2:
		prev = entropy.JobSubmitted
	case !known:
		page, err := f.Events(ctx, entropy.EventFilter{Entity: e.EntityID, Limit: entropy.MaxBatch})
		if err != nil {
			return "", err
		}
		for i := range page.Events {
			if page.Events[i].Version == e.Version-1 {
				prev = page.Events[i].Step()
			}
		}
	}
	switch e.Type {
	case entropy.JobSucceeded, entropy.JobFailed, entropy.JobCanceled:
		delete(*s, e.EntityID)
		return prev, nil
	}
	if *s == nil || len(*s) >= maxSteps {
		*s = make(steps)
	}
	(*s)[e.EntityID] = e.Step()
	return prev, nil
}

// span returns the first span that matches a SQL condition, or nil if there is none.
func (l *Ledger) span(ctx context.Context, where string, arg int64) (*span, error) {
	var s span
	var at int64
	err := l.r.QueryRowContext(ctx, "SELECT row, n, seq, received_at FROM referred WHERE "+where+" LIMIT 1", arg).Scan(&s.row, &s.n, &s.seq, &at)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	s.received = time.UnixMicro(at).UTC()
	return &s, l.classify(err)
}

// fact is a journal event with its ledger row.
type fact struct {
	row      int64
	received time.Time
	event    *entropy.Event
}

func (a *fact) entry(decoded bool) (e analysis.LedgerEntry, err error) {
	e = analysis.LedgerEntry{Row: uint64(a.row), ReceivedAt: a.received, Origin: Origin}
	if decoded {
		e.Decoded = a.event
		return e, nil
	}
	e.Event, err = json.Marshal(a.event)
	return e, err
}

// eachFact passes each referenced journal event that matches f, up to and including the given row, to a callback until
// that returns false.
func (l *Ledger) eachFact(ctx context.Context, f *entropy.LedgerFilter, through int64, do func(fact) bool) error {
	if l.facts == nil || !selectsJobs(f) {
		return nil
	}
	s, err := l.span(ctx, "row > ? ORDER BY row", int64(f.After))
	if err != nil || s == nil {
		return err
	}
	q := entropy.EventFilter{Entity: f.Entity, Limit: entropy.MaxBatch, After: entropy.Position{Epoch: l.facts.Epoch()}}
	if len(f.Types) == 1 {
		q.Type = f.Types[0]
	}
	q.After.Seq = max(s.seq-uint64(s.n)+uint64(max(0, int64(f.After)-s.before())), l.facts.Removed())
	for {
		page, err := l.facts.Events(ctx, q)
		if err != nil {
			return err
		}
		for i := range page.Events {
			e := &page.Events[i]
			if e.Seq > s.seq {
				if s, err = l.span(ctx, "seq >= ? ORDER BY seq", int64(e.Seq)); err != nil || s == nil {
					return err
				}
			}
			row := s.row - int64(s.seq-e.Seq)
			switch {
			case row <= s.before(): // this event is stored in a pack, not as a reference
				continue
			case row > through:
				return nil
			case selects(f, e) && !do(fact{row, s.received, e}):
				return nil
			}
		}
		if page.Next.Seq <= q.After.Seq {
			return nil
		}
		q.After.Seq = page.Next.Seq
	}
}

// selectsJobs reports whether a filter may select events of jobs.
func selectsJobs(f *entropy.LedgerFilter) bool {
	kind, _ := entropy.SplitEntity(f.Entity)
	return (kind == "" || kind == entropy.KindJob) &&
		(len(f.Types) == 0 || slices.ContainsFunc(f.Types, func(t string) bool { return strings.HasPrefix(t, jobTypes) }))
}

func selects(f *entropy.LedgerFilter, e *entropy.Event) bool {
	return (f.CorrelationID == "" || f.CorrelationID == e.CorrelationID) &&
		(f.From.IsZero() || !e.TS.Before(f.From)) && (f.To.IsZero() || e.TS.Before(f.To)) && selectsType(f, e.Type)
}

// Owes returns the journal seq up to which events may be pruned, because the named follower and mirror have both
// received them. A follower or mirror that does not exist imposes no limit.
func (l *Ledger) Owes(ctx context.Context, name, mirror string) (seq uint64, err error) {
	var row int64
	if err := l.r.QueryRowContext(ctx, `SELECT coalesce(min(row), ?1) FROM (
		SELECT seq AS row FROM cursor WHERE source = ?2 UNION ALL SELECT sent FROM mirror WHERE name = ?3)`,
		int64(math.MaxInt64), follower+name, mirror).Scan(&row); err != nil {
		return 0, l.classify(err)
	}
	s, err := l.span(ctx, "row > ? ORDER BY row", row)
	if err != nil || s == nil {
		return math.MaxInt64, err
	}
	return s.seq - uint64(s.n) + uint64(max(0, row-s.before())), nil
}
