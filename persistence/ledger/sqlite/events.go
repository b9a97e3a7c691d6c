package sqlite

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// Events returns a page of the events that match f, in row order.
func (l *Ledger) Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error) {
	through, err := l.Last(ctx) // rows added after this belong to the next page
	if err != nil {
		return analysis.LedgerPage{}, err
	}
	page, err := l.copied(ctx, &f, int64(through))
	if err != nil {
		return page, err
	}
	if n := len(page.Entries); n == limit(f.Limit) {
		through = page.Entries[n-1].Row
	}
	var facts []analysis.LedgerEntry
	var unread error
	err = l.eachFact(ctx, &f, int64(through), func(a fact) bool {
		var e analysis.LedgerEntry
		if e, unread = a.entry(f.Decoded); unread != nil {
			return false
		}
		facts = append(withRoom(facts, &f, through), e)
		return len(facts) < limit(f.Limit)
	})
	if err = cmp.Or(err, unread); len(facts) > 0 && err == nil {
		facts = append(facts, page.Entries...)
		slices.SortFunc(facts, func(a, b analysis.LedgerEntry) int { return cmp.Compare(a.Row, b.Row) })
		page.Entries = facts[:min(len(facts), limit(f.Limit))]
		page.Next = page.Entries[len(page.Entries)-1].Row
	}
	return page, err
}

// Copies is like [Ledger.Events], but omits the events of jobs and the rows after the given one. It never reads the
// journal, so a filter by time is cheap however many jobs there are.
func (l *Ledger) Copies(ctx context.Context, f entropy.LedgerFilter, through uint64) (analysis.LedgerPage, error) {
	return l.copied(ctx, &f, int64(through))
}

// copied returns a page of the events that the ledger stores itself, up to and including the given row. It omits those
// that are only references to the journal.
func (l *Ledger) copied(ctx context.Context, f *entropy.LedgerFilter, through int64) (analysis.LedgerPage, error) {
	page := analysis.LedgerPage{Entries: []analysis.LedgerEntry{}, Next: f.After}
	err := l.eachStored(ctx, f, through, func(s *stored) bool {
		page.Entries, page.Next = append(withRoom(page.Entries, f, uint64(through)), s.entry()), uint64(s.row)
		return len(page.Entries) < limit(f.Limit)
	})
	return page, err
}

// withRoom preallocates space for the rest of the page once it has 32 entries.
func withRoom(entries []analysis.LedgerEntry, f *entropy.LedgerFilter, through uint64) []analysis.LedgerEntry {
	const long = 32
	if len(entries) != long {
		return entries
	}
	return slices.Grow(entries, min(limit(f.Limit)-long, int(through-entries[long-1].Row)))
}

// eachStored passes each packed event that matches f, up to and including the given row, to a callback until that
// returns false. The event is valid only during the call.
func (l *Ledger) eachStored(ctx context.Context, f *entropy.LedgerFilter, through int64, do func(*stored) bool) error {
	query, args := packsOf(f)
	return l.classify(eachPack(ctx, l.r, query, args, func(pack []stored) bool {
		for i := range pack {
			if s := &pack[i]; s.row > through || s.matches(f) && !do(s) {
				return false
			}
		}
		return true
	}))
}

// maxNames is the maximum number of names that a query looks up in the table mention, which indexes events by entity
// and type. A query with more names scans all events instead.
const maxNames = 64

// packsOf returns the query for the packs (database rows that each hold many events) that may contain a match for f,
// oldest first.
func packsOf(f *entropy.LedgerFilter) (query string, args []any) {
	w, from := new(ledger.Where), "pack"
	if sought := namesOf(f); len(sought) > 0 && len(sought) <= maxNames {
		// SQLite merges the SELECTs lazily, so a page reads only as much of the index as it needs.
		selects := make([]string, len(sought))
		for i, name := range sought {
			selects[i], args = "SELECT row FROM mention WHERE name = ? AND row > ?", append(args, name, int64(f.After))
		}
		from = "(" + strings.Join(selects, " UNION ") + " ORDER BY row LIMIT -1) CROSS JOIN pack USING (row)"
	} else {
		w.And("row > ?", int64(f.After))
	}
	if !f.From.IsZero() {
		w.And("latest >= ?", f.From.UnixMicro())
	}
	if !f.To.IsZero() {
		w.And("earliest < ?", f.To.UnixMicro())
	}
	if f.CorrelationID != "" {
		w.And("instr(heads, ?)", []byte(f.CorrelationID))
	}
	return "SELECT heads, bodies FROM " + from + " WHERE " + w.String() + " ORDER BY row", append(args, w.Args...)
}

// namesOf returns the entity or event types to look up in the index table mention. Every pack of events that contains a
// match for f is indexed under at least one of them. If it returns none, every pack must be scanned.
func namesOf(f *entropy.LedgerFilter) (sought []string) {
	if f.Entity != "" {
		return []string{f.Entity}
	}
	for _, t := range f.Types {
		if strings.HasSuffix(t, ".") {
			t = family(t)
		}
		sought = append(sought, t)
	}
	return sought
}

func (s *stored) matches(f *entropy.LedgerFilter) bool {
	return s.row > int64(f.After) && (f.Entity == "" || f.Entity == s.entity) && (f.CorrelationID == "" || f.CorrelationID == s.correlation) &&
		(f.From.IsZero() || s.ts >= f.From.UnixMicro()) && (f.To.IsZero() || s.ts < f.To.UnixMicro()) && selectsType(f, s.typ)
}

func selectsType(f *entropy.LedgerFilter, typ string) bool {
	return len(f.Types) == 0 || slices.ContainsFunc(f.Types, func(t string) bool {
		return t == typ || strings.HasSuffix(t, ".") && strings.HasPrefix(typ, t)
	})
}
