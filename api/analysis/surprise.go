package analysis

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// The event types under which the ledger stores the analyzer's findings.
const (
	EntropyDeviation    = "entropy.deviation"     // an anomaly was detected: [DeviationAttrs]
	EntropyRecovered    = "entropy.recovered"     // an anomaly ended or is no longer tracked: [RecoveredAttrs]
	EntropyPredicted    = "entropy.predicted"     // the next step of a case, with its time and confidence: [PredictedAttrs]
	EntropySourceSilent = "entropy.source_silent" // a source stopped sending events: [SourceSilentAttrs]
	EntropyPhi          = "entropy.phi"           // the system entropy of an hour: [PhiAttrs]
	EntropyStarted      = "entropy.started"       // the analyzer started at this point in the ledger
	EntropyAdopted      = "entropy.adopted"       // a user declared the new behavior of a series normal: [AdoptedAttrs]
)

// EntropySchema is the current schema version of the analyzer's events.
const EntropySchema = 1

// DeviationAttrs is the payload of an entropy.deviation event. The event's entity is the anomalous entity, or
// "<kind>:*" for a whole kind. Its correlation ID is the case ID, or "win:<entity>/<step>:<from>" if there is no case.
type DeviationAttrs struct {
	Step string `json:"step"`
	// Channel is the test that detected the deviation: location, shape, spread, tail, run, transition, unseen,
	// sequence, value, outcome, schedule, stalled, skipped, absent, late, missing, silent, failing, slow, fast or stuck.
	Channel         string            `json:"channel"`
	Direction       string            `json:"direction,omitempty"` // slower, faster, chaotic, stuck, worse, better, …
	At              time.Time         `json:"at"`                  // detection time, by the source's clock
	Window          TimeWindow        `json:"window"`              // the anomalous period; for late and missing, the time spent waiting
	Bits            float64           `json:"bits"`                // -log2 p, the score by which deviations are ranked
	P               float64           `json:"p"`
	Limit           float64           `json:"limit"`               // p-value threshold that bounds false discoveries
	Bounded         bool              `json:"bounded"`             // P is within Limit, so this is an alarm at the default sensitivity
	Sensitive       bool              `json:"sensitive,omitempty"` // an alarm only if higher sensitivity is requested
	Muted           bool              `json:"muted,omitempty"`     // covered by an [EntropyMute]
	N               float64           `json:"n"`                   // number of observations
	Entropy         float64           `json:"entropy"`             // entropy of the window, in bits
	BaselineEntropy float64           `json:"baseline_entropy"`
	JSDBits         float64           `json:"jsd_bits"` // Jensen-Shannon divergence from the baseline
	Why             []string          `json:"why"`
	Examples        []string          `json:"examples"`          // IDs of example cases
	Repeats         int               `json:"repeats,omitempty"` // escalations, or for late and missing: earlier occurrences since the last on-time event
	Expected        *ExpectedGap      `json:"expected,omitempty"`
	Suggested       []SuggestedAction `json:"suggested"`
	Model           string            `json:"model"`
	// Size is how bad a lasting deviation of run times, failures or numbers is. It is comparable only within one series and
	// channel, and each escalation at least triples it. 0 means unknown.
	Size float64 `json:"size,omitempty"`
	// Tags are the tags that the deviation's external events share. Their sender chose them, so they grant no access.
	Tags map[string]string `json:"tags,omitempty"`
}

// EntropyModel is the name of the model that produces the findings.
const EntropyModel = "entropy.v1"

// TimeWindow is a span of time.
type TimeWindow struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// ExpectedGap describes the usual wait for an event, in milliseconds.
type ExpectedGap struct {
	P50     int64   `json:"p50_ms"`
	P90     int64   `json:"p90_ms"`
	P99     int64   `json:"p99_ms"`
	Late    int64   `json:"late_ms"`    // wait after which the event counts as late; 0 if the step is not awaited
	Missing int64   `json:"missing_ms"` // wait after which the event counts as missing
	N       float64 `json:"n"`          // number of observations
}

// SuggestedAction is an action that might help.
type SuggestedAction struct {
	Command    string          `json:"command"`
	Args       json.RawMessage `json:"args,omitempty"` // a JSON object
	Reversible bool            `json:"reversible"`
}

// RecoveredAttrs is the payload of an entropy.recovered event. The event's causation ID is the ID of the deviation
// event, if known.
type RecoveredAttrs struct {
	Step    string    `json:"step"`
	Channel string    `json:"channel"`
	At      time.Time `json:"at"`
	From    time.Time `json:"from"` // Window.From of the deviation
	// How is the way the deviation ended: normal, adopted (as the new baseline), came (the awaited event arrived),
	// given_up (it never arrived) or forgotten (evicted to free space).
	How string `json:"how"`
}

