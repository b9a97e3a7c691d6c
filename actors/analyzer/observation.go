package analyzer

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Observation is one event as the analyzer sees it.
type Observation struct {
	Entity string    // "<kind>:<id>"
	Step   string    // what happened
	Case   string    // ID of its case; if empty, the step is expected to recur on its own
	At     time.Time // when, by the source's clock
	Key    string    // idempotency key; if empty, duplicates are not detected
	Timed  bool      // Latency is set; otherwise the time since the case's last event is used
	// Latency is how long the step took. Negative values, caused by clock skew, count as 0.
	Latency time.Duration
	// Least is a floor for Latency: shorter durations are rounded up to it.
	Least time.Duration
	Last  bool // this event ends its case
	// Open means that only an event with Last set ends the case. Until then, an idle case counts as waiting.
	Open bool
	// Hold marks an event that is not a step: it pauses the case until its next step. Without a case, it pauses the
	// recurring step until it occurs or is resumed; if Last is set too, all that was learned about the step is discarded.
	Hold bool
	// Resume marks an event that is not a step: the paused recurring step is expected again, counting from At.
	Resume bool
	// Value is the event's numeric reading, if Valued is set. Each value is tested unless the event has a latency.
	// NaN and infinities are ignored.
	Value  float64
	Valued bool
	// Alone means that only the duration and outcome are learned. The event is neither a step of its case nor
	// expected to recur, and Case serves only as an example in findings.
	Alone bool
	// Source names the system that emitted the event. Deadlines follow that source's clock; see
	// Analyzer.AdvanceSource. Callers must limit the number of sources.
	Source string
	// Outcome is the result of a finished run: "succeeded" or a synonym, or the kind of failure. It is empty for
	// events without a result.
	Outcome string
}

// FromEvent converts an event to an observation. It returns false if the event lacks an entity or type, or is one of
// the analyzer's findings, which must not feed back into it.
//
// The step is the tag "step", or else the type. The latency is the attribute latency_ms, duration_ms or latency_sec.
// The value is the attribute "value", if numeric. The outcome is the tag or attribute "outcome", or else the tag
// "result" if that is a CI verdict.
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
	value, valued = core.Number(attrs.Value)
	outcome, _ = attrs.Outcome.(string)
	return value, valued, outcome
}

// OwnPrefix is the type prefix of the events that record the analyzer's findings.
const OwnPrefix = core.FindingPrefix

// Reading is the surprisal of one event, in bits. Components that could not be computed are 0.
type Reading struct {
	Bits   float64 `json:"bits"`   // Order + Timing
	Order  float64 `json:"order"`  // -log2 P(step | the steps before)
	Timing float64 `json:"timing"` // -log2 P(bucket of the latency)
	Start  float64 `json:"start"`  // -log2 P(hour of the week)

	Duplicate bool `json:"duplicate,omitempty"` // seen before: nothing was learned
	Skewed    bool `json:"skewed,omitempty"`    // from the future: nothing was learned
	Reordered bool `json:"reordered,omitempty"` // older than its case's newest event: order and gap were not learned
}

// Deviation is a detected anomaly. [Deviation.Finding] converts it to the form that is recorded and displayed.
type Deviation struct {
	Entity    string // "<kind>:<id>", or "<kind>:*" for a deviation of a whole kind
	Step      string
	Channel   string // location, shape, spread, tail, run, transition, unseen, sequence, value, outcome, schedule, stalled, skipped, absent, late or missing
	Direction string
	At        time.Time // when it was detected
	From      time.Time // start of the window or of the wait
	To        time.Time
	Bits      float64 // -log2 p, used for ranking
	P         float64
	Limit     float64 // the alarm threshold for P at the time of detection
	Bounded   bool    // it is an alarm (P is within Limit); false for many late and missing events
	Sensitive bool    // it counts as an alarm only for users who ask for higher sensitivity
	N         float64
	Entropy   float64
	Normal    float64
	JSD       float64
	Why       []string
	Cases     []string // examples
	// Repeats counts earlier reports of the same deviation:
	//   - for a late or missing event, those since the event was last on time;
	//   - for an unusual case, those that were later withdrawn;
	//   - for a lasting deviation, the times that it was reported again because it got worse.
	Repeats int
	// Size is how bad a lasting deviation of run times, failures or numbers is; see [analysis.DeviationAttrs].
	Size float64

	Expected *baseline.Expectation // set for late and missing events
}

// Deviation channels, in addition to the window tests of package detect.
const (
	Transition = "transition" // the order of steps has changed
	Unseen     = "unseen"     // a transition occurred for the first time
	Sequence   = "sequence"   // a whole case is unusual
	Value      = "value"      // a numeric value is unusual
	Schedule   = "schedule"   // a daily run has moved to another time of the day
	Late       = "late"       // an expected event is overdue
	Missing    = "missing"    // an expected event is long overdue
	Outcome    = "outcome"    // the failure rate has risen
)

// Health holds an Analyzer's internal statistics.
type Health struct {
	Series     int     `json:"series"`
	Cases      int     `json:"cases"`
	Values     int     `json:"values"`     // tracked numeric series
	Open       int     `json:"open"`       // lasting deviations that have not ended yet
	Evicted    uint64  `json:"evicted"`    // evicted series, including numeric ones
	CasesCut   uint64  `json:"casesCut"`   // evicted cases
	Duplicates uint64  `json:"duplicates"` // events seen before
	Skewed     uint64  `json:"skewed"`     // events from the future
	Reordered  uint64  `json:"reordered"`  // events that arrived out of order
	Unlearned  uint64  `json:"unlearned"`  // steps, step sequences and kinds that were not learned because a size limit was reached
	Tests      uint64  `json:"tests"`      // windows tested in the last day
	Limit      float64 `json:"limit"`      // the p-value threshold for windows
	Expected   float64 `json:"expected"`   // expected false alarms per day
}
