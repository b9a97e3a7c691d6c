package notices

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// news is what the ledger adds to the list of open problems: the alarms that never were on it, and how the others ended.
type news struct {
	row    uint64 // the last row that was read
	raised []problems.Problem
	events []entropy.Event // all others
}

func (x *news) empty() bool { return len(x.raised)+len(x.events) == 0 }

// readNews reads the unread rows up to the given one. It stops early at an error, or if there are very many.
func (n *Notifier) readNews(ctx context.Context, through uint64, now time.Time) (news, error) {
	const maxPages = 20
	x := news{row: n.row}
	last, err := n.conf.Ledger.Last(ctx)
	for i := 0; err == nil && x.row < min(last, through) && i < maxPages; i++ {
		var page analysis.LedgerPage
		if page, err = n.conf.Ledger.Events(ctx, entropy.LedgerFilter{After: x.row, Types: newsTypes, Limit: entropy.MaxIngest}); err != nil {
			break
		}
		if x.row = min(last, through); len(page.Entries) == entropy.MaxIngest {
			x.row = min(x.row, page.Next)
		}
		for k := 0; k < len(page.Entries) && page.Entries[k].Row <= x.row; k++ {
			x.add(&page.Entries[k], now)
		}
	}
	return x, err
}

var newsTypes = []string{analysis.EntropyDeviation, analysis.EntropyRecovered, jobs.WorkerRestricted, jobs.WorkerResumed, service.FailoverCompleted}

func (x *news) add(row *analysis.LedgerEntry, now time.Time) {
	var e entropy.Event
	if json.Unmarshal(row.Event, &e) != nil || e.Source.System != "entropy" {
		return
	}
	recent := now.Sub(imports.Known(&e, e.TS)) <= incident.MaxAge
	if e.Type != analysis.EntropyDeviation {
		if recent || e.Type == analysis.EntropyRecovered {
			x.events = append(x.events, e)
		}
		return
	}
	a := &incident.Alarm{ID: e.ID, EntityID: e.EntityID, CorrelationID: e.CorrelationID, EventTags: e.Tags, Received: row.ReceivedAt}
	if recent && !imports.Repeats(&e, incident.MaxAge) && json.Unmarshal(e.Attrs, &a.DeviationAttrs) == nil && a.Bounded && !a.Muted &&
		!incident.LeftToPeers(e.EntityID, e.CorrelationID, a.Step, a.Channel) {
		x.raised = append(x.raised, problems.OfDeviation(a))
	}
}

// applyEvent notes the end of a problem in a target's table, or sends the message about a remedy or a failover.
func (n *Notifier) applyEvent(ctx context.Context, target string, e *entropy.Event, now time.Time) error {
	t, to := n.told[target], n.targets[target]
	_, worker := entropy.SplitEntity(e.EntityID)
	switch e.Type {
	case analysis.EntropyRecovered:
		t.applyEnd(e, to.Serves, now)
	case jobs.WorkerResumed:
		t.settle(worker, now)
	case service.FailoverCompleted:
		var f service.FailoverAttrs
		if json.Unmarshal(e.Attrs, &f) == nil && to.Serves("") {
			text := fmt.Sprintf("Failover: the control plane on %s has taken over from %s: %s", f.To, cmp.Or(f.From, "the old one"), f.Cause)
			return n.requestAlarm(ctx, target, e.EntityID, oneLine(text, maxAlarm), map[string]string{"kind": "failover", "from": f.From, "to": f.To, "cause": f.Cause})
		}
	case jobs.WorkerRestricted:
		w, err := jobs.DecodeWorkerEvent(*e)
		r := w.Attrs.Restriction
		if err != nil || r == nil || r.Until.After(r.Since.Add(r.Pause.D())) || r.Probation < r.Trials || !to.Serves(r.Tenant) {
			break // a trial job only updates a restriction
		}
		channel := entropy.ChannelFailing
		if r.Kind == jobs.RestrictSlow {
			channel = entropy.ChannelSlow
		}
		if key, _ := problems.Key(e.EntityID, "", channel, "", ""); t.Entries[key] == nil { // otherwise the alarm covers its remedy
			return n.requestAlarm(ctx, target, fmt.Sprint(e.Type, worker, r.Kind, r.Tenant, r.Since.UnixMilli()),
				oneLine(fmt.Sprintf("Remedy: worker %s is %s", worker, r.Describe(e.TS)), maxAlarm),
				map[string]string{"kind": "remedy", "worker": worker, "tenant": r.Tenant})
		}
	}
	return nil
}

// outcomes maps each way in which an anomaly can end to its wording in a notification.
var outcomes = map[string]string{analyzer.EndedNormal: "it is back to normal", analyzer.EndedAdopted: "it now counts as normal",
	analyzer.EndedCame: "the event has arrived"}

// applyEnd notes the outcome of a problem. A correction finds the ends of earlier anomalies again, which do not count.
func (t *table) applyEnd(event *entropy.Event, serves func(tenant string) bool, now time.Time) {
	var r analysis.RecoveredAttrs
	if json.Unmarshal(event.Attrs, &r) != nil {
		return
	}
	tenant := ""
	if analysis.IsPeerChannel(r.Channel) {
		tenant = event.Tags["tenant"]
	}
	for _, direction := range []string{"", "faster"} { // an end does not repeat the direction
		key, _ := problems.Key(event.EntityID, r.Step, r.Channel, direction, event.CorrelationID)
		if e := t.Entries[key]; e != nil && serves(tenant) && !r.At.Before(e.Began) {
			t.end(e, tenant, cmp.Or(event.Tags["outcome"], outcomes[r.How], unwatched))
		}
	}
	if event.Tags["manual"] != "" {
		t.settle(event.Tags["worker"], now)
	}
}

// settle lets the problems of a worker that a person has resumed or removed end at once.
func (t *table) settle(worker string, now time.Time) {
	for _, e := range t.Entries {
		if e.Worker == worker && e.Kind != alarms.Stuck {
			e.Settled, t.changed = now, true
		}
	}
}