// AdoptedAttrs is the payload of an entropy.adopted event.
type AdoptedAttrs struct {
	Step   string `json:"step"`
	By     string `json:"by"`               // the user who adopted the new behavior
	Reason string `json:"reason,omitempty"` // human-readable
}

// PredictedAttrs is the payload of an entropy.predicted event. The event's correlation ID is the case ID.
type PredictedAttrs struct {
	Step       string         `json:"step"` // the case's latest step
	Since      time.Time      `json:"since"`
	Next       []ExpectedStep `json:"expected_next"` // the likeliest first
	Expected   *ExpectedGap   `json:"expected"`      // nil if the timing is unknown
	Deadline   *time.Time     `json:"deadline"`      // when the next step becomes late; nil if unknown
	Confidence float64        `json:"confidence"`    // 1 - 1/sqrt(n)
	Model      string         `json:"model"`
}

// ExpectedStep is a step that may come next.
type ExpectedStep struct {
	Step string  `json:"step"` // "(end)" stands for the end of the case
	P    float64 `json:"p"`
}

// SourceSilentAttrs is the payload of an entropy.source_silent event, whose entity is "source:<system>". While a
// source is silent, its events are not reported as late or missing.
type SourceSilentAttrs struct {
	Since   time.Time `json:"since"`      // when the source last sent an event
	Allowed int64     `json:"allowed_ms"` // the longest normal silence
}

// PhiAttrs is the payload of an entropy.phi event, whose entity is "system:phi".
type PhiAttrs struct {
	Phi    float64            `json:"phi"` // system entropy, in bits per event
	Events float64            `json:"events"`
	Absent float64            `json:"absent"` // late and missing events
	Window TimeWindow         `json:"window"`
	Kinds  map[string]float64 `json:"kinds"` // Phi by entity kind
}

// Deviation is a detected anomaly and its current status.
type Deviation struct {
	ID            string `json:"id"` // ID of the entropy.deviation event
	EntityID      string `json:"entity_id"`
	CorrelationID string `json:"correlation_id"`
	DeviationAttrs
	Open    bool       `json:"open"`
	EndedAt *time.Time `json:"ended_at"`
	Ended   string     `json:"ended,omitempty"` // how the deviation ended; see [RecoveredAttrs]
	// Historical marks an open alarm that was found in old events, such as an import. It says nothing about the present.
	Historical bool `json:"historical,omitempty"`
}

// DeviationFilter selects deviations.
type DeviationFilter struct {
	Entity  string    // "<kind>:<id>", or "<kind>:" for all of a kind; "" means any
	Step    string    // "" means any
	Channel string    // "" means any
	Since   time.Time // detected at or after this time; zero means any
	Open    bool      // only deviations that have not ended
	Bounded bool      // only alarms at the default sensitivity; with Open, also open deviations such as late and missing steps
	// Sensitive makes Bounded also select weaker findings, those with DeviationAttrs.Sensitive set.
	Sensitive bool
	Recent    bool // sort newest first instead of most surprising first
	Limit     int  // 0 means 50, at most 1000
}

// arrivedLate reports whether a late or missing step of a case eventually arrived.
func (d *Deviation) arrivedLate() bool {
	return d.Ended == "came" && !strings.HasPrefix(d.CorrelationID, "win:")
}

// Selects reports whether a deviation passes the filter.
func (f *DeviationFilter) Selects(d *Deviation) bool {
	kind := strings.HasSuffix(f.Entity, ":") && strings.HasPrefix(d.EntityID, f.Entity)
	return (f.Entity == "" || kind || f.Entity == d.EntityID) && (f.Step == "" || f.Step == d.Step) && (f.Channel == "" || f.Channel == d.Channel) &&
		!d.At.Before(f.Since) && (d.Open || !f.Open) &&
		(!f.Bounded || !d.Muted && (d.Bounded && !d.arrivedLate() || f.Sensitive && d.Sensitive && d.Ended == "" || f.Open && d.Open))
}

// DeviationList is a list of deviations.
type DeviationList struct {
	Deviations []Deviation `json:"deviations"`
}

// EntropyStatus holds the analyzer's status and the system entropy.
type EntropyStatus struct {
	State   string          `json:"state"`     // "rebuilding" while replaying history, then "live"
	Row     uint64          `json:"row"`       // last ledger row processed
	LastRow uint64          `json:"last_row"`  // last row in the ledger
	Since   uint64          `json:"first_row"` // first row that the analyzer learned from
	Problem string          `json:"problem"`   // why findings cannot currently be stored, or ""
	Health  EntropyHealth   `json:"health"`
	Phi     float64         `json:"phi"`     // system entropy of the last hour with events, in bits per event
	Kinds   []KindEntropy   `json:"kinds"`   // Phi by entity kind, highest first
	Minutes []PhiPoint      `json:"minutes"` // Phi per minute for the last hours with events, oldest first
	Hours   []PhiPoint      `json:"hours"`   // Phi per hour for the last days, oldest first
	Sources []EntropySource `json:"sources"`
	Digest  string          `json:"digest,omitempty"` // hash of the learned state, if requested

	Zone           string `json:"zone,omitempty"`            // time zone for hour-of-week statistics; "" means UTC
	History        string `json:"history,omitempty"`         // where the baselines come from: "clickhouse" or "embedded"
	HistoryProblem string `json:"history_problem,omitempty"` // why ClickHouse is unavailable; the analyzer works without it
}

