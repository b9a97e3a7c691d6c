package peers

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Model is the value of the detected_by tag in this package's events.
const Model = "peers.v1"

// maxBits caps an alarm's surprise score, in bits, as in the analyzer.
const maxBits = 64

// How an alarm ends; see [analysis.RecoveredAttrs].
const (
	endedNormal    = "normal"
	endedForgotten = "forgotten"
	endedAdopted   = "adopted"
)

// alarm is an open alarm with its evidence.
type alarm struct {
	Alarm
	from, raised time.Time
	times        int // how many times the alarm was raised
	p, limit     float64
	n            int
	examples     []string

	remedy     entropy.Restriction  // for a worker's alarm, the restriction to apply
	assignment entropy.AssignmentID // for an alarm about a stuck job, its assignment
	name       string               // that job's name, or ""
	restart    bool                 // that job may be restarted
}

// event returns an event about the alarm, without attrs. Its ID is the same for the same finding.
func (a *alarm) event(typ string, now time.Time) entropy.Event {
	e := entropy.Event{TS: now.UTC(), Type: typ, Schema: analysis.EntropySchema,
		Source: entropy.Source{System: "entropy", NS: map[string]string{"component": "analyzer"}},
		Tags:   map[string]string{"detected_by": Model, "step": a.step(), "channel": a.Channel, "tenant": a.Tenant, "worker": string(a.Worker)}}
	if a.Channel == analysis.ChannelStuck {
		e.EntityID, e.CorrelationID = core.Entity(entropy.KindJob, string(a.Job)), "job/"+string(a.Job)
		e.Tags["assignment"], e.Tags["restart"] = string(a.assignment), strconv.FormatBool(a.restart)
		e.Tags["job"], e.Tags["name"] = a.Label, a.name
	} else {
		e.EntityID = core.Entity(core.KindWorker, string(a.Worker))
		e.CorrelationID = fmt.Sprintf("win:%s/%s:%s", e.EntityID, a.step(), a.from.Format(time.RFC3339Nano))
	}
	e.IdempotencyKey = fmt.Sprintf("%s:%s:%s:%s:%d", typ, a.Channel, e.CorrelationID, a.assignment, a.times)
	sum := sha256.Sum256([]byte(e.IdempotencyKey))
	e.ID = "ent-" + hex.EncodeToString(sum[:16])
	return e
}

// step returns the step name for the alarm's events. It distinguishes the alarms of different tenants about the same worker.
func (a *alarm) step() string {
	if a.Channel == analysis.ChannelStuck || a.Tenant == jobs.DefaultTenant {
		return "attempt"
	}
	return "attempt@" + a.Tenant
}

// commands maps each alarm channel to the action command that remedies it.
var commands = map[string]string{entropy.ChannelFailing: analysis.CommandQuarantineForTenant, entropy.ChannelSlow: analysis.CommandMarkSlow}

// raise emits a deviation event for a new or repeated alarm.
func (m *Monitor) raise(a *alarm, now time.Time) {
	a.raised, a.from, a.p = now, a.from.UTC(), min(1, max(a.p, 1e-300))
	a.times++
	d := analysis.DeviationAttrs{Step: a.step(), Channel: a.Channel, Direction: "slower", At: now.UTC(), Window: analysis.TimeWindow{From: a.from, To: now.UTC()},
		Bits: min(maxBits, math.Log2(1/a.p)), P: a.p, Limit: a.limit, Bounded: true, N: float64(a.n), Why: []string{a.Why},
		Examples: append([]string{}, a.examples...),
		Repeats:  a.times - 1, Suggested: []analysis.SuggestedAction{}, Model: Model}
	e := a.event(analysis.EntropyDeviation, now)
	if command := commands[a.Channel]; command != "" {
		d.Suggested = append(d.Suggested, analysis.SuggestedAction{Command: command, Reversible: true,
			Args: encode(map[string]any{"worker_id": a.Worker, "tenant": a.Tenant})})
		e.Tags["remedy"] = string(encode(a.remedy)) // Restore reads this tag after a restart
	}
	if a.Channel == entropy.ChannelFailing {
		d.Direction = "worse"
	}
	if a.Channel == analysis.ChannelFast {
		d.Direction = "faster"
	}
	if advice := m.advice(&a.Alarm); advice != "" {
		d.Why = append(d.Why, advice)
	}
	e.Attrs = encode(d)
	m.out.Events = append(m.out.Events, e)
}

