package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
)

// Imports returns the ledger's imports. Each change that removes events is passed to guard, which must call it while
// nothing derives findings from the ledger.
func (l *Ledger) Imports(now func() time.Time, guard func(ctx context.Context, change func() error) error) imports.Store {
	return &importStore{l, now, guard}
}

type importStore struct {
	l     *Ledger
	now   func() time.Time
	guard func(context.Context, func() error) error
}

// importRow is a row of the table import.
type importRow struct {
	analysis.Import
	added, differed bool
	result          analysis.ImportChange
	lists           map[string]int // the number of its events that list open rows, by source
}

// storedSpec is the column spec of the table import.
type storedSpec struct {
	*analysis.ImportSpec

	Lists *map[string]int `json:"open_rows,omitempty"`
}

func (m *importRow) spec() storedSpec { return storedSpec{&m.ImportSpec, &m.lists} }

// note records the result of one of the import's events. A list of open rows alone replaces nothing.
func (m *importRow) note(e *entropy.Event, r *analysis.IngestResult) {
	if e.Type == openrows.Type {
		p, _ := openrows.Read(e) // the inbox has checked it
		if m.lists == nil {
			m.lists = map[string]int{}
		}
		if m.lists[e.Source.System] = p.Parts; m.staged() {
			return
		}
	}
	m.Source = cmp.Or(m.Source, e.Source.System)
	m.added, m.differed = m.added || r.Status == entropy.IngestAccepted, m.differed || r.Differs != ""
}

// staged reports whether the import holds its records back.
func (m *importRow) staged() bool { return m.Overwrite && !m.Finished }

// SQL expressions for the numbers of an import's events and invalid records.
const (
	importEvents  = "(SELECT coalesce(sum(last - first + 1), 0) FROM supply WHERE import = id)"
	importInvalid = "(SELECT count(*) FROM dead_supply WHERE import = id)"
	importCounts  = importEvents + ", " + importInvalid
	noCounts      = "0, 0"
)

// importListed is the SQL condition for an import that has supplied something, or that saves the settings of a new source.
const importListed = "(" + importEvents + " + " + importInvalid + " > 0 OR NOT added AND result ->> 'id' = id)"

// readImports returns the imports that match a condition. counts is importCounts or noCounts.
func readImports(ctx context.Context, q querier, counts, where string, args ...any) (all []importRow, err error) {
	query := "SELECT id, spec, principal, started_at, added, differed, result IS NOT NULL, coalesce(result, '{}'), " + counts + " FROM import WHERE " + where
	err = eachRow(ctx, q, query, args, func(rows *sql.Rows) error {
		var m importRow
		var spec, result []byte
		var started int64
		err := rows.Scan(&m.ID, &spec, &m.By, &started, &m.added, &m.differed, &m.Finished, &result, &m.Events, &m.Invalid)
		err = cmp.Or(err, json.Unmarshal(spec, new(m.spec())), json.Unmarshal(result, &m.result))
		m.StartedAt = time.UnixMicro(started).UTC()
		all = append(all, m)
		return err
	})
	return all, err
}

func readImport(ctx context.Context, q querier, counts string, id int64) (*importRow, error) {
	all, err := readImports(ctx, q, counts, "id = ?", id)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, noImport(id)
	}
	return &all[0], nil
}

func noImport(id int64) error {
	return entropy.Errorf(entropy.CodeNotFound, "import %d not found", id).WithHint("list the imports with: entropy ledger imports ls")
}

// readRemovable is like readImport, but does not find an import that was dropped when it finished.
func readRemovable(ctx context.Context, q querier, id int64) (*importRow, error) {
	m, err := readImport(ctx, q, importCounts, id)
	if err == nil && m.Finished && m.result.ID != id {
		return nil, noImport(id)
	}
	return m, err
}

