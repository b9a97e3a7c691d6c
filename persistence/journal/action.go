package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// An action is stored like any other document. It also has a row in the action table, which list queries use.

// actionRow is a row of the table action, without the ordinal.
type actionRow struct{ id, state, command, tenant, target string }

func newActionRow(a *actions.Action) *actionRow {
	return &actionRow{string(a.ID), string(a.State), a.Spec.Command, a.Tenant, a.Target}
}

// storeAction writes the row of an action. Only its state ever changes.
func (t *tx) storeAction(n *netChange) error {
	r := n.last.doc.action
	if r == nil {
		return nil
	}
	if n.expected == 0 {
		_, err := t.w.insertAction.exec(n.last.no, r.id, r.state, r.command, r.tenant, r.target)
		return asConflict(err, "%s already exists", n.last.change.Entity)
	}
	_, err := t.w.updateAction.exec(r.state, n.last.no)
	return err
}

// maxPage is the approximate limit on the total size of the records in a page of actions, in bytes.
const maxPage = 8 << 20

// Actions returns a page of full action records, newest first. The cursor is the previous page's Next; an invalid
// one gives CodeInvalid. A page may be shorter than the limit if the actions are large. Filters on state, command
// and target use an index.
func (r *Reader) Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	limit := min(cmp.Or(f.Limit, defaultList), entropy.MaxBatch)
	before, err := parseCursor(f.Cursor)
	if err != nil || limit < 0 {
		return entropy.ActionPage{}, entropy.Errorf(entropy.CodeInvalid, "invalid cursor or limit").
			WithHint("use the previous page's next value as the cursor, and a limit of 1 to %d", entropy.MaxBatch)
	}
	where, args := []string{"a.ordinal < ?"}, []driver.Value{before}
	and := func(column, want string) {
		if want != "" {
			where, args = append(where, "a."+column+" = ?"), append(args, want)
		}
	}
	and("command", f.Command)
	and("tenant", f.Tenant)
	and("target", f.Target)
	if f.CorrelationID != "" {
		where, args = append(where, "json_extract(d.record, '$.correlation_id') = ?"), append(args, f.CorrelationID)
	}
	if len(f.States) > 0 {
		where = append(where, "a.state IN (?"+strings.Repeat(",?", len(f.States)-1)+")")
		for _, s := range f.States {
			args = append(args, string(s))
		}
	}
	page := entropy.ActionPage{Actions: []*actions.Action{}}
	var last int64
	size := 0
	err = r.snapshot(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT a.ordinal, d.record FROM action a JOIN doc d ON d.kind = 'action' AND d.id = a.id WHERE "+strings.Join(where, " AND ")+
			" ORDER BY a.ordinal DESC LIMIT ?", append(args, int64(limit+1)), func(row []driver.Value) error {
			if size += len(str(row[1])); len(page.Actions) == limit || size > maxPage && len(page.Actions) > 0 {
				size = maxPage + 1
				page.Next = strconv.FormatInt(last, 36)
				return nil
			}
			a := new(actions.Action)
			if err := json.Unmarshal([]byte(str(row[1])), a); err != nil {
				return fmt.Errorf("action %d: %w", num(row[0]), err)
			}
			page.Actions, last = append(page.Actions, a), num(row[0])
			return nil
		})
	})
	return page, err
}

// compareAction checks the row of the action that was just replayed.
func (v *verifier) compareAction(p *replay, a *actions.Action) error {
	v.actions++
	row, err := v.c.one(v.ctx, "SELECT id, state, command, tenant, target FROM action WHERE ordinal=?", p.no)
	if err != nil {
		return err
	}
	if row == nil {
		v.problem(p.lastSeq, p.name, "it has no row in the table action")
		return nil
	}
	got := actionRow{str(row[0]), str(row[1]), str(row[2]), str(row[3]), str(row[4])}
	if want := newActionRow(a); got != *want {
		v.problem(p.lastSeq, p.name, "the table action has %+v, a replay gives %+v", got, *want)
	}
	return nil
}

// hasActions reports whether the file has the action table. A journal opened read-only may have an older format.
func (v *verifier) hasActions() (bool, error) {
	return v.c.hasTable(v.ctx, "action")
}
