package live

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
)

// openRows compares each list of a source's open rows with the findings about its earlier lists. Those findings are its
// only lasting state, so a restart needs no list.
type openRows struct {
	lists    map[string]*openrows.Collector // by source
	reported map[rowKey]rowFinding
}

// rowKey identifies an open row in findings.
type rowKey struct {
	entity, step, name string
	start              time.Time // in UTC
}

// rowFinding is the finding about an overdue row.
type rowFinding struct {
	id, source string
	adopted    bool // a user has ended it, so it is not reported again while the row is open
}

// openRowsTag marks a finding about an overdue row. Its value is the row's source.
const openRowsTag = "open_rows"

func newOpenRows() openRows {
	return openRows{map[string]*openrows.Collector{}, map[rowKey]rowFinding{}}
}

// apply follows one of the analyzer's own events.
func (o openRows) apply(v *entropy.Event) {
	var d analysis.DeviationAttrs
	var r analysis.RecoveredAttrs
	switch source := v.Tags[openRowsTag]; {
	case source == "":
	case v.Type == analysis.EntropyDeviation && json.Unmarshal(v.Attrs, &d) == nil:
		o.reported[rowKey{v.EntityID, d.Step, v.CorrelationID, d.Window.From.UTC()}] = rowFinding{id: v.ID, source: source}
	case v.Type == analysis.EntropyRecovered && json.Unmarshal(v.Attrs, &r) == nil:
		key := rowKey{v.EntityID, r.Step, v.CorrelationID, r.From.UTC()}
		if delete(o.reported, key); r.How == analyzer.EndedAdopted {
			o.reported[key] = rowFinding{source: source, adopted: true}
		}
	}
}

// keys returns the rows whose findings match, in a fixed order.
func (o openRows) keys(match func(rowKey, rowFinding) bool) []rowKey {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(o.reported)), func(k rowKey) bool { return !match(k, o.reported[k]) })
	slices.SortFunc(keys, func(a, b rowKey) int {
		return cmp.Or(a.start.Compare(b.start), cmp.Compare(a.entity, b.entity), cmp.Compare(a.step, b.step), cmp.Compare(a.name, b.name))
	})
	return keys
}

// takeOpenRows processes an event if it is part of a list.
func (e *engine) takeOpenRows(v *entropy.Event) {
	if v.Type != openrows.Type {
		return
	}
	system := shortenName(v.Source.System)
	c := e.openRows.lists[system]
	if c == nil && system != "" && len(e.openRows.lists) < maxSources {
		c = new(openrows.Collector)
		e.openRows.lists[system] = c
	}
	if c == nil || v.TS.After(e.received.Add(e.skew)) || !c.Add(v) {
		return
	}
	if !e.replaying {
		e.judgeOpenRows(system, &c.Newest, v.ID)
	}
	c.Newest.Rows = nil
}

// judgeOpenRows ends the findings about rows that are no longer open, and reports the rows that have become overdue.
func (e *engine) judgeOpenRows(system string, list *openrows.List, cause string) {
	var started []analyzer.Observation
	ended := make(map[rowKey]bool, len(list.Rows))
	for _, r := range list.Rows {
		key := rowKey{shortenName(r.Entity), shortenName(r.Step), shortenName(r.Case), r.Start.UTC()}
		if ended[key] = r.Ended; !r.Ended {
			started = append(started, analyzer.Observation{Entity: key.entity, Step: key.step, Case: key.name, At: key.start})
		}
	}
	for _, key := range e.openRows.keys(func(_ rowKey, f rowFinding) bool { return f.source == system }) {
		if came, listed := ended[key]; came {
			e.endRow(key, list.At, analyzer.EndedCame)
		} else if !listed {
			e.endRow(key, list.At, analyzer.EndedGivenUp)
		}
	}
	if s := e.sources[system]; s != nil {
		b := s.batch // a copy, because a list does not count as a delivery of events
		b.add(list.At, e.received, s.spoke)
		e.arrival = arrival{since: b.since}
	}
	for _, d := range e.analyzer.Overdue(started, list.At) {
		if _, known := e.openRows.reported[rowKey{d.Entity, d.Step, d.Case(), d.From}]; !known {
			v, err := deviationEvent(&d, cause, false, e.tags.shared(&d))
			e.deviations++
			e.emitForRow(v, err, system, cause)
		}
	}
	e.arrival = arrival{}
}

// adoptRows ends the findings about the overdue rows of an entity, or of a whole kind.
func (e *engine) adoptRows(entity, step string) {
	for _, key := range e.openRows.keys(func(k rowKey, f rowFinding) bool {
		return !f.adopted && k.step == step && (k.entity == entity || imports.KindOf(k.entity) == entity)
	}) {
		e.endRow(key, e.received, analyzer.EndedAdopted)
	}
}

func (e *engine) endRow(key rowKey, at time.Time, how string) {
	f := e.openRows.reported[key]
	if delete(e.openRows.reported, key); f.adopted {
		return
	}
	v, err := recoveredEvent(&analyzer.Ended{Entity: key.entity, Step: key.step, Channel: analyzer.Missing, Case: key.name, From: key.start, At: at, How: how})
	v.CausationID = f.id
	e.emitForRow(v, err, f.source, f.id)
}

// emitForRow queues a finding about a row, or its end. A row can leave the list and return, so the event's ID includes its cause.
func (e *engine) emitForRow(v entropy.Event, err error, source, cause string) {
	if err == nil {
		v.IdempotencyKey += ":" + cause
		v.ID, v.Tags[openRowsTag] = identifier(v.IdempotencyKey), source
		e.markArrival(&v)
		e.openRows.apply(&v)
	}
	e.emit(v, err)
}

// rowName returns the name of a row that was imported with a key, or nil. Its event has no case, and its attrs hold only the
// key's columns and the measurements.
func rowName(v *entropy.Event) []string {
	var cells map[string]json.RawMessage
	_ = json.Unmarshal(v.Attrs, &cells) // other attrs name nothing
	var parts []string
	for _, column := range slices.Sorted(maps.Keys(cells)) {
		if column != "value" && !strings.HasPrefix(column, "latency") && !strings.HasPrefix(column, "duration") {
			parts = append(parts, column+":"+strings.Trim(string(cells[column]), `"`))
		}
	}
	if len(parts) == 0 {
		return nil
	}
	return []string{shortenName(strings.Join(parts, ","))}
}