func addImport(ctx context.Context, tx *sql.Tx, m *analysis.Import) error {
	return tx.QueryRowContext(ctx, "INSERT INTO import (spec, principal, started_at) VALUES (?, ?, ?) RETURNING id",
		jsonText(m.ImportSpec), m.By, m.StartedAt.UnixMicro()).Scan(&m.ID)
}

func setResult(ctx context.Context, tx *sql.Tx, id int64, result analysis.ImportChange) error {
	_, err := tx.ExecContext(ctx, "UPDATE import SET result = ? WHERE id = ?", jsonText(result), id)
	return err
}

// BeginImport implements [analysis.ImportService].
func (s *importStore) BeginImport(ctx context.Context, spec analysis.ImportSpec) (analysis.Import, error) {
	spec.Overwrite = spec.Overwrite || spec.Replaces != 0
	m := analysis.Import{ImportSpec: spec, By: core.PrincipalFrom(ctx).String(), StartedAt: s.now().UTC()}
	err := s.l.transact(ctx, func(tx *sql.Tx) error {
		if spec.Replaces != 0 {
			if _, err := readRemovable(ctx, tx, spec.Replaces); err != nil {
				return err
			}
		}
		return addImport(ctx, tx, &m)
	})
	return m, err
}

// Imports implements [analysis.ImportService]. It omits those that have achieved nothing.
func (s *importStore) Imports(ctx context.Context, before int64) ([]analysis.Import, error) {
	rows, err := readImports(ctx, s.l.r, importCounts, "id < ? AND "+importListed+" ORDER BY id DESC LIMIT ?",
		cmp.Or(before, math.MaxInt64), entropy.MaxIngest)
	all := make([]analysis.Import, len(rows))
	for i := range rows {
		all[i] = rows[i].Import
		for _, n := range rows[i].lists { // they are no records of its files
			all[i].Events = max(0, all[i].Events-int64(n))
		}
	}
	return all, s.l.classify(err)
}

// RecordImport implements [imports.Recorder].
func (s *importStore) RecordImport(ctx context.Context, id int64, at time.Time, obs []analysis.Observation,
	dead []analysis.DeadItem) (results []analysis.IngestResult, letters []int64, err error) {
	err = s.l.write(ctx, func(tx *sql.Tx) error {
		m, err := readImport(ctx, tx, noCounts, id)
		switch {
		case err != nil:
			return err
		case m.Finished:
			return entropy.Errorf(entropy.CodeConflict, "import %d is already finished", id)
		case m.staged():
			for i := range obs {
				results = append(results, analysis.IngestResult{ID: obs[i].Event.ID, Status: entropy.IngestAccepted})
			}
			err = newChunk(id, obs, dead).stage(ctx, tx, id)
		default:
			if letters, err = storeDeadLetters(ctx, tx, id, at, dead); err == nil {
				ignore := imports.Tolerance{Source: m.DefaultSource, Measures: m.Mapping[imports.Detected] != "", Decimals: true}
				results, err = s.l.insertFor(ctx, tx, id, at, obs, compareAt(at, ignore))
			}
		}
		if err != nil {
			return err
		}
		for i := range results {
			m.note(&obs[i].Event, &results[i])
		}
		_, err = tx.ExecContext(ctx, "UPDATE import SET spec = ?, added = ?, differed = ? WHERE id = ?", jsonText(m.spec()), m.added, m.differed, id)
		return err
	})
	return results, letters, err
}

// FinishImport implements [analysis.ImportService].
func (s *importStore) FinishImport(ctx context.Context, id int64) (c analysis.ImportChange, err error) {
	rewinds, err := s.prepareFinish(ctx, id)
	if err != nil {
		return c, err
	}
	err = s.commit(ctx, rewinds, func(tx *sql.Tx) error {
		m, err := readImport(ctx, tx, noCounts, id)
		if err != nil {
			return err
		}
		if c = m.result; m.Finished {
			return nil
		}
		if m.staged() {
			c, err = s.replace(ctx, tx, m)
		} else if rewinds {
			c, err = s.l.backfill(ctx, tx, s.now().UTC(), m)
		}
		if err == nil && !c.Backlog {
			c.Backlog, err = followsNewer(ctx, tx, m)
		}
		if err != nil {
			return err
		}
		if c.ID, err = standsFor(ctx, tx, id); err == nil && c.ID != id {
			err = dropSupplies(ctx, tx, id)
		}
		return errors.Join(err, setResult(ctx, tx, id, c))
	})
	return c, err
}