// end closes the alarm *open, if it is not nil. outcome is an optional explanation for the people who were notified of
// the alarm.
func (m *Monitor) end(open **alarm, how, outcome string, now time.Time) {
	a := *open
	if a == nil {
		return
	}
	*open = nil
	e := a.event(analysis.EntropyRecovered, now)
	if outcome != "" {
		e.Tags["outcome"] = outcome
	}
	e.CausationID = a.event(analysis.EntropyDeviation, now).ID
	e.Attrs = encode(analysis.RecoveredAttrs{Step: a.step(), Channel: a.Channel, At: now.UTC(), From: a.from, How: how})
	m.out.Events = append(m.out.Events, e)
}

func encode(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("peers: encode %T: %v", v, err)) // cannot happen, because all numbers are finite
	}
	return b
}

// Restore reopens the alarms that were open before a restart, given this package's events in their order. Call it after
// the workers and running jobs are known. It ends the alarms of jobs that have ended since.
func (m *Monitor) Restore(events []entropy.Event, now time.Time) {
	key := func(e *entropy.Event) string { return e.Tags["channel"] + e.CorrelationID + e.Tags["assignment"] }
	last := make(map[string]int)
	for i := range events {
		last[key(&events[i])] = i
	}
	for i := range events {
		e := &events[i]
		m.restoreAdoption(e)
		var d analysis.DeviationAttrs
		if last[key(e)] != i || e.Type != analysis.EntropyDeviation || json.Unmarshal(e.Attrs, &d) != nil || len(d.Why) == 0 {
			continue
		}
		a := &alarm{Channel: d.Channel, Tenant: e.Tags["tenant"], Worker: entropy.WorkerID(e.Tags["worker"]), Why: d.Why[0], Muted: d.Muted,
			from: d.Window.From, raised: d.At, times: d.Repeats + 1, p: d.P, limit: d.Limit, n: int(d.N), examples: d.Examples,
			assignment: entropy.AssignmentID(e.Tags["assignment"]), restart: e.Tags["restart"] == "true"}
		var place **alarm
		if d.Channel == analysis.ChannelStuck {
			_, id := entropy.SplitEntity(e.EntityID)
			a.Job, a.Label, a.name = entropy.JobID(id), cmp.Or(e.Tags["job"], id), e.Tags["name"]
			if r := m.running[a.Job]; r != nil && r.id == a.assignment {
				place = &r.stuck
			}
		} else if d.Channel == analysis.ChannelFast {
			place = &m.seat(a.Tenant, a.Worker, now).fast
		} else if json.Unmarshal([]byte(e.Tags["remedy"]), &a.remedy) == nil {
			place = m.seat(a.Tenant, a.Worker, now).alarm(a.remedy.Kind)
		}
		if place != nil && *place == nil {
			*place = a
			continue
		}
		m.end(&a, endedForgotten, "it ended while the control plane was down", now)
	}
}

// Open returns an event without attrs for each open alarm.
func (m *Monitor) Open(now time.Time) (all []entropy.Event) {
	m.eachAlarm(func(a *alarm) { all = append(all, a.event(analysis.EntropyDeviation, now)) })
	return all
}

// SetMuted notes which alarms are muted, by the IDs from [Monitor.Open]. An alarm that is still open when its mute
// ends is raised again.
func (m *Monitor) SetMuted(byID map[string]bool, now time.Time) {
	m.eachAlarm(func(a *alarm) {
		if muted, known := byID[a.event(analysis.EntropyDeviation, now).ID]; known && muted != a.Muted {
			if a.Muted = muted; !muted {
				m.raise(a, now)
			}
		}
	})
}
