package ledger

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// Analytics is the query interface of a ledger. Implementations that hold the same events return the same numbers
// to within 1e-6, which ledgertest verifies. Counts are updated as events arrive, so queries do not rescan events.
type Analytics interface {
	// Events returns events in row order, oldest first.
	Events(ctx context.Context, f entropy.LedgerFilter) (analysis.LedgerPage, error)
	// Steps returns the statistics of steps, ordered by entity and step.
	Steps(ctx context.Context, f StepFilter) ([]Step, error)
	// Transitions returns how often each step followed another within a case (a sequence of related events), ordered
	// by entity, earlier step and later step.
	Transitions(ctx context.Context, f StepFilter) ([]Transition, error)
	// ActionStates returns the current state of actions, ordered by request time and ID.
	ActionStates(ctx context.Context, f analysis.ActionStatsFilter) ([]ActionState, error)
	// ActionStats returns statistics on the outcomes of actions, grouped by command and tenant.
	ActionStats(ctx context.Context, f analysis.ActionStatsFilter) ([]analysis.ActionStats, error)
}

type (
	// StepFilter selects steps of entities. These types are aliases of the root package's API types.
	StepFilter = analysis.StepFilter
	// Step holds the statistics of one step.
	Step = analysis.StepCounts
	// Cell is a bucket of a step's latency histogram.
	Cell = analysis.BucketCount
	// Transition counts how often one step followed another.
	Transition = analysis.TransitionCount
)

// MaxSteps is the maximum number of rows in a query result.
const MaxSteps = analysis.MaxAnalytics

// Limit returns the effective row limit for a requested limit n: 1000 by default, and at most MaxSteps.
func Limit(n int) int {
	if n <= 0 {
		return 1000
	}
	return min(n, MaxSteps)
}

// ActionState is the current state of an action.
type ActionState struct {
	ID, Command, Tenant, Correlation string

	State       actions.ActionState
	RequestedAt time.Time
	AcceptedAt  *time.Time // when an executor first accepted the action
	FinishedAt  *time.Time
	TriggeredAt *time.Time // the latest entropy.deviation or imported event with the same correlation ID, up to the request
	Retries     uint64
	Reason      string
	DryRun      bool
}

// Entropy returns the Shannon entropy of a histogram in bits, with the first-order bias correction
// (K-1) / (2 n ln 2) (Miller 1955), and the variance of the uncorrected estimate, (sum p log2^2 p - H^2) / n
// (Basharin 1959). Both are 0 for an empty histogram.
func Entropy(cells []Cell) (bits, variance float64) {
	var n, squares float64
	for _, c := range cells {
		n += float64(c.N)
	}
	if n == 0 {
		return 0, 0
	}
	for _, c := range cells {
		p := float64(c.N) / n
		l := math.Log2(p)
		bits -= p * l
		squares += p * l * l
	}
	return bits + float64(len(cells)-1)/(2*n*math.Ln2), max(0, squares-bits*bits) / n
}

// MedianMAD returns the median of values and 1.4826 times their median absolute deviation (Hampel 1974). It sorts
// values in place. Both results are 0 for an empty slice.
func MedianMAD(values []float64) (median, scale float64) {
	if len(values) == 0 {
		return 0, 0
	}
	slices.Sort(values)
	median = middle(values)
	off := make([]float64, len(values))
	for i, v := range values {
		off[i] = math.Abs(v - median)
	}
	slices.Sort(off)
	return median, 1.4826 * middle(off)
}

func middle(sorted []float64) float64 {
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// Rates fills in the success rate and mean times of s. toAccept is the total time from request to first acceptance,
// and toRepair the total time from deviation to success, both in microseconds.
func Rates(s *analysis.ActionStats, toAccept, toRepair float64) {
	mean := func(sum float64, n uint64) *float64 {
		if n == 0 {
			return nil
		}
		m := sum / float64(n)
		return &m
	}
	s.SuccessRate = mean(float64(s.Succeeded), s.Succeeded+s.Failed+s.Canceled)
	s.MTTA, s.MTTR = mean(toAccept/1e6, s.Accepted), mean(toRepair/1e6, s.Resolved)
	s.Errors = []analysis.ActionErrors{}
}

// maxErrorKinds limits the distinct errors reported for each command and tenant.
const maxErrorKinds = 100

// AddError appends e to the errors of the statistics entry with the given command and tenant.
func AddError(all []analysis.ActionStats, command, tenant string, e analysis.ActionErrors) {
	i := slices.IndexFunc(all, func(s analysis.ActionStats) bool { return s.Command == command && s.Tenant == tenant })
	if i >= 0 && len(all[i].Errors) < maxErrorKinds {
		all[i].Errors = append(all[i].Errors, e)
	}
}
