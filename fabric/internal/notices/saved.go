package notices

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// The incidents are saved because they can outlast their alarms in the ledger, which retention and corrections remove.
// The file may lag behind the ledger: restoreIncidents replays the rest.

const incidentsFormat = 1

// savedIncidents is the content of [Config.IncidentsFile].
type savedIncidents struct {
	Format  int
	Row     uint64 // the incidents reflect at least the ledger's rows up to this one
	Targets map[string]*incident.Tracker[*alarm]
	Lost    map[string]entropy.WorkerID
}

// savedAlarm is what an alarm still needs once it is part of an incident.
type savedAlarm struct {
	Kind, Cause, Former, Tenant, Text, Subject string

	Fields    map[string]any
	Began     time.Time
	Escalated time.Time `json:",omitzero"`
}

// MarshalJSON encodes the alarm as a savedAlarm.
func (a *alarm) MarshalJSON() ([]byte, error) {
	return json.Marshal(savedAlarm{Kind: a.kind, Cause: a.cause, Former: a.former, Tenant: a.tenant,
		Text: a.text, Subject: a.subject, Fields: a.fields, Began: a.began, Escalated: a.escalated})
}

// UnmarshalJSON decodes a savedAlarm.
func (a *alarm) UnmarshalJSON(data []byte) error {
	var s savedAlarm
	err := json.Unmarshal(data, &s)
	*a = alarm{kind: s.Kind, cause: s.Cause, former: s.Former, tenant: s.Tenant,
		text: s.Text, subject: s.Subject, fields: s.Fields, began: s.Began, escalated: s.Escalated}
	return err
}

// saveIncidents writes the incidents to their file if they have changed.
func (n *Notifier) saveIncidents(ctx context.Context) error {
	if n.partial {
		return nil
	}
	row, err := n.conf.Ledger.Cursor(ctx, cursor) // read first, so that it is not ahead of the incidents
	if err != nil {
		return err
	}
	n.alarming.Lock()
	data, err := json.Marshal(savedIncidents{Format: incidentsFormat, Row: row, Targets: n.incidents, Lost: n.lost})
	n.alarming.Unlock()
	sum := sha256.Sum256(data)
	if err != nil || sum == n.savedSum {
		return err
	}
	if err := atomicfile.Write(n.conf.IncidentsFile, data, 0o600); err != nil {
		return err
	}
	n.savedSum = sum
	return nil
}

// loadIncidents reads the saved incidents, if there are any. After an error, the notifier is unchanged.
func (n *Notifier) loadIncidents(ctx context.Context) error {
	data, err := os.ReadFile(n.conf.IncidentsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var s savedIncidents
	handled, cursorErr := n.conf.Ledger.Cursor(ctx, cursor)
	switch err := cmp.Or(err, cursorErr, json.Unmarshal(data, &s)); {
	case err != nil:
		return err
	case s.Format != incidentsFormat:
		return fmt.Errorf("unknown format %d", s.Format)
	case s.Row > handled:
		return errors.New("they are newer than the ledger")
	}
	n.savedRow, n.lost = s.Row, s.Lost
	for name, t := range s.Targets {
		switch {
		case t == nil || len(t.Incidents()) == 0:
		case n.incidents[name] == nil:
			n.conf.Logger.Warn("an alarm target was removed or renamed; the ends of its open incidents are not sent", "target", name)
		default:
			t.Forget(func(x *incident.Incident[*alarm]) bool { return !n.maySee(name, x) })
			restoreRules(t)
			n.incidents[name] = t
		}
	}
	return nil
}

// restoreRules gives each loaded alarm its rule, which only the tracker saves.
func restoreRules(t *incident.Tracker[*alarm]) {
	for _, x := range t.Incidents() {
		for _, a := range x.Alarms {
			a.Value.rule = a.Rule
		}
	}
}

// maySee reports whether a target still serves all tenants of a saved incident.
func (n *Notifier) maySee(name string, x *incident.Incident[*alarm]) bool {
	target := n.targets[name]
	return !slices.ContainsFunc(x.Alarms, func(a *incident.Alarm[*alarm]) bool {
		if a.Value != nil && a.Value.kind == alarms.Braked {
			return !target.Serves(a.Value.subject)
		}
		return a.Value == nil || !target.Serves(a.Value.tenant)
	})
}
