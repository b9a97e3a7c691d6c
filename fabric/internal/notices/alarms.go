package notices

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// lookInterval is the longest time between two comparisons. News in the ledger causes one within a second.
	lookInterval = 5 * time.Second
	// alarmsPerHour limits the messages per target and budget. One further message reports that the limit was reached.
	alarmsPerHour = 30
	// firstLookTimeout is how long a new target's first message waits for the analyzer.
	firstLookTimeout = time.Minute
	// cursorRows is how far the saved cursor may lag while there is no news.
	cursorRows = 1000
)

func (n *Notifier) wantsAlarms() bool { return len(n.told) > 0 }

// watchAlarms keeps the targets informed until ctx ends.
func (n *Notifier) watchAlarms(ctx context.Context) {
	ticker := time.NewTicker(lookInterval)
	defer ticker.Stop()
	for due, failing := true, false; ; {
		changed := n.conf.Ledger.Changed() // subscribe before reading, so that no commit is missed
		err := n.look(ctx, due, time.Now())
		if err != nil && !failing && ctx.Err() == nil {
			n.conf.Logger.Warn("cannot send the alarms; retrying", "error", err)
		}
		if failing = err != nil || failing && !due; retry.Sleep(ctx, time.Second) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
			due = false
		case <-ticker.C:
			due = true
		}
	}
}

