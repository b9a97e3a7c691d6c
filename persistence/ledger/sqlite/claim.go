package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// comparison describes how an observation differs from the stored event with its ID, or returns "".
type comparison func(s *stored, o *analysis.Observation) string

func compareAt(at time.Time, ignore imports.Tolerance) comparison {
	return func(s *stored, o *analysis.Observation) string {
		if s.id != o.Event.ID { // it was recognized by its former ID
			return ""
		}
		return imports.Difference(imports.Version{Body: s.body, Received: time.UnixMicro(s.received)}, imports.Version{Body: o.Body, Received: at}, ignore)
	}
}

// Differences implements [imports.Recorder].
func (s *importStore) Differences(ctx context.Context, at time.Time, obs []analysis.Observation) ([]string, error) {
	found, differs := make([]string, len(obs)), compareAt(at, imports.Tolerance{})
	return found, s.l.write(ctx, func(tx *sql.Tx) error { // the index of IDs belongs to the writer
		rowOf, err := s.l.ids.seek(ctx, tx, soughtIDs(obs)...)
		if err != nil {
			return err
		}
		rows := make([]int64, len(obs))
		for i := range obs {
			rows[i] = rowOf(obs[i].Event.ID)
		}
		return eachDuplicate(ctx, tx, rows, func(i int, was *stored, _ []int64) { found[i] = differs(was, &obs[i]) })
	})
}

// insertFor stores the new observations, and records an import as a supplier of them and of the duplicates. If differs is
// not nil, the import does not become a supplier of the duplicates that differ.
func (l *Ledger) insertFor(ctx context.Context, tx *sql.Tx, id int64, at time.Time, obs []analysis.Observation,
	differs comparison) ([]analysis.IngestResult, error) {
	known, rows, err := l.insert(ctx, tx, at, obs)
	if err != nil {
		return nil, err
	}
	results := make([]analysis.IngestResult, len(obs))
	var added, claimed, foreign imports.Rows
	for i := range obs {
		if results[i] = (analysis.IngestResult{ID: obs[i].Event.ID, Status: analysis.IngestDuplicate}); !known[i] {
			added.Add(rows[i])
			results[i].Status, rows[i] = entropy.IngestAccepted, 0
		}
	}
	if err := eachDuplicate(ctx, tx, rows, func(i int, s *stored, by []int64) {
		if added.Has(s.row) || claimed.Has(s.row) || slices.Contains(by, id) { // within an import, the first record with an ID counts
			return
		}
		if results[i].Import = cmp.Or(by...); differs != nil {
			if results[i].Differs = differs(s, &obs[i]); results[i].Differs != "" {
				return
			}
		}
		if claimed.Add(s.row); by[0] == unbatched {
			foreign.Add(s.row)
		}
	}); err != nil {
		return nil, err
	}
	if err := addSupply(ctx, tx, unbatched, foreign); err != nil {
		return nil, err
	}
	return results, addSupply(ctx, tx, id, append(claimed, added...))
}

// eachDuplicate calls do, in row order, with the index of each row that is not 0, its stored event and its suppliers.
func eachDuplicate(ctx context.Context, tx *sql.Tx, rows []int64, do func(i int, s *stored, by []int64)) (err error) {
	var order []int
	for i, row := range rows {
		if row != 0 {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(rows[a], rows[b]) })
	var pack []stored
	var supplied supplies
	for _, i := range order {
		if pack == nil || pack[len(pack)-1].row < rows[i] {
			if pack, supplied, err = packFrom(ctx, tx, rows[i]); err != nil {
				return err
			}
		}
		at, found := slices.BinarySearchFunc(pack, rows[i], func(s stored, row int64) int { return cmp.Compare(s.row, row) })
		if !found {
			return errBlob
		}
		do(i, &pack[at], supplied.of(rows[i]))
	}
	return nil
}

// claimUnbatched records that duplicates have arrived outside any import, so that no removal takes them.
func claimUnbatched(ctx context.Context, tx *sql.Tx, obs []analysis.Observation, known []bool, rows []int64) error {
	var again imports.Rows
	for i := range known {
		if known[i] && imports.External(obs[i].Origin) {
			again.Add(rows[i])
		}
	}
	return addSupply(ctx, tx, unbatched, again)
}