// prepareFinish does the part of FinishImport for which the analyzer need not stop, and reports whether the rest rewinds the ledger.
func (s *importStore) prepareFinish(ctx context.Context, id int64) (rewinds bool, err error) {
	err = s.l.transact(ctx, func(tx *sql.Tx) error {
		m, err := readImport(ctx, tx, noCounts, id)
		switch {
		case err != nil || m.Finished:
			return err
		case m.staged() && !m.added:
			return entropy.Errorf(entropy.CodeInvalid, "%s has no valid events, so nothing was replaced", m.File)
		case m.staged():
			rewinds = true
			return nil
		}
		if err := absorbInterrupted(ctx, tx, m); err != nil {
			return err
		}
		_, before, err := findBackfill(ctx, tx, m)
		rewinds = before != 0
		return err
	})
	return rewinds, err
}

// absorbInterrupted drops the earlier, unfinished imports of m's file whose events m has all supplied again.
func absorbInterrupted(ctx context.Context, tx *sql.Tx, m *importRow) error {
	own, err := suppliedRows(ctx, tx, "import = ?", m.ID)
	if err != nil {
		return err
	}
	earlier, err := selectNumbers(ctx, tx, "SELECT id FROM import WHERE result IS NULL AND id < ? AND spec ->> 'file' = ?", m.ID, m.File)
	for _, id := range earlier {
		rows, err := suppliedRows(ctx, tx, "import = ?", id)
		if err == nil && len(rows) > 0 && len(rows.Minus(own)) == 0 {
			err = dropSupplies(ctx, tx, id)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// savesSettings reports whether m is empty, but changes the mapping that a source without events passes on to its next import.
func savesSettings(ctx context.Context, tx *sql.Tx, m *importRow) (bool, error) {
	if m.Events+m.Invalid > 0 || m.Mapping == nil || len(m.Columns) == 0 || m.differed {
		return false, nil
	}
	last, err := readImports(ctx, tx, importCounts, "spec ->> 'source' = ? AND "+importListed+" ORDER BY "+importEvents+" > 0 DESC, id DESC LIMIT 1", m.Source)
	return len(last) == 0 || last[0].Events == 0 && (last[0].Invalid > 0 || !maps.Equal(last[0].Mapping, m.Mapping)), err
}

// standsFor returns the import that represents a complete import: an earlier one that it repeats, 0 if it has achieved
// nothing, and otherwise the import itself.
func standsFor(ctx context.Context, tx *sql.Tx, id int64) (int64, error) {
	m, err := readImport(ctx, tx, importCounts, id)
	if err != nil || m.added && !m.Overwrite {
		return id, err
	}
	if saves, err := savesSettings(ctx, tx, m); err != nil || saves {
		return id, err
	}
	var sole bool
	if err := tx.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM dead_supply a WHERE import = ?1
		AND NOT EXISTS (SELECT 1 FROM dead_supply WHERE letter = a.letter AND import != ?1))`, id).Scan(&sole); err != nil || sole {
		return id, err
	}
	own, err := suppliedRows(ctx, tx, "import = ?", id)
	if err != nil {
		return id, err
	}
	others, err := suppliedRows(ctx, tx, "import != ?", id)
	if err != nil || len(own.Minus(others)) > 0 {
		return id, err
	}
	if m.differed || m.Events+m.Invalid == 0 {
		return 0, nil
	}
	alike, err := selectNumbers(ctx, tx, "SELECT id FROM import WHERE result IS NOT NULL AND spec ->> 'file' = ? AND ("+importCounts+") = (?, ?)",
		m.File, m.Events, m.Invalid)
	for _, earlier := range alike {
		if rows, err := suppliedRows(ctx, tx, "import = ?", earlier); err != nil || slices.Equal(rows, own) {
			return earlier, err
		}
	}
	return id, err
}

// replace stores a staged import in place of what it replaces.
func (s *importStore) replace(ctx context.Context, tx *sql.Tx, m *importRow) (c analysis.ImportChange, err error) {
	var old *importRow
	if m.Replaces != 0 {
		if old, err = readRemovable(ctx, tx, m.Replaces); err != nil {
			return c, err
		}
	}
	if c, err = s.l.rewind(ctx, tx, s.now().UTC(), old, m); err != nil || old == nil {
		return c, err
	}
	switch m, err = readImport(ctx, tx, importCounts, m.ID); {
	case err != nil:
	case m.Invalid > old.Invalid:
		err = entropy.Errorf(entropy.CodeInvalid, "%s has more invalid records (%d) than import %d (%d), so nothing was replaced",
			m.File, m.Invalid, old.ID, old.Invalid).WithHint("correct the records or the settings, or use --replace matching, which removes no other events")
	case m.File == "-" && m.Events < old.Events: // a pipe whose writer has failed ends like any other
		err = entropy.Errorf(entropy.CodeInvalid, "standard input had fewer events (%d) than import %d (%d), so nothing was replaced",
			m.Events, old.ID, old.Events).WithHint("if it was complete, save it to a file and import that")
	}
	return c, err
}

// RemoveImport implements [analysis.ImportService].
func (s *importStore) RemoveImport(ctx context.Context, id int64) (c analysis.ImportChange, err error) {
	seen, err := readRemovable(ctx, s.l.r, id)
	if err != nil {
		return c, s.l.classify(err)
	}
	err = s.commit(ctx, !seen.staged(), func(tx *sql.Tx) error {
		m, err := readRemovable(ctx, tx, id)
		switch {
		case err != nil:
		case m.staged():
			c.ID, err = id, deleteImport(ctx, tx, id)
		case seen.staged():
			err = entropy.Errorf(entropy.CodeConflict, "import %d has just been finished, and was not removed", id)
		default:
			c, err = s.l.rewind(ctx, tx, s.now().UTC(), m, nil)
		}
		return err
	})
	return c, err
}

func deleteImport(ctx context.Context, tx *sql.Tx, id int64) error {
	if err := dropSupplies(ctx, tx, id); err != nil {
		return err
	}
	return execEach(ctx, tx, id, "DELETE FROM import WHERE id = ?")
}

// commit runs f in a transaction. If f rewinds the ledger, neither the analyzer nor the history is updated meanwhile.
func (s *importStore) commit(ctx context.Context, rewinds bool, f func(*sql.Tx) error) error {
	if !rewinds {
		return s.l.transact(ctx, f)
	}
	return s.guard(ctx, func() error {
		s.l.summing.Lock()
		defer s.l.summing.Unlock()
		return s.l.write(ctx, f)
	})
}

// NextRemoval implements [imports.Remover].
func (s *importStore) NextRemoval(ctx context.Context, after int64) (r imports.Removal, err error) {
	const query = `SELECT seq, removal FROM removed WHERE seq > ? ORDER BY seq LIMIT 1000`
	err = eachRow(ctx, s.l.r, query, []any{after}, func(rows *sql.Rows) error {
		var part imports.Removal
		var seq int64
		var text []byte
		if err := rows.Scan(&seq, &text); err != nil {
			return err
		}
		if err := json.Unmarshal(text, &part); err != nil || r.Seq != 0 && !part.At.Equal(r.At) {
			return errors.Join(err, rows.Close())
		}
		r = imports.Removal{Seq: seq, At: part.At, Rows: append(r.Rows, part.Rows...), IDs: append(r.IDs, part.IDs...)}
		return nil
	})
	r.Rows = imports.Union(r.Rows)
	return r, s.l.classify(err)
}
