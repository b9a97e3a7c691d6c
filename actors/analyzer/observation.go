package analyzer

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Observation is one event as the analyzer sees it.
type Observation struct {
	Entity string    // "<kind>:<id>"
	Step   string    // what happened
	Case   string    // what it belongs to; empty: nothing, and the step is expected to recur by itself
	At     time.Time // when, by the source's clock
	Key    string    // idempotency key; empty: it cannot be told from a repetition
	Timed  bool      // Latency is stated; else it is the time since the last event of the case
	// Latency is how long the step took. Negative ones, of clocks that
	// disagree, count as 0.
	Latency time.Duration
	// Least is the shortest duration that is told apart: shorter ones count as this long.
	Least time.Duration
	Last  bool // the case has ended with this event
	// Open says that the case ends only with an event that is Last: until then, silence is waiting.
	Open bool
	// Hold marks an event that is not a step: it pauses the case until its next step.
	Hold bool
	// Value is a number that the event states, when Valued. Where no latency is
	// stated it is watched, value by value. What is not finite is no value.
	Value  float64
	Valued bool
	// Alone says that it is neither a step of its case, which is only an example of what
	// is found, nor expected to recur: what is learned is its duration and outcome.
	Alone bool
	// Source names the system that states it: what is expected of a source becomes
	// late by its own time, see Analyzer.AdvanceSource. Callers bound how many there are.
	Source string
	// Outcome is how what has ended went: "succeeded" and words of its kind, or what
	// went wrong. Empty: it is not of those that go well or badly.
	Outcome string
}

// FromEvent returns the observation that an event of the envelope is, and
// false when it is none: without an entity, or one of the analyzer's own,
// which must not feed it. The step is the tag "step", else the type. The
// latency is the attribute latency_ms, duration_ms or latency_sec, the value the
// attribute "value" when it is a number, the outcome the tag or the attribute "outcome",
// else the tag "result" if it is the verdict of a CI run.
func FromEvent(e *entropy.Event) (Observation, bool) {
	if e.EntityID == "" || e.Type == "" || e.Finding() {
		return Observation{}, false
	}
	o := Observation{Entity: e.EntityID, Step: e.Step(), Case: e.CorrelationID, At: e.TS, Key: e.IdempotencyKey,
		Source: e.Source.System, Outcome: e.Tags["outcome"]}
	o.Latency, o.Timed = skim.Latency(e)
	var outcome string
	o.Value, o.Valued, outcome = stated(e.Attrs)
	o.Outcome = strings.ToLower(cmp.Or(o.Outcome, outcome, verdict(e.Tags["result"])))
	return o, true
}

// verdict returns the result of a GitHub or GitLab run that has finished, else "".
func verdict(result string) string {
	switch result {
	case "success", "failure", "failed", "timed_out", "startup_failure":
		return result
	}
	if undecided(result) {
		return result
	}
	return ""
}

// stated returns the attribute "value" if it is a number, and "outcome" if it is a string.
func stated(text []byte) (value float64, valued bool, outcome string) {
	if len(text) == 0 || skim.Object(text, func(name, v []byte) bool {
		if string(name) == "value" {
			valued = true
			return skim.Float(v, &value)
		}
		return string(name) != "outcome" || skim.String(v, &outcome)
	}) {
		return value, valued, outcome
	}
	var attrs struct{ Outcome, Value any }
	if json.Unmarshal(text, &attrs) != nil {
		return 0, false, ""
	}
	value, valued = attrs.Value.(float64)
	outcome, _ = attrs.Outcome.(string)
	return value, valued, outcome
}

// OwnPrefix begins the types of the events that the analyzer's findings become.
const OwnPrefix = entropy.FindingPrefix

// Reading is how surprising one event was, in bits. What could not be said is
// 0.
type Reading struct {
	Bits   float64 `json:"bits"`   // Order + Timing
	Order  float64 `json:"order"`  // -log2 P(step | the steps before)
	Timing float64 `json:"timing"` // -log2 P(bucket of the latency)
	Start  float64 `json:"start"`  // -log2 P(hour of the week)

	Duplicate bool `json:"duplicate,omitempty"` // seen before: nothing was learned
	Skewed    bool `json:"skewed,omitempty"`    // from the future: nothing was learned
	Reordered bool `json:"reordered,omitempty"` // older than what its case already holds: order and gap were not learned
}

// Deviation is something that is not as it normally is, as it was found. [Deviation.Finding]
// returns it as it is recorded and shown.
type Deviation struct {
	Entity    string // "<kind>:*" when no single entity was known well enough
	Step      string
	Channel   string // location, shape, spread, tail, run, transition, unseen, sequence, value, outcome, schedule, stalled, skipped, absent, late or missing
	Direction string
	At        time.Time // when it was known
	From      time.Time // the window, or since when it has been waited
	To        time.Time
	Bits      float64 // what everything is ranked by: -log2 p
	P         float64
	Limit     float64 // the p up to which false discoveries are bounded, when it was decided
	Bounded   bool    // P is within Limit; of late and missing ones only some are
	Sensitive bool    // it is an alarm at the sensitive setting only
	N         float64
	Entropy   float64
	Normal    float64
	JSD       float64
	Why       []string
	Cases     []string // examples
	// of late and missing: how many before it, since the last in time; of a whole case: how many were taken back; of an episode: how often it escalated
	Repeats int

	Expected *baseline.Expectation // of late and missing
}

// The ways of deviating that are not of a window.
const (
	Transition = "transition" // the order of steps has changed
	Unseen     = "unseen"     // a step follows that never did
	Sequence   = "sequence"   // a whole case is not like others
	Value      = "value"      // a number is not like those before it
	Schedule   = "schedule"   // a daily run has moved to another time of the day
	Late       = "late"       // not there when nearly all are
	Missing    = "missing"    // nor long after
	Outcome    = "outcome"    // it ends badly more or less often than it used to
)

// Health is what an Analyzer says of itself.
type Health struct {
	Series     int     `json:"series"`
	Cases      int     `json:"cases"`
	Values     int     `json:"values"`     // series of numbers that are watched
	Open       int     `json:"open"`       // deviations of windows that have not ended
	Evicted    uint64  `json:"evicted"`    // series, also of numbers, forgotten for want of room
	CasesCut   uint64  `json:"casesCut"`   // open cases forgotten for want of room
	Duplicates uint64  `json:"duplicates"` // events seen before
	Skewed     uint64  `json:"skewed"`     // events from the future
	Reordered  uint64  `json:"reordered"`  // events older than what their case holds
	Unlearned  uint64  `json:"unlearned"`  // steps, contexts and kinds beyond the limits
	Tests      uint64  `json:"tests"`      // windows tested in the last day
	Limit      float64 `json:"limit"`      // the p up to which a window is reported
	Expected   float64 `json:"expected"`   // false alarms per day that this admits
}
