package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// extraction takes the events of a [rewindPlan] out of the ledger, with their counts, findings and history. It stages
// those that still have a supplier.
type extraction struct {
	l       *Ledger
	tx      *sql.Tx
	at      time.Time
	plan    *rewindPlan
	dropped int64 // the import that is removed, or 0
	early   int64 // the import that is backfilled, or 0

	findings   *imports.Withdrawal
	adoptions  []stored // those that are taken out and not yet stored again, oldest first
	taken      imports.Rows
	moved      int64
	deliveries imports.Deliveries
	counts     tally
	cases      map[string]*caseStep // the cases that lose events
	history    []recall.Entry
	through    uint64 // the last row that history covers
}

func (l *Ledger) newExtraction(tx *sql.Tx, at time.Time) *extraction {
	return &extraction{l: l, tx: tx, at: at, plan: &rewindPlan{scope: map[string]bool{}, changed: map[string]bool{}, staying: map[string]bool{}},
		findings: imports.NewWithdrawal(), deliveries: imports.Deliveries{}, counts: tally{}, cases: map[string]*caseStep{}}
}

func (x *extraction) run(ctx context.Context) (err error) {
	if _, err := x.tx.ExecContext(ctx, reserveRows); err != nil {
		return err
	}
	if x.history, x.through, err = readHistory(ctx, x.tx); err != nil && !errors.Is(err, errBlob) { // a damaged history is rebuilt when it is next used
		return err
	}
	if err := x.takeExpired(ctx); err != nil {
		return err
	}
	if err := x.plan.survey(ctx, x.tx, x.dropped, x.early); err != nil || x.early != 0 && !x.plan.moves {
		return err
	}
	x.findings.Staying = x.plan.staying
	if err := x.takeExpiredFindings(ctx); err != nil {
		return err
	}
	if err := walkPacks(ctx, x.tx, x.plan.from, func(pack []stored, s supplies) error { return x.takeFrom(ctx, pack, s) }); err != nil {
		return err
	}
	x.taken = imports.Union(x.taken)
	if err := cutSupplies(ctx, x.tx, x.taken); err != nil {
		return err
	}
	if err := x.counts.subtractFromTables(ctx, x.tx); err != nil {
		return err
	}
	return x.refill(ctx)
}

// takeExpired takes the counts of the removed rows that retention has already deleted.
func (x *extraction) takeExpired(ctx context.Context) error {
	var spans imports.Rows
	if err := eachRow(ctx, x.tx, "SELECT first, last, counts FROM expired WHERE first >= ?", []any{x.plan.from}, func(rows *sql.Rows) error {
		var s imports.Span
		var counts sql.RawBytes
		if err := rows.Scan(&s.First, &s.Last, &counts); err != nil || !x.plan.gone.Has(s.First) {
			return err
		}
		spans = append(spans, s)
		return x.counts.addEncoded(counts)
	}); err != nil {
		return err
	}
	for k := range x.counts {
		x.findings.TakeExpired(k.entity)
		x.plan.scope[imports.KindOf(k.entity)] = true
	}
	for _, s := range spans {
		if err := execEach(ctx, x.tx, s.First, "DELETE FROM expired WHERE first = ?"); err != nil {
			return err
		}
	}
	return x.note(ctx, &stored{}, imports.Removal{Rows: imports.Union(spans)})
}

// takeExpiredFindings takes the findings that only the history still has.
func (x *extraction) takeExpiredFindings(ctx context.Context) error {
	oldest, _, err := packFrom(ctx, x.tx, 0)
	if err != nil {
		return err
	}
	var r imports.Removal
	for i := range x.history {
		var e entropy.Event
		h, row := &x.history[i], int64(x.history[i].Row)
		expired := row > x.plan.from && (oldest == nil || row < oldest[0].row)
		if expired && h.Series.Kind == recall.Analyzer && skim.Event(h.Event, &e) == nil && x.findings.Withdraws(&e) {
			r.Rows.Add(row)
			r.IDs = append(r.IDs, h.ID)
		}
	}
	return x.note(ctx, &stored{}, r)
}

