package notices

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

const (
	cursor      = "notices" // name of the ledger cursor
	savedFormat = 2
)

// saved is the content of [Config.IncidentsFile].
type saved struct {
	Format  int
	Told    map[string]*table
	Targets map[string][]oldIncident `json:",omitempty"` // format 1
}

// save writes the tables to their file if they have changed.
func (n *Notifier) save() error {
	changed := false
	for _, t := range n.told {
		changed = changed || t.changed
	}
	if !changed {
		return nil
	}
	if err := atomicfile.WriteJSON(n.conf.IncidentsFile, saved{Format: savedFormat, Told: n.told}, 0o600); err != nil {
		return fmt.Errorf("save what the targets were told: %w", err)
	}
	for _, t := range n.told {
		t.changed = false
	}
	return nil
}

// load reads the saved tables and the cursor. On first use that is the ledger's end, because the open alarms are sent anyway.
func (n *Notifier) load(ctx context.Context, now time.Time) (err error) {
	var s saved
	found, err := atomicfile.ReadJSON(n.conf.IncidentsFile, &s)
	if found && (err != nil || s.Format != 1 && s.Format != savedFormat) {
		n.conf.Logger.Warn("cannot use the saved incidents; each alarm target gets one message with the open alarms",
			"file", n.conf.IncidentsFile, "format", s.Format, "error", err)
		s = saved{}
	}
	for name := range n.told {
		t := s.Told[name]
		if t == nil || t.Entries == nil || t.Until == nil || t.Recent == nil {
			t = newTable(now)
			t.upgrade(s.Targets[name], s.Format == 1)
		}
		target := n.targets[name]
		maps.DeleteFunc(t.Entries, func(_ string, e *entry) bool { return e == nil || e.Fields == nil || !target.Serves(e.Tenant) })
		for _, e := range t.Entries {
			maps.DeleteFunc(e.Outcomes, func(tenant, _ string) bool { return !target.Serves(tenant) })
		}
		n.told[name], t.changed = t, true
	}
	if n.row, err = n.conf.Ledger.Cursor(ctx, cursor); err == nil && n.row == 0 {
		if n.row, err = n.conf.Ledger.Last(ctx); err == nil && n.row > 0 {
			err = n.conf.Ledger.SetCursor(ctx, cursor, n.row)
		}
	}
	n.savedRow = n.row
	return err
}

// oldIncident is an incident as release 0.5.0 saved it. Its target was told of the first alarm.
type oldIncident struct {
	Sent   bool
	Began  time.Time
	Alarms []struct {
		ID, Fault, Outcome string
		Open               bool
		Value              struct {
			Tenant, Text, Subject, Kind string
			Fields                      map[string]string
			Began                       time.Time
		}
	}
}

// upgrade fills a new table from the incidents of release 0.5.0. If only later alarms keep an incident open, they replace its first.
func (t *table) upgrade(incidents []oldIncident, upgraded bool) {
	t.Upgraded = upgraded
	for _, x := range incidents {
		open := false
		for i := range x.Alarms {
			open = open || x.Alarms[i].Open
		}
		if !x.Sent || len(x.Alarms) == 0 || open && !x.Alarms[0].Open {
			continue
		}
		first := &x.Alarms[0]
		e := &entry{Problem: x.problem(), Seen: x.Began, First: x.Began, Last: t.Sent, ToldSize: -1}
		e.Subject, e.Text = first.Value.Subject, strings.TrimPrefix(first.Value.Text, "Alarm: ")
		if t.Entries[e.Key] = e; first.Outcome != "" {
			t.end(e, e.Tenant, first.Outcome)
		}
	}
}

// problem returns the incident's first alarm as the list has it today.
func (x *oldIncident) problem() problems.Problem {
	first := &x.Alarms[0]
	v, f := &first.Value, first.Value.Fields
	if v.Kind == "lost" {
		return problems.OfLoss(&entropy.WorkerInfo{ID: entropy.WorkerID(f["worker"]), LostAt: &x.Began}, x.Began)
	}
	a := incident.Alarm{EventTags: map[string]string{"tenant": v.Tenant, "worker": f["worker"]}}
	a.EntityID, a.Step, a.Channel = cmp.Or(f["entity"], core.Entity(core.KindWorker, f["worker"])), f["step"], cmp.Or(f["channel"], v.Kind)
	if id := f["job_id"]; id != "" {
		a.EntityID = core.Entity(entropy.KindJob, id)
	}
	// The ID of a lasting anomaly is its quoted entity and step, its channel, and then its correlation ID and start time.
	if rest, ok := strings.CutPrefix(first.ID, fmt.Sprintf("%q %q missing ", a.EntityID, a.Step)); ok {
		a.CorrelationID = strings.TrimSuffix(rest, fmt.Sprint(v.Began.UnixNano()))
	}
	switch {
	case strings.HasPrefix(first.ID, "rare "):
		a.Direction = "rare"
	case first.Fault == incident.Fault(a.EntityID, a.Step, a.Channel):
		a.Direction = "faster" // it was no part of a slowdown
	}
	a.Window.From, a.Sensitive = v.Began, first.Fault == ""
	return problems.OfDeviation(&a)
}
