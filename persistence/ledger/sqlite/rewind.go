package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// rewindPlan says which events a removal or replacement takes out of the ledger.
//
// Transitions and findings depend on the order of arrival. Later imports that share a source or an entity kind with the
// removed events are therefore taken out too, and stored again after the replacement. That is not done if live events are
// among them, because the analyzer tells a live source by its times of arrival.
type rewindPlan struct {
	from    int64           // the first row that may be taken out
	former  []int64         // the row of each record of the replacement, or 0 if it is new
	matched imports.Rows    // the rows that have the IDs of the replacement
	gone    imports.Rows    // the rows that are removed or overwritten
	pinned  imports.Rows    // the rows that the replacement matches by a former ID; if moved, they would be stored twice
	scope   map[string]bool // the affected kinds and sources, as "KIND:*" and "source:NAME"
	changed map[string]bool // the entities and kinds that gain, lose or change a stored event
	merges  bool            // the replacement overwrites single events, so it is merged by time with those between them
	moves   bool            // later events in scope are stored again
	staying map[string]bool // the entities, kinds and sources of the later events that stay in place
}

// rewind removes the import old, stores the staged import fresh, and records an audit event. Either may be nil.
func (l *Ledger) rewind(ctx context.Context, tx *sql.Tx, at time.Time, old, fresh *importRow) (c analysis.ImportChange, err error) {
	if err := l.ids.moveAll(ctx, tx); err != nil {
		return c, err
	}
	x := l.newExtraction(tx, at)
	plan := x.plan
	audit := imports.RemovedAttrs{By: core.PrincipalFrom(ctx).String(), File: cmp.Or(old, fresh).File}
	if fresh != nil {
		audit.ReplacedBy, plan.merges = fresh.ID, old == nil
		if err := plan.addOverwritten(ctx, tx, &l.ids, fresh.ID, compareAt(at, imports.Tolerance{Source: fresh.DefaultSource})); err != nil {
			return c, err
		}
	}
	if old != nil {
		x.dropped = old.ID
		if c.Kept, err = plan.addImport(ctx, tx, old, fresh); err != nil {
			return c, err
		}
	}
	if len(plan.gone) > 0 {
		plan.from = plan.gone[0].First
		if err := x.run(ctx); err != nil {
			return c, err
		}
	}
	if old != nil {
		if err := deleteImport(ctx, tx, old.ID); err != nil {
			return c, err
		}
	}
	audit.ID, audit.Removed, audit.Kept = cmp.Or(old, fresh).ID, plan.gone.Len(), c.Kept
	return x.finish(ctx, imports.RemovedType, &audit, audit.ReplacedBy)
}

// finish records the audit event, and stores the staged events: those of the import first, and then the requeued ones.
func (x *extraction) finish(ctx context.Context, typ string, audit *imports.RemovedAttrs, first int64) (analysis.ImportChange, error) {
	audit.Findings, audit.Moved, audit.Backlog = x.findings.Count, x.moved, len(x.plan.gone) > 0 && !x.plan.moves
	audit.Reanalyzed, audit.Withdrawn, audit.Deliveries = slices.Sorted(maps.Keys(x.plan.scope)), x.findings.Reported(), x.deliveries
	err := x.l.recordOwn(ctx, x.tx, x.at, append(x.findings.Ends(x.at),
		entropy.Event{Type: typ, EntityID: fmt.Sprint("import:", audit.ID), Attrs: []byte(jsonText(audit))}))
	if err == nil {
		err = x.storeStaged(ctx, first)
	}
	return audit.ImportChange, err
}

// recordOwn completes and stores the events of a rewind.
func (l *Ledger) recordOwn(ctx context.Context, tx *sql.Tx, at time.Time, events []entropy.Event) error {
	obs := make([]analysis.Observation, len(events))
	for i := range events {
		e := &events[i]
		e.ID, e.TS, e.Source, e.Schema = entropy.NewID(), at, entropy.Source{System: "entropy"}, analysis.EntropySchema
		obs[i] = analysis.Observation{Event: *e, Body: []byte(jsonText(e)), Origin: imports.Origin}
	}
	_, _, err := l.insert(ctx, tx, at, obs)
	return err
}

func (p *rewindPlan) widen(e *entropy.Event) {
	p.scope[imports.KindOf(e.EntityID)], p.scope[imports.SourceOf(e)] = true, true
}

func (p *rewindPlan) change(entity string) {
	p.changed[strings.Clone(entity)], p.changed[imports.KindOf(entity)] = true, true
}

