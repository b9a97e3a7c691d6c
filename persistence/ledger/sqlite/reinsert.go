package sqlite

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// An adoption accepts what the analyzer has read before it. When a rewind stores events again, each adoption therefore goes
// just before the first event that did not precede it. Any earlier, its alarms would return. Any later, it could end an
// alarm that the user has never seen.

// newRow is the former row of an event that the ledger did not have.
const newRow = math.MaxInt64

// stagedQueue reads the events that are staged under an import.
type stagedQueue struct {
	id, seq   int64
	suppliers []int64
	obs       []analysis.Observation // the rest of the current chunk
	rows      []int64                // their former rows
}

// storeStaged stores the records that are staged under an import, the requeued events, and the adoptions between them.
func (x *extraction) storeStaged(ctx context.Context, id int64) error {
	passes := [][]int64{{id}, {requeued}}
	if x.plan.merges {
		passes = [][]int64{{id, requeued}, {superseded}}
	}
	for _, ids := range passes {
		if err := x.merge(ctx, ids); err != nil {
			return err
		}
	}
	return x.storeAdoptions(ctx, newRow)
}

// merge stores the events that are staged under some imports. It always continues with the one whose next event is earliest.
func (x *extraction) merge(ctx context.Context, ids []int64) error {
	var queues []*stagedQueue
	for _, id := range ids {
		queues = append(queues, &stagedQueue{id: id})
	}
	for {
		for _, q := range queues {
			if err := x.fill(ctx, q); err != nil {
				return err
			}
		}
		if queues = slices.DeleteFunc(queues, func(q *stagedQueue) bool { return len(q.obs) == 0 }); len(queues) == 0 {
			return nil
		}
		slices.SortStableFunc(queues, func(a, b *stagedQueue) int { return a.compare(0, b) })
		q, n := queues[0], 1
		if err := x.storeAdoptions(ctx, q.rows[0]); err != nil {
			return err
		}
		for n < len(q.obs) && (len(queues) == 1 || q.compare(n, queues[1]) <= 0) && !x.adoptedBefore(q.rows[n]) {
			n++
		}
		for _, by := range q.suppliers {
			if _, err := x.l.insertFor(ctx, x.tx, by, x.at, q.obs[:n], nil); err != nil {
				return err
			}
		}
		q.obs, q.rows = q.obs[n:], q.rows[n:]
	}
}

// compare orders q's event i and the next event of the other queue: by time within a source, and otherwise as they had arrived.
func (q *stagedQueue) compare(i int, other *stagedQueue) int {
	if a, b := &q.obs[i].Event, &other.obs[0].Event; a.Source.System == b.Source.System && !a.TS.Equal(b.TS) {
		return a.TS.Compare(b.TS)
	}
	return cmp.Compare(q.rows[i], other.rows[0])
}

// fill reads chunks until q has an event or none are left, and stores their dead letters.
func (x *extraction) fill(ctx context.Context, q *stagedQueue) error {
	for len(q.obs) == 0 {
		c, err := nextChunk(ctx, x.tx, q.id, q.seq)
		if err != nil {
			return err
		}
		if c == nil {
			return execEach(ctx, x.tx, q.id, "DELETE FROM staged WHERE import = ?")
		}
		q.seq, q.suppliers, q.obs, q.rows = c.seq, c.Suppliers, c.observations(), x.formerRows(q.id, c)
		if _, err := storeDeadLetters(ctx, x.tx, q.id, x.at, c.Dead); err != nil {
			return err
		}
	}
	return nil
}

// formerRows returns the rows that the events of an import's next chunk had before the rewind.
func (x *extraction) formerRows(id int64, c *chunk) []int64 {
	rows := make([]int64, len(c.events))
	for i := range rows {
		switch id {
		case x.early: // a backfill precedes every adoption
		case requeued, superseded:
			rows[i] = c.events[i].row
		default:
			rows[i], x.plan.former = cmp.Or(x.plan.former[0], newRow), x.plan.former[1:]
		}
	}
	return rows
}

func (x *extraction) adoptedBefore(row int64) bool {
	return len(x.adoptions) > 0 && x.adoptions[0].row < row
}

// storeAdoptions stores the remaining adoptions that preceded a former row.
func (x *extraction) storeAdoptions(ctx context.Context, row int64) error {
	for ; x.adoptedBefore(row); x.adoptions = x.adoptions[1:] {
		c := chunk{events: x.adoptions[:1]}
		if _, _, err := x.l.insert(ctx, x.tx, x.at, c.observations()); err != nil {
			return err
		}
	}
	return nil
}
