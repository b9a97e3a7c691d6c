package journal

import (
	"context"
	"database/sql/driver"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	keptColumns = "seq, entity, version, type, body, crc"
	keptTables  = " FROM kept_event v CROSS JOIN entity n ON n.no = v.entity "
)

// keepEvents copies the events that p removes to kept_event if they belong to a surviving job, array or action. It
// skips other entities, such as workers, which never end and whose events would therefore be kept forever.
func (w *writer) keepEvents(p *piece) error {
	for _, no := range p.order {
		l := p.lives[no]
		kind, _ := entropy.SplitEntity(l.name)
		if l.keep == nil || kind != entropy.KindJob && kind != jobs.KindArray && kind != actions.KindAction {
			continue
		}
		const sql = "INSERT OR REPLACE INTO kept_event(" + keptColumns + ") SELECT " + keptColumns + " FROM event WHERE entity=? AND +seq <= ?"
		if err := w.exec(sql, no, int64(p.end.last)); err != nil {
			return err
		}
	}
	return nil
}

// hasKeptEvents reports whether [Journal.Cut] has moved any of an entity's events to the table kept_event.
func (r *Reader) hasKeptEvents(ctx context.Context, entity string) (has bool, err error) {
	if entity == "" {
		return false, nil
	}
	err = r.with(ctx, func(c *conn) error {
		if table, err := c.hasTable(ctx, "kept_event"); err != nil || !table { // an older format is read without migrating it
			return err
		}
		row, err := c.one(ctx, "SELECT 1 FROM kept_event WHERE entity = (SELECT no FROM entity WHERE name = ?) LIMIT 1", entity)
		has = row != nil
		return err
	})
	return has, err
}

// keptEvents verifies the table kept_event, where [Journal.Cut] preserves the old events of surviving entities. It
// checks each event against its checksum, which also covers the entity's name.
func (v *verifier) keptEvents() error {
	if has, err := v.c.hasTable(v.ctx, "kept_event"); err != nil || !has {
		return err
	}
	return v.c.each(v.ctx, "SELECT "+eventColumns+" FROM kept_event v LEFT JOIN entity n ON n.no = v.entity", nil, func(row []driver.Value) error {
		_, err := decodeRow(row)
		v.note(err)
		return nil
	})
}

// copyKeptEvents copies the intact rows of the table kept_event to the repaired journal, except those of entities that
// the repair could not recover.
func (p *repair) copyKeptEvents() error {
	if has, err := p.old.hasTable(p.ctx, "kept_event"); err != nil || !has {
		return err
	}
	err := p.old.each(p.ctx, "SELECT "+eventColumns+", v.entity, v.body"+keptTables, nil, func(row []driver.Value) error {
		if _, err := decodeRow(row); err != nil {
			p.Lost++
			return nil //nolint:nilerr // it is counted, and the others are still worth saving
		}
		return p.w.exec("INSERT OR IGNORE INTO kept_event("+keptColumns+") SELECT ?, no, ?, ?, ?, ? FROM entity WHERE no=?",
			row[0], row[2], row[3], row[7], row[5], row[6])
	})
	if isCorrupt(err) {
		return nil
	}
	return err
}