// takeFrom rewrites a pack without the events and findings that are taken out.
func (x *extraction) takeFrom(ctx context.Context, pack []stored, supplied supplies) error {
	var r imports.Removal
	var rest []stored
	again := map[int64][]*chunk{} // by queue
	for i := range pack {
		switch s := &pack[i]; {
		case imports.External(s.origin) && x.plan.takes(s):
			x.uncount(s)
			q := x.queueOf(s.row)
			again[q] = requeue(again[q], s, slices.DeleteFunc(supplied.of(s.row), func(by int64) bool { return by == x.dropped && by != unbatched }))
		case x.plan.movesAdoption(s):
			x.adoptions = append(x.adoptions, *s)
		case s.origin != "analyzer" || !x.findings.Withdraws(s.event()):
			rest = append(rest, *s)
			continue
		default:
			x.findings.Note(s.event(), time.UnixMicro(s.received))
		}
		r.Rows.Add(pack[i].row)
		r.IDs = append(r.IDs, pack[i].id)
	}
	if len(r.IDs) == 0 {
		return nil
	}
	for id, chunks := range again {
		for _, c := range chunks {
			if err := c.stage(ctx, x.tx, id); err != nil {
				return err
			}
		}
	}
	last := &pack[len(pack)-1]
	gone := removal{ids: arguments(r.IDs), mentions: appendMentions(nil, pack), packs: []any{last.row}, rest: rest}
	if err := gone.apply(ctx, x.tx); err != nil {
		return err
	}
	return x.note(ctx, last, r)
}

// queueOf returns the import under which a taken row is staged.
func (x *extraction) queueOf(row int64) int64 {
	switch {
	case x.early != 0 && x.plan.gone.Has(row):
		return x.early
	case x.plan.merges && x.plan.matched.Has(row):
		return superseded
	}
	return requeued
}

// requeue adds an event to chunks that each have one set of suppliers, unless it has no supplier.
func requeue(chunks []*chunk, s *stored, by []int64) []*chunk {
	if len(by) == 0 {
		return chunks
	}
	if len(chunks) == 0 || !slices.Equal(chunks[len(chunks)-1].Suppliers, by) {
		chunks = append(chunks, &chunk{Suppliers: by})
	}
	c := chunks[len(chunks)-1]
	c.events = append(c.events, *s)
	return chunks
}

func (x *extraction) uncount(s *stored) {
	e := s.event()
	x.findings.Take(e)
	if !x.plan.gone.Has(s.row) {
		x.moved++
		x.deliveries.Add(e, time.UnixMicro(s.received).UTC())
	}
	if m := ledger.MarkOf(e); m.Entity != "" {
		if x.counts.add(&m, strings.Clone(s.prev)); m.Case != "" && x.cases[m.Case] == nil {
			x.cases[m.Case] = new(caseStep)
		}
	}
}

// note records removed rows. last is the final event of the pack that held them.
func (x *extraction) note(ctx context.Context, last *stored, r imports.Removal) error {
	if len(r.Rows) == 0 {
		return nil
	}
	r.At, x.taken = x.at, append(x.taken, r.Rows...)
	_, err := x.tx.ExecContext(ctx, "INSERT INTO removed (at, pack, received_at, removal) VALUES (?, ?, ?, ?)",
		x.at.UnixMicro(), last.row, last.received, jsonText(r))
	return err
}

// refill restores what the taken events had displaced: the newest step of each case, and older events in the history.
func (x *extraction) refill(ctx context.Context) error {
	older := recall.New(x.l.limits, nil)
	summarized := x.through >= uint64(x.plan.from)
	if !summarized && len(x.cases) == 0 {
		return nil
	}
	if err := eachPack(ctx, x.tx, "SELECT heads, bodies FROM pack ORDER BY row", nil, func(pack []stored) bool {
		for i := range pack {
			s := &pack[i]
			if c := x.cases[s.correlation]; c != nil && s.ts >= c.ts {
				if m := ledger.MarkOf(s.event()); m.Case == s.correlation {
					*c = caseStep{strings.Clone(m.Step), s.ts, s.row, true}
				}
			}
			if summarized && uint64(s.row) <= x.through && imports.External(s.origin) && x.plan.scope[imports.KindOf(s.entity)] {
				entry := s.entry()
				older.Add(&entry)
			}
		}
		return true
	}); err != nil {
		return err
	}
	for id := range x.cases {
		if err := execEach(context.WithoutCancel(ctx), x.tx, id, "DELETE FROM case_step WHERE id = ?"); err != nil {
			return err
		}
	}
	if err := (&counter{tx: x.tx, cases: x.cases}).keepCases(ctx); err != nil || !summarized {
		return err
	}
	all := append(slices.DeleteFunc(x.history, func(e recall.Entry) bool { return x.taken.Has(int64(e.Row)) }), older.Entries()...)
	slices.SortFunc(all, func(a, b recall.Entry) int { return cmp.Compare(a.Row, b.Row) })
	blob, err := encodeHistory(recall.New(x.l.limits, slices.CompactFunc(all, func(a, b recall.Entry) bool { return a.Row == b.Row })).Entries())
	if err != nil {
		return err
	}
	return execEach(ctx, x.tx, blob, "UPDATE history SET entries = ?")
}
