package ledger

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Mark holds the values that ledgers extract from an event for their statistics. It depends only on the event, so
// ledgers with the same events have the same statistics.
type Mark struct {
	// Entity is the entity that the step is counted under. For Entropy's own events it is "<kind>:*", because each job
	// or action occurs only once. It is "" if the event is not counted.
	Entity string
	Step   string
	Hour   int64         // hours since 1970, clamped by Within
	Bucket int           // the [core.LatencyBucket], or NotTimed if the event has no latency
	Took   time.Duration // the latency
	Case   string        // the sequence within which transitions are counted; "" if none
	Begins bool          // the event is known to be the first of its case
	Tenant string

	Action  *ActionMark // nil unless the event belongs to an action
	Trigger string      // the correlation ID of an entropy.deviation event; otherwise ""
}

// NotTimed is the bucket for events without a latency.
const NotTimed = -1

// ActionMark holds the values extracted from an action's event.
type ActionMark struct {
	ID, Command, Tenant, Correlation string

	Type  string
	State actions.ActionState // the state after the event; "" if the event does not set one
	// Rank is the state's position in the action lifecycle. It orders events with the same timestamp.
	Rank     int
	Terminal bool
	Reason   string // the reason for a failure
	Kind     string // the error category; "" unless the event is a failure
	DryRun   bool   // dry runs are stored but excluded from statistics
}

// DeviationType is the type of the event that reports an anomaly. The mean time to repair (MTTR) is measured from it.
const DeviationType = core.FindingPrefix + "deviation"

// MarkOf returns the [Mark] of an event.
func MarkOf(e *entropy.Event) Mark {
	m := Mark{Hour: hour(e.TS), Bucket: NotTimed, Tenant: e.Tags["tenant"]}
	kind, _ := entropy.SplitEntity(e.EntityID)
	switch {
	case e.Type == DeviationType:
		m.Trigger = e.CorrelationID
		return m
	case e.Finding() || e.EntityID == "" || e.Type == "":
		return m
	case e.Own():
		m.Entity, m.Case, m.Begins = core.Entity(kind, "*"), e.EntityID, e.Version == 1
		if kind == actions.KindAction {
			m.Action = actionMark(e)
		}
	default:
		m.Entity, m.Case = e.EntityID, e.CorrelationID
	}
	m.Step = e.Step()
	if d, ok := skim.Latency(e); ok {
		m.Bucket, m.Took = core.LatencyBucket(d), d
	}
	return m
}

func actionMark(e *entropy.Event) *ActionMark {
	var at struct {
		Command string              `json:"command"`
		State   actions.ActionState `json:"state"`
		Reason  string              `json:"reason"`
		Kind    string              `json:"kind"`
		DryRun  bool                `json:"dry_run"`
	}
	if json.Unmarshal(e.Attrs, &at) != nil || at.Command == "" {
		return nil
	}
	_, id := entropy.SplitEntity(e.EntityID)
	m := &ActionMark{ID: id, Command: at.Command, Tenant: e.Tags["tenant"], Correlation: e.CorrelationID, Type: e.Type, DryRun: at.DryRun}
	if e.Type == actions.ActionEvidenceType { // this event records a late result, and does not change the action's state
		return m
	}
	m.State, m.Terminal, m.Rank = at.State, at.State.Terminal(), slices.Index(actions.ActionStates, at.State)
	if e.Type == actions.ActionFailedType || e.Type == actions.ActionRetryingType {
		m.Reason, m.Kind = at.Reason, at.Kind
		for _, other := range []string{at.Reason, "unknown"} {
			m.Kind = cmp.Or(m.Kind, other)
		}
	}
	return m
}

// The range of times that ClickHouse and its client can represent. Times outside it are clamped.
var (
	earliest = time.Date(1900, 1, 1, 0, 0, 0, 0, time.UTC)
	latest   = time.Date(2261, 12, 31, 23, 0, 0, 0, time.UTC)
)

// Within clamps t to the range of times that every ledger can represent.
func Within(t time.Time) time.Time {
	if t.Before(earliest) {
		return earliest
	}
	if t.After(latest) {
		return latest
	}
	return t
}

// hour returns the number of whole hours from 1970 to t.
func hour(t time.Time) int64 {
	s := Within(t).Unix()
	h := s / 3600
	if s%3600 < 0 {
		h--
	}
	return h
}

// HourOf converts t, a whole hour, to hours since 1970. For the zero time it returns its second argument.
func HourOf(t time.Time, unbounded int64) int64 {
	if t.IsZero() {
		return unbounded
	}
	return hour(t)
}