// addOverwritten adds the stored events that differ from the staged records of an import.
func (p *rewindPlan) addOverwritten(ctx context.Context, tx *sql.Tx, index *ids, id int64, differs comparison) error {
	seen := map[int64]bool{}
	err := eachChunk(ctx, tx, id, func(c *chunk) error {
		obs := c.observations()
		rowOf, err := index.seek(ctx, tx, soughtIDs(obs)...)
		if err != nil {
			return err
		}
		rows := make([]int64, len(obs))
		for i := range obs {
			p.widen(&obs[i].Event)
			rows[i] = cmp.Or(rowOf(obs[i].Event.ID), rowOf(obs[i].Formerly))
		}
		p.former = append(p.former, rows...)
		return eachDuplicate(ctx, tx, rows, func(i int, s *stored, _ []int64) {
			if s.id != obs[i].Event.ID {
				p.pinned.Add(s.row)
			} else if !seen[s.row] && imports.External(s.origin) && differs(s, &obs[i]) != "" {
				p.gone.Add(s.row)
				p.change(obs[i].Event.EntityID)
			}
			seen[s.row] = true
			p.matched.Add(s.row)
		})
	})
	p.gone, p.pinned, p.matched = imports.Union(p.gone), imports.Union(p.pinned), imports.Union(p.matched)
	return err
}

// addImport adds the rows that only one import supplied. It returns how many of that import's rows remain.
func (p *rewindPlan) addImport(ctx context.Context, tx *sql.Tx, old, fresh *importRow) (kept int64, err error) {
	own, err := suppliedRows(ctx, tx, "import = ?", old.ID)
	if err != nil {
		return 0, err
	}
	if fresh != nil && fresh.File != old.File && len(own) > 0 && own.Minus(p.matched).Len() == own.Len() { // probably a mistyped ID
		return 0, entropy.Errorf(entropy.CodeInvalid, "%s shares no event with import %d (%s), so nothing was replaced", fresh.File, old.ID, old.File).
			WithHint("check the ID; if it is right, remove that import, and then import this file without --replace")
	}
	others, err := suppliedRows(ctx, tx, "import != ?", old.ID)
	p.gone = imports.Union(p.gone, own.Minus(others))
	return own.Minus(p.gone).Len(), err
}

// survey reads the rows from the first removed one, completes the scope, and decides whether later events move.
func (p *rewindPlan) survey(ctx context.Context, tx *sql.Tx, dropped, early int64) error {
	open, err := selectNumbers(ctx, tx, "SELECT id FROM import WHERE result IS NULL AND id NOT IN (?, ?)", dropped, early)
	if err != nil {
		return err
	}
	isLive := func(by int64) bool { return by == unbatched || slices.Contains(open, by) }
	live := map[[2]string]bool{} // by kind and source
	err = walkPacks(ctx, tx, p.from, func(pack []stored, supplied supplies) error {
		for i := range pack {
			switch s := &pack[i]; {
			case p.gone.Has(s.row):
				p.widen(s.event())
				p.change(s.entity)
			case s.row >= p.from && imports.External(s.origin):
				pair := [2]string{imports.KindOf(s.entity), imports.SourceOf(s.event())}
				live[pair] = live[pair] || slices.ContainsFunc(supplied.of(s.row), isLive)
				p.staying[strings.Clone(s.entity)], p.staying[pair[0]], p.staying[pair[1]] = true, true, true
			}
		}
		return nil
	})
	related := maps.Clone(p.scope)
	for size := 0; size != len(related); {
		size = len(related)
		for pair, is := range live {
			if !related[pair[0]] && !related[pair[1]] {
				continue
			}
			if related[pair[0]], related[pair[1]] = true, true; is {
				return err
			}
		}
	}
	p.scope, p.moves, p.staying = related, true, nil
	return err
}

// takes reports whether an external event is taken out.
func (p *rewindPlan) takes(s *stored) bool {
	return p.gone.Has(s.row) || p.moves && s.row >= p.from && p.scope[imports.KindOf(s.entity)] && !p.pinned.Has(s.row)
}

// movesAdoption reports whether s is an adoption that moves with the events that it accepted. It does not if those
// change, because they may then show an anomaly that the user has never seen.
func (p *rewindPlan) movesAdoption(s *stored) bool {
	return p.moves && s.row >= p.from && s.origin == "analyzer" && s.typ == analysis.EntropyAdopted &&
		!p.changed[s.entity] && (p.scope[s.entity] || p.scope[imports.KindOf(s.entity)])
}
