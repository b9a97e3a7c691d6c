package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// clear removes the expired entities whose events have all been deleted. It first removes the given units, in order;
// each is a group of entity numbers that must be removed together. It then removes the jobs and actions whose last
// event was deleted by an earlier call to Cut.
func (j *Journal) clear(ctx context.Context, c *Cut, units [][]int64, report *CutReport) error {
	err := j.with(ctx, func(conn *conn) error {
		return conn.each(ctx, "SELECT no FROM base", nil, func(row []driver.Value) error {
			if no := num(row[0]); c.Gone[no] {
				units = append(units, []int64{no})
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	for _, numbers := range transactions(units, cmp.Or(c.mostAtOnce, mostAtOnce)) {
		if err := j.clearSome(ctx, c, numbers, report); err != nil {
			return err
		}
	}
	if report.Jobs == 0 {
		return nil
	}
	return j.chore(ctx, (*writer).dropEmptyBlocks)
}

// clearSome removes entities in one transaction.
func (j *Journal) clearSome(ctx context.Context, c *Cut, numbers []int64, report *CutReport) error {
	began := time.Now()
	p := newPiece()
	var gone []*cutEntity
	err := j.with(ctx, func(conn *conn) error {
		for _, no := range numbers {
			l, err := leftover(ctx, conn, no)
			if err != nil {
				return err
			}
			p.order, p.lives[no], gone = append(p.order, no), l, append(gone, l)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := j.removePiece(ctx, c, p, gone); err != nil {
		return err
	}
	report.add(gone)
	return retry.Sleep(ctx, time.Since(began))
}

// removePiece performs one transaction of [Journal.Cut]. It deletes the files of the jobs listed in gone, and then
// commits the deletions that p describes.
func (j *Journal) removePiece(ctx context.Context, c *Cut, p *piece, gone []*cutEntity) error {
	if c.Lock != nil {
		c.Lock.Lock()
		defer c.Lock.Unlock()
	}
	if c.Check != nil {
		if err := c.Check(); err != nil {
			return err
		}
	}
	if err := j.with(ctx, func(conn *conn) error { return p.checkRemovable(ctx, conn, gone) }); err != nil {
		return err
	}
	if err := c.files(gone); err != nil {
		return err
	}
	return j.chore(ctx, func(w *writer) error {
		if err := p.checkRemovable(context.WithoutCancel(ctx), w.conn, gone); err != nil { // check again, in case of a concurrent append
			return err
		}
		return w.remove(p)
	})
}

// checkRemovable returns an error if one of the entities being removed has gained an event or a dependent since p was
// read. An event that outlived its entity would no longer match its checksum.
func (p *piece) checkRemovable(ctx context.Context, c *conn, gone []*cutEntity) error {
	numbers := make([]int64, len(gone))
	for i, l := range gone {
		numbers[i] = l.no
	}
	const sql = `SELECT 1 FROM json_each(?) x
		WHERE (SELECT seq FROM event WHERE entity = x.value ORDER BY version DESC LIMIT 1) > ? LIMIT 1`
	if row, err := c.one(ctx, sql, asJSON(numbers), int64(p.end.last)); err != nil {
		return err
	} else if row != nil {
		return receivedNewEvent()
	}
	return checkDependents(ctx, c, gone)
}

func receivedNewEvent() error {
	return entropy.Errorf(entropy.CodeConflict, "an expired job received a new event while it was being pruned").WithHint("run entropy prune again")
}

// ErrNewDependent means that [Journal.Cut] stopped because a job submitted while it ran depends on a job that it was
// about to remove. The next call keeps that dependency and removes the rest.
var ErrNewDependent = errors.New("a job submitted during the prune depends on an expired job")

// checkDependents returns ErrNewDependent if a retained job that has not succeeded depends on one of the entities
// being removed. [Journal.Narrow] has already applied this rule, so only a newer job can violate it.
func checkDependents(ctx context.Context, c *conn, gone []*cutEntity) error {
	var ids []string
	goes := make(map[int64]bool, len(gone))
	for _, l := range gone {
		if kind, id := entropy.SplitEntity(l.name); kind == entropy.KindJob || kind == jobs.KindArray {
			ids, goes[l.no] = append(ids, id), true
		}
	}
	if len(ids) == 0 {
		return nil
	}
	const sql = `SELECT l.ordinal FROM json_each(?) x CROSS JOIN job_link l ON l.kind = 'after' AND l.target = x.value
		CROSS JOIN job j ON j.ordinal = l.ordinal WHERE j.state <> 'succeeded'`
	return c.each(ctx, sql, []driver.Value{asJSON(ids)}, func(row []driver.Value) error {
		if !goes[num(row[0])] {
			return ErrNewDependent
		}
		return nil
	})
}

// leftover loads an entity whose events have all been removed.
func leftover(ctx context.Context, c *conn, no int64) (*cutEntity, error) {
	row, err := c.one(ctx, `SELECT n.name, b.version FROM base b JOIN entity n ON n.no = b.no
		WHERE b.no = ? AND NOT EXISTS (SELECT 1 FROM event v WHERE v.entity = b.no)`, no)
	if err != nil {
		return nil, err
	}
	if row == nil { // the job has received a late result meanwhile
		return nil, receivedNewEvent()
	}
	l := &cutEntity{no: no, name: str(row[0]), version: uint64(num(row[1]))}
	if kind, _ := entropy.SplitEntity(l.name); kind != entropy.KindJob {
		return l, nil
	}
	s, err := storedJob(ctx, c, no)
	if err != nil || s == nil {
		return nil, errors.Join(err, fmt.Errorf("cannot read the row of %s", l.name))
	}
	l.job, err = s.recordedJob()
	return l, err
}
