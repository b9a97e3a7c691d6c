package journal

import (
	"context"
	"database/sql/driver"
	"errors"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A restored or promoted journal cannot know which job numbers the original journal assigned after the copy was made.
// To avoid reusing them, it skips numberJump numbers, plus numbersPerSecond for each second since the copy was last
// written. Because the skip grows with time, two restores of the same backup also start at different numbers.
const (
	numberJump       = 1_000_000
	numbersPerSecond = 100
)

const lastNumber = `SELECT max(ifnull((SELECT max(number) FROM job_number), 0), ifnull((SELECT CAST(v AS INTEGER) FROM meta WHERE k = 'number_floor'), 0))`

// LastNumber returns the highest job number that may have been given out, or 0.
func (r *Reader) LastNumber(ctx context.Context) (last uint64, err error) {
	err = r.with(ctx, func(c *conn) error {
		n, err := c.number(ctx, lastNumber)
		last = uint64(n)
		return err
	})
	return last, err
}

// Numbered returns the ID of the job or array with the given job number, or "" if there is none.
func (r *Reader) Numbered(ctx context.Context, number uint64) (id entropy.JobID, err error) {
	err = r.with(ctx, func(c *conn) error {
		row, err := c.one(ctx, "SELECT e.name FROM job_number n JOIN entity e ON e.no = n.entity WHERE n.number = ?", int64(number))
		if row != nil {
			_, name := entropy.SplitEntity(str(row[0]))
			id = entropy.JobID(name)
		}
		return err
	})
	return id, err
}

// NumericIDs returns the numbers in the range [first, last] that are in use as the ID of a job or array.
func (r *Reader) NumericIDs(ctx context.Context, first, last uint64) (ids []uint64, err error) {
	const sql = `WITH RECURSIVE x(n) AS (SELECT ?1 UNION ALL SELECT n + 1 FROM x WHERE n < ?2)
		SELECT n FROM x WHERE EXISTS (SELECT 1 FROM entity WHERE name = 'job:' || n) OR EXISTS (SELECT 1 FROM entity WHERE name = 'array:' || n)`
	const between = `SELECT length(?1) <> length(?2) OR EXISTS (SELECT 1 FROM entity WHERE name BETWEEN 'job:' || ?1 AND 'job:' || ?2)
		OR EXISTS (SELECT 1 FROM entity WHERE name BETWEEN 'array:' || ?1 AND 'array:' || ?2)`
	err = r.with(ctx, func(c *conn) error {
		if some, err := c.number(ctx, between, int64(first), int64(last)); err != nil || some == 0 { // fast path: usually no ID is in that range
			return err
		}
		return c.each(ctx, sql, []driver.Value{int64(first), int64(last)}, func(row []driver.Value) error {
			ids = append(ids, uint64(num(row[0])))
			return nil
		})
	})
	return ids, err
}

// raiseFloor marks all job numbers as used, up to the highest known number plus the given margin.
func (w *writer) raiseFloor(ctx context.Context, skip int64) error {
	numbered, err1 := w.numberIn(ctx, "job_number", "max(number)")
	floor, err2 := w.number(ctx, "SELECT CAST(v AS INTEGER) FROM meta WHERE k = 'number_floor'")
	last := max(numbered, floor)
	if err := errors.Join(err1, err2); err != nil || last+skip == 0 {
		return err
	}
	return w.exec("INSERT OR REPLACE INTO meta(k, v) VALUES ('number_floor', ?)", strconv.FormatInt(last+skip, 10))
}

// numberIn evaluates an integer expression over a table. It returns 0 if the journal's format predates the table.
func (c *conn) numberIn(ctx context.Context, table, expression string) (int64, error) {
	if has, err := c.hasTable(ctx, table); err != nil || !has {
		return 0, err
	}
	return c.number(ctx, "SELECT "+expression+" FROM "+table)
}

// jumpNumbers skips the job numbers that another copy of this journal may have given out.
func (w *writer) jumpNumbers(ctx context.Context) error {
	saved, err1 := w.number(ctx, "SELECT max(saved_ms) FROM liveness")
	started, err2 := w.numberIn(ctx, "start", "max(at_ms)")
	submitted, err3 := w.number(ctx, "SELECT created_ms FROM job ORDER BY ordinal DESC LIMIT 1")
	// The policy may have raised the next job number, even though no job has such a number yet.
	next, err4 := w.numberIn(ctx, "doc", "max(record ->> 'next_job_number') FILTER (WHERE kind = 'policy')")
	numbered, err5 := w.numberIn(ctx, "job_number", "max(number)")
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return err
	}
	skip := numberJump + max(0, next-numbered)
	if written := max(saved, started, submitted); written > 0 {
		skip += max(0, w.now()-written) * numbersPerSecond / 1000
	}
	return w.raiseFloor(ctx, skip)
}

// NumberJump returns the highest job number that a restore or promotion has skipped to avoid reusing numbers, or 0.
// Numbers skipped by [FailOver], which loses no events, do not count.
func (r *Reader) NumberJump() uint64 { return r.numberJump }

// addNumber queues the job_number row of a new job or array, if it has a number.
func (w *writer) addNumber(number uint64, entity int64) {
	if number != 0 {
		w.jobNumbers.add(int64(number), entity)
	}
}

// forgetNumber removes the number of an entity that retention removes. It must be called
// while the entity's document still exists.
func (w *writer) forgetNumber(l *cutEntity) error {
	switch kind, id := entropy.SplitEntity(l.name); {
	case l.job != nil:
		return w.exec("DELETE FROM job_number WHERE number=?", int64(l.job.Number))
	case kind == jobs.KindArray:
		return w.exec("DELETE FROM job_number WHERE number=(SELECT record ->> 'number' FROM doc WHERE kind=? AND id=?)", kind, id)
	}
	return nil
}

// compareNumber checks the job_number row of a replayed job or array.
func (v *verifier) compareNumber(p *replay, number uint64) error {
	if number == 0 {
		return nil // extraNumbers detects a surplus row
	}
	v.numbers++
	entity, err := v.c.number(v.ctx, "SELECT entity FROM job_number WHERE number=?", int64(number))
	if err == nil && entity != p.no {
		v.problem(p.lastSeq, p.name, "its number %d is not in the table job_number", number)
	}
	return err
}

// extraNumbers looks for rows of job_number that no event explains.
func (v *verifier) extraNumbers() error {
	if has, err := v.c.hasTable(v.ctx, "job_number"); err != nil || !has { // an older format is verified without migrating it
		return err
	}
	got, err := v.c.number(v.ctx, "SELECT count(*) FROM job_number")
	if err == nil && uint64(got) != v.numbers {
		v.problem(0, "", "the table job_number has %d rows, a replay gives %d", got, v.numbers)
	}
	return err
}
