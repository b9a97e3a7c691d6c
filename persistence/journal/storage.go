package journal

import (
	"context"
	"database/sql/driver"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/storagerows"
)

// Storage returns the table of the tenants' stored bytes. It is for use inside the control plane.
func (j *Journal) Storage() storagerows.Table { return storageTable{j} }

// storageTable implements [storagerows.Table], which documents its methods.
type storageTable struct{ j *Journal }

// noteStorage queues a row of storage_change, if the tenant is tracked.
func (w *writer) noteStorage(tenant, entity string) {
	if w.tracked[tenant] {
		w.storageChanges.add(tenant, entity)
	}
}

// notePruned records a change for an entity that is being removed, if its tenant is tracked.
func (w *writer) notePruned(entity string) error {
	if len(w.tracked) == 0 {
		return nil
	}
	kind, _ := entropy.SplitEntity(entity)
	if kind != entropy.KindJob && kind != actions.KindAction {
		return nil
	}
	return w.exec("INSERT INTO storage_change(tenant, entity) SELECT tenant, ?1 FROM "+kind+
		" WHERE ordinal = (SELECT no FROM entity WHERE name = ?1) AND +tenant IN (SELECT tenant FROM storage_tenant)", entity)
}

// forgetStorage deletes all rows, because a restore may have brought back other files than those that they describe.
func (w *writer) forgetStorage(ctx context.Context) error {
	if has, err := w.hasTable(ctx, "storage"); err != nil || !has {
		return err
	}
	return w.run("DELETE FROM storage; DELETE FROM storage_change; DELETE FROM storage_tenant")
}

func (w *writer) readTracked(ctx context.Context) error {
	return w.each(ctx, "SELECT tenant FROM storage_tenant", nil, func(row []driver.Value) error {
		w.tracked[str(row[0])] = true
		return nil
	})
}

func selectAll[T any](ctx context.Context, j *Journal, scan func([]driver.Value) T, sql string, args ...driver.Value) (all []T, err error) {
	err = j.with(ctx, func(c *conn) error {
		return c.each(ctx, sql, args, func(row []driver.Value) error {
			all = append(all, scan(row))
			return nil
		})
	})
	return all, err
}

func scanStorage(row []driver.Value) storagerows.Row {
	return storagerows.Row{Key: str(row[0]), Value: str(row[1]), Rank: num(row[2])}
}

func (t storageTable) Tracked(ctx context.Context) ([]string, error) {
	return selectAll(ctx, t.j, func(row []driver.Value) string { return str(row[0]) }, "SELECT tenant FROM storage_tenant")
}

func (t storageTable) Changes(ctx context.Context, tenant string, after int64, limit int) ([]storagerows.Change, error) {
	scan := func(row []driver.Value) storagerows.Change {
		return storagerows.Change{ID: num(row[0]), Entity: str(row[1])}
	}
	return selectAll(ctx, t.j, scan, "SELECT id, entity FROM storage_change WHERE tenant = ? AND id > ? ORDER BY id LIMIT +?", tenant, after, int64(limit))
}

func (t storageTable) Range(ctx context.Context, tenant, first, last string) ([]storagerows.Row, error) {
	return selectAll(ctx, t.j, scanStorage, "SELECT key, value, rank FROM storage WHERE tenant = ? AND key BETWEEN ? AND ?", tenant, first, last)
}

func (t storageTable) Largest(ctx context.Context, tenant string, limit int) ([]storagerows.Row, error) {
	const sql = "SELECT key, value, rank FROM storage INDEXED BY storage_rank WHERE tenant = ? AND rank > 0 ORDER BY rank DESC, key LIMIT ?"
	return selectAll(ctx, t.j, scanStorage, sql, tenant, int64(limit))
}

func (t storageTable) Track(ctx context.Context, tenant string) error {
	return t.j.chore(ctx, func(w *writer) error {
		for _, sql := range []string{
			"DELETE FROM storage WHERE tenant = ?",
			"DELETE FROM storage_change WHERE tenant = ?",
			"INSERT OR IGNORE INTO storage_tenant VALUES (?)",
			"INSERT INTO storage_change(tenant, entity) SELECT tenant, 'job:' || id FROM job WHERE tenant = ?",
			"INSERT INTO storage_change(tenant, entity) SELECT tenant, 'action:' || id FROM action WHERE tenant = ?",
		} {
			if err := w.exec(sql, tenant); err != nil {
				return err
			}
		}
		w.tracked[tenant] = true // if the commit fails, the next call deletes the needless changes
		return nil
	})
}

func (t storageTable) Untrack(ctx context.Context, tenant string) error {
	// Changes must be recorded until this has committed.
	if err := t.j.chore(ctx, func(w *writer) error { return w.exec("DELETE FROM storage_tenant WHERE tenant = ?", tenant) }); err != nil {
		return err
	}
	return t.j.chore(context.WithoutCancel(ctx), func(w *writer) error { // if it fails, the next Track deletes the rows
		delete(w.tracked, tenant)
		if err := w.exec("DELETE FROM storage WHERE tenant = ?", tenant); err != nil {
			return err
		}
		return w.exec("DELETE FROM storage_change WHERE tenant = ?", tenant)
	})
}

func (t storageTable) Backlog(ctx context.Context, tenant string) (n int64, err error) {
	err = t.j.with(ctx, func(c *conn) error {
		n, err = c.number(ctx, "SELECT count(*) FROM storage_change WHERE tenant = ?", tenant)
		return err
	})
	return n, err
}

func (t storageTable) Expired(ctx context.Context, field string, jobs []int64) error {
	const sql = `INSERT INTO storage_change(tenant, entity) SELECT j.tenant, 'job:' || j.id FROM json_each(?) x CROSS JOIN job j ON j.ordinal = x.value
		CROSS JOIN storage s ON s.tenant = j.tenant AND s.key = 'job:' || j.id WHERE s.value -> ? IS NOT NULL`
	for some := range slices.Chunk(jobs, stepEvents) {
		if err := t.j.chore(ctx, func(w *writer) error {
			if len(w.tracked) == 0 {
				return nil
			}
			return w.exec(sql, asJSON(some), field)
		}); err != nil {
			return err
		}
	}
	return nil
}

func (t storageTable) Save(ctx context.Context, tenant string, rows []storagerows.Row, upto int64) error {
	return t.j.chore(ctx, func(w *writer) (err error) {
		for _, r := range rows {
			if r.Value == "" {
				err = w.exec("DELETE FROM storage WHERE tenant = ? AND key = ?", tenant, r.Key)
			} else {
				err = w.exec("INSERT OR REPLACE INTO storage VALUES (?,?,?,?)", tenant, r.Key, r.Rank, r.Value)
			}
			if err != nil {
				return err
			}
		}
		return w.exec("DELETE FROM storage_change WHERE tenant = ? AND id <= ?", tenant, upto)
	})
}
