package analysis

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
)

func TestRecoveryWaitsForTheActionsOwnAnomaly(t *testing.T) {
	row := func(typ string, second int64, step, channel string) *analysis.LedgerEntry {
		return &analysis.LedgerEntry{Origin: live.Origin, Event: fmt.Appendf(nil,
			`{"event_type":%q,"ts":%q,"correlation_id":"o1","source":{"system":"entropy"},
			"attrs":{"at":%[2]q,"step":%q,"channel":%q,"how":"came","action_id":"by-rule"}}`,
			typ, time.Unix(second, 0).Format(time.RFC3339), step, channel)}
	}
	for action, want := range map[string]float64{"by-rule": 600, "by-hand": 60} {
		var s analysis.ActionStats
		waiting := triggers{"o1": {{action: action, at: time.Unix(0, 0), stats: &s}}}
		waiting.identify(row(analysis.SuggestedType, 0, "packed", "late"))
		waiting.identify(row(analysis.EntropyDeviation, 0, "billed", "late"))
		waiting.end(row(analysis.EntropyRecovered, 3, "paid", "late"))
		waiting.end(row(analysis.EntropyRecovered, 4, "packed", "outcome"))
		waiting.end(row(analysis.EntropyRecovered, 60, "billed", "late"))
		waiting.end(row(analysis.EntropyRecovered, 600, "packed", "missing"))
		if s.Recovered != 1 {
			t.Fatalf("%s: %d recoveries", action, s.Recovered)
		}
		if *s.Recovery != want {
			t.Errorf("%s: recovered after %v s, want %v", action, *s.Recovery, want)
		}
	}
}
