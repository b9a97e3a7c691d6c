package live

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Origin is the ledger origin of the analyzer's events.
const Origin = "analyzer"

// Component is the component name in the source of the analyzer's events.
const Component = "analyzer"

// event builds an analyzer event. Its ID is derived from key, so the same finding always has the same ID.
func event(typ, entity, key string, at time.Time, tags map[string]string, attrs any) (entropy.Event, error) {
	b, err := json.Marshal(attrs)
	if err != nil {
		return entropy.Event{}, fmt.Errorf("encode %s of %s: %w", typ, entity, err)
	}
	if tags == nil {
		tags = make(map[string]string, 1)
	}
	tags["detected_by"] = analysis.EntropyModel
	return entropy.Event{ID: identifier(key), TS: at.UTC(), Type: typ, EntityID: entity, IdempotencyKey: key,
		Source: entropy.Source{System: "entropy", NS: map[string]string{"component": Component}}, Tags: tags, Attrs: b, Schema: analysis.EntropySchema}, nil
}

// identifier derives an event ID from an idempotency key.
func identifier(key string) string {
	h := sha256.Sum256([]byte(key))
	return "ent-" + hex.EncodeToString(h[:16])
}

// deviationKey returns the idempotency key of a finding.
func deviationKey(entity, step, channel, id string, from time.Time, repeats int) string {
	key := entity + "/" + step
	if id != "" {
		key += "/" + id
	}
	if channel != analyzer.Late && channel != analyzer.Missing && repeats > 0 { // a repeated report needs its own key
		key += fmt.Sprint("/", repeats)
	}
	return fmt.Sprintf("dev:%s:%s:%s", key, channel, from.UTC().Format(time.RFC3339Nano))
}

// valueEpisode is appended to the idempotency key of a lasting alarm about numeric values. Without it, the key would
// equal that of a one-off finding about the alarm's first value.
const valueEpisode = ":episode"

// deviationEvent converts a finding to an event. cause is the ID of the triggering event, or "" for a clock tick.
func deviationEvent(d *analyzer.Deviation, cause string, muted bool, shared map[string]string) (entropy.Event, error) {
	found := d.Finding()
	found.Muted, found.Tags = muted, shared
	key := deviationKey(d.Entity, d.Step, d.Channel, d.Case(), d.From, d.Repeats)
	if d.Channel == analyzer.Missing && d.Bounded && d.Expected != nil && d.To.Sub(d.From) > d.Expected.Missing {
		key += ":bounded" // differ from the key of the earlier "missing" report, which was not an alarm
	}
	if d.Channel == analyzer.Value && !d.Sensitive {
		key += valueEpisode
	}
	e, err := event(analysis.EntropyDeviation, d.Entity, key, d.At, map[string]string{"step": d.Step, "channel": d.Channel}, &found.DeviationAttrs)
	e.CorrelationID, e.CausationID = found.CorrelationID, cause
	return e, err
}

// recoveredEvent returns the event that ends a finding.
func recoveredEvent(x *analyzer.Ended) (entropy.Event, error) {
	key := deviationKey(x.Entity, x.Step, x.Channel, x.Case, x.From, x.Repeats)
	if x.Channel == analyzer.Value {
		key += valueEpisode
	}
	tags := map[string]string{"step": x.Step, "channel": x.Channel}
	if x.Why != "" {
		tags["why"] = x.Why
	}
	e, err := event(analysis.EntropyRecovered, x.Entity, "rec:"+key, x.At, tags,
		analysis.RecoveredAttrs{Step: x.Step, Channel: x.Channel, At: x.At.UTC(), From: x.From.UTC(), How: x.How})
	e.CorrelationID, e.CausationID = analyzer.Correlation(x.Entity, x.Step, x.Case, x.From), identifier(key)
	return e, err
}

// predictedEvent returns the event that records a prediction.
func predictedEvent(o *analyzer.Observation, p *analysis.PredictedAttrs, cause string) (entropy.Event, error) {
	key := fmt.Sprintf("pred:%s:%s:%s", o.Case, o.Step, o.At.UTC().Format(time.RFC3339Nano))
	e, err := event(analysis.EntropyPredicted, o.Entity, key, o.At, map[string]string{"step": o.Step}, p)
	e.CorrelationID, e.CausationID = o.Case, cause
	return e, err
}

// prediction converts a prediction to its API form.
func prediction(step string, p *analyzer.Prediction) analysis.PredictedAttrs {
	attrs := analysis.PredictedAttrs{Step: step, Since: p.Since.UTC(), Next: []analysis.ExpectedStep{},
		Confidence: analyzer.Finite(p.Confidence), Model: analysis.EntropyModel}
	for _, x := range p.Next {
		attrs.Next = append(attrs.Next, analysis.ExpectedStep{Step: x.Step, P: analyzer.Finite(x.P)})
	}
	if !p.Deadline.IsZero() {
		deadline := p.Deadline.UTC()
		attrs.Deadline, attrs.Expected = &deadline, analyzer.Gap(&p.Expect)
	}
	return attrs
}

// silentKey returns the idempotency key for a source's silence that began at since.
func silentKey(system string, since time.Time) string {
	return fmt.Sprintf("silent:%s:%s", system, since.UTC().Format(time.RFC3339Nano))
}

// silentEvent returns the event of a source that has become silent.
func silentEvent(system string, since, at time.Time, allowed time.Duration) (entropy.Event, error) {
	key := silentKey(system, since)
	e, err := event(analysis.EntropySourceSilent, incident.SourcePrefix+system, key, at, nil,
		analysis.SourceSilentAttrs{Since: since.UTC(), Allowed: allowed.Milliseconds()})
	e.CorrelationID = key
	return e, err
}

// resumedEvent returns the event that ends a [silentEvent].
func resumedEvent(system string, since, at time.Time, how string) (entropy.Event, error) {
	key := silentKey(system, since)
	e, err := event(analysis.EntropyRecovered, incident.SourcePrefix+system, "rec:"+key, at, map[string]string{"channel": incident.Silent},
		analysis.RecoveredAttrs{Channel: incident.Silent, At: at.UTC(), From: since.UTC(), How: how})
	e.CorrelationID, e.CausationID = key, identifier(key)
	return e, err
}

// phiEvent returns the event that records one hour's system entropy.
func phiEvent(s *slot, begin time.Time) (entropy.Event, error) {
	kinds := make(map[string]float64, len(s.kinds))
	for _, k := range s.kinds {
		kinds[k.kind] = analyzer.Finite(k.phi())
	}
	return event(analysis.EntropyPhi, "system:phi", "phi:"+begin.UTC().Format(time.RFC3339), begin.Add(time.Hour), nil,
		analysis.PhiAttrs{Phi: analyzer.Finite(s.all.phi()), Events: s.all.events, Absent: s.all.absent,
			Window: analysis.TimeWindow{From: begin.UTC(), To: begin.Add(time.Hour).UTC()}, Kinds: kinds})
}

func orEmpty(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}
