package sqlite

import (
	"cmp"
	"context"
	"math"
)

// An adoption accepts what the analyzer has read before it. When a rewind stores events again, each adoption therefore goes
// just before the first event that did not precede it. Any earlier, its alarms would return. Any later, it could end an
// alarm that the user has never seen.

// newRow is the former row of an event that the ledger did not have.
const newRow = math.MaxInt64

// storeStaged moves the records that are staged under an import into the ledger, with the adoptions between them.
func (x *extraction) storeStaged(ctx context.Context, id int64) error {
	if err := eachChunk(ctx, x.tx, id, func(c *chunk) error {
		for obs, rows := c.observations(), x.formerRows(id, c); len(obs) > 0; {
			if err := x.storeAdoptions(ctx, rows[0]); err != nil {
				return err
			}
			n := 1
			for n < len(obs) && !x.adoptedBefore(rows[n]) {
				n++
			}
			for _, by := range c.Suppliers {
				if _, err := x.l.insertFor(ctx, x.tx, by, x.at, obs[:n], nil); err != nil {
					return err
				}
			}
			obs, rows = obs[n:], rows[n:]
		}
		_, err := storeDeadLetters(ctx, x.tx, id, x.at, c.Dead)
		return err
	}); err != nil {
		return err
	}
	return execEach(ctx, x.tx, id, "DELETE FROM staged WHERE import = ?")
}

// formerRows returns the rows that the events of an import's next chunk had before the rewind.
func (x *extraction) formerRows(id int64, c *chunk) []int64 {
	rows := make([]int64, len(c.events))
	for i := range rows {
		switch id {
		case x.early: // a backfill precedes every adoption
		case requeued:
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
