package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// dirsCursor selects the ordinal after which jobs still lack the column job.dir. It selects nothing once all have it.
const dirsCursor = "SELECT CAST(v AS INTEGER) FROM meta WHERE k = 'dirs_after'"

// backfillDirs sets job.dir for the jobs that an earlier format stored. Like [writer.backfill], it resumes after an
// interruption, and skips the jobs that it cannot read.
func (w *writer) backfillDirs(ctx context.Context, path string) error {
	cursor, err := w.one(ctx, dirsCursor)
	if err != nil || cursor == nil {
		return err
	}
	from, err := connect(path, modeRead, "")
	if err != nil {
		return err
	}
	defer from.Close() //nolint:errcheck // it was only read
	for after, more := num(cursor[0]), true; more && err == nil; {
		if err := ctx.Err(); err != nil {
			return err
		}
		err = w.chore(func(w *writer) error {
			ctx, before := context.WithoutCancel(ctx), after
			const sql = "SELECT ordinal FROM job WHERE ordinal > ? ORDER BY ordinal LIMIT ?"
			if err := from.each(ctx, sql, []driver.Value{after, int64(10 * backfillJobs)}, func(row []driver.Value) error {
				after = num(row[0])
				if dir := storedDir(ctx, from, after); dir != "" {
					return w.exec("UPDATE job SET dir = ? WHERE ordinal = ?", dir, after)
				}
				return nil
			}); err != nil {
				return err
			}
			if more = after > before; !more {
				return w.run("DELETE FROM meta WHERE k = 'dirs_after'")
			}
			return w.exec("UPDATE meta SET v = ? WHERE k = 'dirs_after'", strconv.FormatInt(after, 10))
		})
	}
	return err
}

// storedDir returns the value of job.dir for a stored job, or "" if its spec is damaged. Verify reports the damage.
func storedDir(ctx context.Context, c *conn, no int64) string {
	var j entropy.Job
	spec, err := c.text(ctx, "SELECT "+fullSpec+" FROM job_spec s WHERE ordinal = ?", no)
	if err != nil || !strings.Contains(spec, `"dir":`) && !strings.Contains(spec, `"cwd":`) || json.Unmarshal(emptyEnv([]byte(spec)), &j.Spec) != nil {
		return ""
	}
	return j.SubmittedDir()
}

func (v *verifier) compareDir(p *replay, want string) error {
	if v.format < levelsFormat {
		return nil
	}
	row, err := v.c.one(v.ctx, "SELECT dir FROM job WHERE ordinal = ?1 AND ?1 <= ifnull(("+dirsCursor+"), ?1)", p.no)
	if row != nil && str(row[0]) != want {
		v.problem(p.lastSeq, p.name, "job.dir is stored as %q, a replay gives %q", str(row[0]), want)
	}
	return err
}