// The states of the analyzer.
const (
	EntropyRebuilding = "rebuilding"
	EntropyLive       = "live"
)

// EntropyHealth holds the analyzer's counters.
type EntropyHealth struct {
	Series      int     `json:"series"`       // tracked (entity, step) pairs
	Cases       int     `json:"cases"`        // open cases
	Open        int     `json:"open"`         // deviations that have not ended
	Evicted     uint64  `json:"evicted"`      // series evicted to free space
	CasesCut    uint64  `json:"cases_cut"`    // open cases evicted to free space
	Events      uint64  `json:"events"`       // events observed
	Duplicates  uint64  `json:"duplicates"`   // duplicate events
	Skewed      uint64  `json:"skewed"`       // events with a timestamp in the future
	Reordered   uint64  `json:"reordered"`    // events that arrived out of order within their case
	Unlearned   uint64  `json:"unlearned"`    // steps, contexts and kinds ignored because of limits
	Tests       uint64  `json:"tests"`        // windows tested in the last day
	Limit       float64 `json:"limit"`        // p-value threshold for reporting a window
	FalseAlarms float64 `json:"false_alarms"` // false alarms per day that Limit allows
	Deviations  uint64  `json:"deviations"`   // deviations detected
	Predictions uint64  `json:"predictions"`  // predictions recorded
}

// KindEntropy is the entropy of one entity kind.
type KindEntropy struct {
	Kind   string  `json:"kind"`
	Phi    float64 `json:"phi"` // bits per event
	Events float64 `json:"events"`
	Absent float64 `json:"absent"` // late and missing events
}

// PhiPoint is the system entropy of a minute or an hour.
type PhiPoint struct {
	At     time.Time `json:"at"` // start of the interval
	Phi    float64   `json:"phi"`
	Events float64   `json:"events"`
	Absent float64   `json:"absent"`
}

// EntropySource is a system that events come from.
type EntropySource struct {
	System string    `json:"system"`
	Clock  time.Time `json:"clock"`  // watermark: no earlier events are expected
	Heard  time.Time `json:"heard"`  // when the source last sent an event
	Silent bool      `json:"silent"` // the source has been silent for longer than normal
	LagMS  int64     `json:"lag_ms"` // age of the source's events on arrival
}

// EntropySeries compares the latest window of one step of an entity with its baseline.
type EntropySeries struct {
	EntityID  string         `json:"entity_id"`
	Step      string         `json:"step"`
	N         float64        `json:"n"`       // effective number of observations in the baseline
	Tested    bool           `json:"tested"`  // the series has enough data to be tested on its own
	Open      bool           `json:"open"`    // the series has an open window deviation
	Channel   string         `json:"channel"` // channel of the open deviation
	Window    TimeWindow     `json:"window"`
	Buckets   []EntropyRange `json:"buckets"` // non-empty buckets of the duration histogram
	P50       int64          `json:"p50_ms"`
	P95       int64          `json:"p95_ms"`
	NormalP50 int64          `json:"baseline_p50_ms"`
	NormalP95 int64          `json:"baseline_p95_ms"`
	Entropy   float64        `json:"entropy"`          // entropy of the window, in bits
	Normal    float64        `json:"baseline_entropy"` // entropy of the baseline, in bits
	JSDBits   float64        `json:"jsd_bits"`
	P         float64        `json:"p"` // p-value of the window's difference from the baseline
	Why       []string       `json:"why"`
	Examples  []string       `json:"examples"`
	Hours     []float64      `json:"hours"`  // share of its events by hour of the week, from Monday 0:00
	Over      []SeriesPoint  `json:"over"`   // durations (in ms) or values over time, oldest first
	Span      float64        `json:"span_s"` // seconds covered by each point in Over
	Valued    bool           `json:"valued"` // Over holds values rather than durations
	Recent    []float64      `json:"recent"` // for each past window, its entropy minus the expected entropy, in bits
	Next      *ExpectedGap   `json:"next"`   // wait until the next step of the case; nil if unknown
	Again     *ExpectedGap   `json:"again"`  // wait until this step recurs, for events without cases; usually inactive hours do not count
	Outcomes  []OutcomeShare `json:"outcomes"`
	Found     []Deviation    `json:"deviations"` // deviations of the series, newest first

	// Timeline is set only if the HTTP request has timeline=true and the series has a deviation.
	Timeline *Timeline `json:"timeline,omitempty"`
}

