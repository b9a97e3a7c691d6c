package notices

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
)

// rebuildAge is how far back the incidents are rebuilt from the ledger if none were saved.
const rebuildAge = 30 * 24 * time.Hour

// restoreIncidents replays the alarms that an earlier process handled after it last saved the incidents.
func (n *Notifier) restoreIncidents(ctx context.Context, now time.Time) (err error) {
	defer func() { n.partial = err != nil }()
	handled, err := n.conf.Ledger.Cursor(ctx, cursor)
	if err != nil {
		return err
	}
	q := entropy.LedgerFilter{After: n.savedRow, Types: described, Limit: entropy.MaxIngest} // no From: a recent import can raise alarms with old dates
	for {
		page, err := n.conf.Ledger.Events(ctx, q)
		for i := range page.Entries {
			row := &page.Entries[i]
			if row.Row > handled || n.savedRow == 0 && now.Sub(row.ReceivedAt) > rebuildAge {
				continue
			}
			if a := describeRow(row, row.ReceivedAt); a != nil {
				n.restoreAlarm(ctx, a, row.ReceivedAt, a.rule.Wait > 0 && now.Sub(row.ReceivedAt) < time.Hour)
			}
		}
		if q.After = page.Next; err != nil || len(page.Entries) < q.Limit {
			return err
		}
	}
}

// restoreAlarm replays a past alarm into each target's incidents. Unless the "news" argument is true, the alarm opens a
// new incident only for the targets that were already notified of it.
func (n *Notifier) restoreAlarm(ctx context.Context, a *alarm, at time.Time, news bool) {
	n.alarming.Lock()
	defer n.alarming.Unlock()
	for name, t := range n.incidents {
		n.continueWithdrawn(ctx, name, a, at)
		if target := n.targets[name]; n.applyEnd(name, a, at) || a.rule.ID == "" || !target.Serves(a.tenant) {
			continue
		}
		if told := n.sent(ctx, name, a.cause); told && a.rule.Lasts || (told || news) && !a.repeat || t.Find(&a.rule, at) != nil {
			x := addAlarm(t, a, at)
			x.Announced, x.Sent = x.Announced || told, x.Sent || told && x.Alarms[0].ID == a.rule.ID
		}
	}
}
