package analyzer

import (
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// Finding converts d to the form used by the ledger, the bus, the rules and the API. The ID is left empty; it comes
// from the event that records the deviation.
func (d *Deviation) Finding() entropy.Deviation {
	return entropy.Deviation{EntityID: d.Entity, CorrelationID: Correlation(d.Entity, d.Step, d.Case(), d.From),
		Step: d.Step, Channel: d.Channel, Direction: d.Direction, At: d.At.UTC(), Window: analysis.TimeWindow{From: d.From.UTC(), To: d.To.UTC()},
		Bits: Finite(d.Bits), P: Finite(d.P), Limit: Finite(d.Limit), Bounded: d.Bounded, Sensitive: d.Sensitive,
		N: Finite(d.N), Entropy: Finite(d.Entropy), BaselineEntropy: Finite(d.Normal), JSDBits: Finite(d.JSD),
		Why: append([]string{}, d.Why...), Examples: append([]string{}, d.Cases...), Repeats: d.Repeats, Expected: Gap(d.Expected),
		Suggested: []analysis.SuggestedAction{}, Model: analysis.EntropyModel, Size: Finite(d.Size)}
}

// Case returns the ID of the case that d is about, or "" if it is not about a single case.
func (d *Deviation) Case() string {
	switch {
	case len(d.Cases) == 0:
	case d.Channel == Transition && d.Step == "*":
	case d.Channel == Late, d.Channel == Missing, d.Channel == Unseen, d.Channel == Sequence, d.Channel == Transition:
		return d.Cases[0]
	}
	return ""
}

// Correlation returns the correlation ID for a finding's events: the case ID if there is one, and otherwise an ID
// derived from its window.
func Correlation(entity, step, id string, from time.Time) string {
	if id != "" {
		return id
	}
	return fmt.Sprintf("win:%s/%s:%s", entity, step, from.UTC().Format(time.RFC3339Nano))
}

// Gap converts an expectation to its API form. It returns nil if x is nil.
func Gap(x *baseline.Expectation) *analysis.ExpectedGap {
	if x == nil {
		return nil
	}
	return &analysis.ExpectedGap{P50: x.P50.Milliseconds(), P90: x.P90.Milliseconds(), P99: x.P99.Milliseconds(),
		Late: x.Late.Milliseconds(), Missing: x.Missing.Milliseconds(), N: Finite(x.N)}
}

// Finite makes x encodable as JSON: NaN becomes 0, and infinities are clamped.
func Finite(x float64) float64 {
	if math.IsNaN(x) {
		return 0
	}
	return max(-math.MaxFloat64, min(math.MaxFloat64, x))
}