// SeriesPoint summarizes the durations or values in one time interval.
type SeriesPoint struct {
	At   time.Time `json:"at"` // start of the interval
	N    int       `json:"n"`
	Mean float64   `json:"mean"`
	Max  float64   `json:"max"`
}

// EntropyRange is a range of durations.
type EntropyRange struct {
	From   float64 `json:"from_ms"`
	To     float64 `json:"to_ms"`
	Now    float64 `json:"now"`      // share of the window
	Normal float64 `json:"baseline"` // expected share
}

// OutcomeShare is the frequency of one outcome of runs.
type OutcomeShare struct {
	Outcome string  `json:"outcome"`
	Normal  float64 `json:"baseline"` // share in the baseline
	Now     float64 `json:"now"`      // count in the current window
}

// EntropyPrediction predicts the next step of a case.
type EntropyPrediction struct {
	Case string `json:"case"`
	PredictedAttrs
}

// EffectQuery requests a comparison of the system entropy before and after a point in time.
type EffectQuery struct {
	At     time.Time     // the point in time, such as when an action ran
	Kinds  []string      // affected entity kinds; empty means all
	Before time.Duration // 0 means an hour
	After  time.Duration // 0 means an hour
}

// EntropyEffect compares the system entropy before and after a point in time, both for the affected entity kinds
// and for all other kinds, which serve as a control group. It uses whole minutes while those are retained, and
// hours otherwise. The minute or hour that contains the point counts on neither side.
type EntropyEffect struct {
	Before              float64 `json:"before"` // bits per event
	After               float64 `json:"after"`
	EventsBefore        float64 `json:"events_before"`
	EventsAfter         float64 `json:"events_after"`
	ControlBefore       float64 `json:"control_before"` // Before for the unaffected kinds
	ControlAfter        float64 `json:"control_after"`
	ControlEventsBefore float64 `json:"control_events_before"`
	ControlEventsAfter  float64 `json:"control_events_after"`
	// Change is (After - Before) - (ControlAfter - ControlBefore); the second term is omitted without a control group.
	// A negative value means that entropy fell.
	Change float64 `json:"change"`
}

// EntropyService gives access to the results of anomaly detection.
type EntropyService interface {
	// Entropy returns the analyzer's status. If digest is set, it also hashes the learned state, which is slow.
	Entropy(ctx context.Context, digest bool) (EntropyStatus, error)
	// Deviations lists detected anomalies, most surprising first.
	Deviations(ctx context.Context, f DeviationFilter) ([]Deviation, error)
	// EntropySeries returns the statistics of one step of an entity, or CodeNotFound with a hint that lists the known
	// steps.
	EntropySeries(ctx context.Context, entity, step string) (EntropySeries, error)
	// Adopt declares the anomalies of an entity's step normal. They end, and only the baselines that they deviated from are
	// learned again. Adopt returns CodeNotFound for an unknown series.
	Adopt(ctx context.Context, entity, step, reason string) error
	// Predict returns the expected next step of an open case, or CodeNotFound.
	Predict(ctx context.Context, id string) (EntropyPrediction, error)
	// EntropyEffect compares the system entropy before and after q.At. It returns CodeInvalid if q.At is unset, or a
	// span is negative or longer than 30 days.
	EntropyEffect(ctx context.Context, q EffectQuery) (EntropyEffect, error)
	// EntropyGraph returns the transition graph of an entity kind, limited to the given numbers of the most frequent
	// nodes and edges; 0 means DefaultGraphNodes and DefaultGraphEdges. For an unknown kind it returns CodeNotFound
	// with a hint that lists the known kinds.
	EntropyGraph(ctx context.Context, kind string, nodes, edges int) (EntropyGraph, error)
	// EntropyCases summarizes the recent cases of an entity kind ("order") or an entity ("jobs:build"), with at most
	// the given number of variants; 0 means DefaultVariants. For an unknown kind it returns CodeNotFound with a hint
	// that lists the known kinds.
	EntropyCases(ctx context.Context, entity string, variants int) (EntropyCases, error)
	// EntropyDue returns up to MaxDue due times of infrequent recurring steps. An empty entity means all entities.
	EntropyDue(ctx context.Context, entity string) ([]EntropyDue, error)
	// Mute creates a mute and returns it with its ID. It returns CodeInvalid if m is invalid.
	Mute(ctx context.Context, m EntropyMute) (EntropyMute, error)
	// Unmute ends a mute, or returns CodeNotFound.
	Unmute(ctx context.Context, id string) error
	// Mutes lists the mutes that Unmute has not ended, including those whose period has passed.
	Mutes(ctx context.Context) ([]EntropyMute, error)
}
