package orders

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// reportKey returns a report's ordering key, so that the reports of one action are processed in order. It stores the
// envelope in m.Note, so that it is decoded once.
func reportKey(m *bus.Message) string {
	e, action := readReport(m)
	if e == nil {
		return "" // an unreadable message needs no ordering
	}
	m.Note = e
	return action
}

// readReport decodes the envelope of a report, and fills in fields that a minimal executor may omit: it generates
// an event ID, and copies a top-level action_id into the attrs. It returns nil if m is not an envelope.
func readReport(m *bus.Message) (e *entropy.Event, action string) {
	var r struct {
		entropy.Event
		ActionID string `json:"action_id"`
	}
	if json.Unmarshal(m.Data, &r) != nil {
		return nil, ""
	}
	if r.ID == "" {
		r.ID = fmt.Sprintf("report-%d-%d", m.Stored.UnixMilli(), m.Seq) // stable across redeliveries
	}
	var attrs map[string]json.RawMessage
	if len(r.Attrs) > 0 && json.Unmarshal(r.Attrs, &attrs) != nil {
		return &r.Event, "" // the error is reported when the attrs are decoded
	}
	if attrs["action_id"] == nil && r.ActionID != "" {
		if attrs == nil {
			attrs = make(map[string]json.RawMessage)
		}
		attrs["action_id"], _ = json.Marshal(r.ActionID) // cannot fail for a string
		r.Attrs, _ = json.Marshal(attrs)                 // cannot fail for decoded JSON
	}
	_ = json.Unmarshal(attrs["action_id"], &action) // an invalid ID is reported when the attrs are decoded
	return &r.Event, action
}

// takeReport processes an executor's report and sends the verdict.
func (d *Dispatcher) takeReport(ctx context.Context, m bus.Message) bus.Disposition {
	executor := m.Subject[strings.LastIndexByte(m.Subject, '.')+1:]
	read, _ := m.Note.(*entropy.Event)
	var v *actions.ActionVerdict
	var err error
	if read != nil && strings.EqualFold(read.Type, actions.ExecutorAnnouncedType) {
		v, err = d.takeAnnouncement(ctx, executor, read)
	} else {
		v, err = d.system.Load().TakeActionReport(ctx, m.Subject, executor, m.Data, read)
	}
	if err == nil && d.conf.Barrier(ctx) != nil { // the standby must have the report before a verdict lets the executor start
		return bus.Later(0)
	}
	if err != nil {
		return dispositionOf(err)
	}
	if v == nil {
		return bus.Ack()
	}
	data, err := json.Marshal(v)
	if err == nil {
		err = d.bus.Tell(bus.SubjectVerdict+"."+executor, data)
	}
	if err != nil { // the executor repeats an unanswered report
		d.log.Debug("answer an executor", "executor", executor, "error", err)
	}
	d.publishProgress(ctx, read, v)
	return bus.Ack()
}