// look compares the open problems with what each target was told, if that is due or the ledger has news, and sends the differences.
func (n *Notifier) look(ctx context.Context, due bool, now time.Time) error {
	if n.conf.Ready() != nil {
		return nil //nolint:nilerr // no message can be requested; watchOutages reports that
	}
	x, unread := n.readNews(ctx, math.MaxUint64, now)
	if !due && x.empty() {
		n.row = x.row
		return unread
	}
	list := n.conf.Problems(ctx)
	if list.Knows(alarms.Anomaly) { // read exactly the rows that the list reflects
		x, unread = n.readNews(ctx, list.Row, now)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var err error
	for name := range n.told {
		err = errors.Join(err, n.update(ctx, name, &list, &x, now))
	}
	if err == nil {
		n.row = x.row
	}
	for name := range n.told {
		err = errors.Join(err, n.tell(ctx, name, &list, now))
	}
	if err = errors.Join(err, n.save()); err == nil && (!x.empty() || n.row >= n.savedRow+cursorRows) {
		err, n.savedRow = n.conf.Ledger.SetCursor(ctx, cursor, n.row), n.row
	}
	return errors.Join(unread, err) // an unreadable ledger must not hold back the alarm about it
}

// visible returns the problems of which a target is notified, by key. A target that is limited to some tenants gets
// none of the cluster, which may mention other tenants' jobs. Of several with one key, the largest that is not postponed counts.
func (n *Notifier) visible(name string, all []problems.Problem) map[string]*problems.Problem {
	target, byKey := n.targets[name], make(map[string]*problems.Problem)
	for i := range all {
		p := &all[i]
		itself := p.Key == alarms.Key(service.Alarm{Kind: alarms.TargetFailing, Subject: name})
		if to := alarms.TraitsOf(p.Kind).Audience; to != alarms.Operators && to != alarms.Tenant || !target.Serves(p.Tenant) || itself {
			continue
		}
		if other := byKey[p.Key]; other == nil || !p.Postponed && (other.Postponed || p.Size > other.Size) {
			byKey[p.Key] = p
		}
	}
	return byKey
}

// update brings a target's table up to date.
func (n *Notifier) update(ctx context.Context, name string, list *problems.Snapshot, x *news, now time.Time) (err error) {
	t, target := n.told[name], n.targets[name]
	t.observe(n.visible(name, list.Open), n.visible(name, x.raised), list.Knows, now)
	for i := range x.events {
		err = errors.Join(err, n.applyEvent(ctx, name, &x.events[i], now))
	}
	for i := range list.Open {
		if p := &list.Open[i]; p.Kind == alarms.Braked && target.Serves(p.Tenant) {
			key, _ := problems.Key(p.Group, "", alarms.Failing, "", "")
			if e := t.Entries[key]; e != nil && e.Outcomes[p.Tenant] == "" && e.Tenant != p.Tenant {
				t.end(e, p.Tenant, "its jobs kept failing on it too")
			}
		}
	}
	for _, e := range t.Entries {
		switch {
		case e.Kind == alarms.Stuck:
			n.followJob(ctx, name, e, now)
		case e.Kind == alarms.Lost && !e.Absent.IsZero():
			if slices.ContainsFunc(list.Workers, func(w entropy.WorkerInfo) bool { return string(w.ID) == e.Worker && w.State != jobs.WorkerLeft }) {
				t.end(e, "", "it is back")
			} else if list.WorkersErr == nil {
				t.end(e, "", "it has left or was removed")
				e.Settled = e.Absent
			}
		}
	}
	return err
}

// followJob ends the entry of a stuck job with that job. It drops the entry if the job's own messages tell the target as much.
func (n *Notifier) followJob(ctx context.Context, name string, e *entry, now time.Time) {
	t, id := n.told[name], entropy.JobID(e.Fields["job_id"])
	if !e.told() && n.knowsOfHang(ctx, name, id, now) {
		t.drop(e)
	}
	if !e.told() || e.Absent.IsZero() {
		return
	}
	switch j, err := n.conf.Service.Job(ctx, id); {
	case entropy.ErrorCode(err) == entropy.CodeNotFound, err == nil && j.Spec.Notify == name && j.Spec.Array == nil && wanted(j):
		t.drop(e)
	case err == nil && j.State.Terminal():
		t.end(e, e.Tenant, "it has ended as "+string(j.State))
		e.Settled = e.Absent
	}
}

// tell requests the messages that are due for a target.
func (n *Notifier) tell(ctx context.Context, name string, list *problems.Snapshot, now time.Time) error {
	t, up := n.told[name], now.Sub(list.Started)
	due, previous := t.changes(n.targets[name].Remind.D(), now), t.Sent
	early := t.New && up < firstLookTimeout && (!list.Knows(alarms.Anomaly) || t.Upgraded && up < alarms.TraitsOf(alarms.Other).Grace+lookInterval)
	if early {
		delete(due, opened)
	}
	due[resolved] = slices.DeleteFunc(due[resolved], func(e *entry) bool { return !list.Knows(e.Kind) })
	due[reminder] = slices.DeleteFunc(due[reminder], func(e *entry) bool {
		dismissed := n.conf.Dismissed(&e.Problem)
		if dismissed {
			e.Last = now
		}
		return dismissed
	})
	for _, c := range []change{resolved, opened, reminder} {
		for _, entries := range bundle(c, due[c], t.New && c == opened) {
			if err := n.post(ctx, name, c, entries, previous, now); err != nil {
				return err
			}
		}
	}
	if t.New && !early {
		t.New, t.Upgraded, t.changed = false, false, true
	}
	return nil
}

// post requests one message and records it, unless the target has reached its hourly limit. previous is when the target last got any.
func (n *Notifier) post(ctx context.Context, name string, c change, entries []*entry, previous, now time.Time) error {
	t, of := n.told[name], budget(c, entries[0])
	t.Recent[of] = slices.DeleteFunc(t.Recent[of], func(at time.Time) bool { return now.Sub(at) >= time.Hour })
	if c != resolved && len(t.Recent[of]) >= alarmsPerHour {
		return n.requestAlarm(ctx, name, "limit "+of+now.UTC().Truncate(time.Hour).String(), fmt.Sprintf(
			"More than %d alarms about %s were raised within an hour; further ones are sent later. See entropy status and entropy surprise.", alarmsPerHour, of),
			map[string]string{"kind": "limit"})
	}
	var stillOpen []*entry
	if c == resolved {
		stillOpen = t.symptomsOf(entries, now)
	}
	cause := fmt.Sprint(c, " ", previous.UnixNano())
	for _, e := range entries {
		cause += "\x00" + e.Key
		e.Owed, t.changed = e.Owed || c == opened, true
	}
	_ = n.save() // so that a crash cannot hide this message from the table; look reports a failure
	text, fields := compose(c, entries, stillOpen, n.conf.Console, now)
	if err := n.requestAlarm(ctx, name, cause, text, fields); err != nil {
		return err
	}
	if t.Sent = now; c != resolved {
		t.Recent[of] = append(t.Recent[of], now)
	}
	t.commit(c, entries, now)
	t.commit(opened, stillOpen, now)
	return nil
}

// requestAlarm requests the action that sends an alarm to a target, unless there is one for the same cause.
func (n *Notifier) requestAlarm(ctx context.Context, target, cause, text string, fields map[string]string) error {
	return n.request(ctx, &message{command: CommandAlarm, cause: target + "\x00" + cause, args: map[string]any{"to": target, "text": text, "fields": fields}})
}
