package sim

import (
	"testing"

	"github.com/entropy-fabric/entropy/actors/internal/tally"
)

// proves INV-1 to INV-14, J-14 and LIV-1 to LIV-4 for workers that take grants
func TestHistoriesGrants(t *testing.T) {
	measured(t)
	n := max(histories(40, 400), 4)
	s := Many(t.Context(), Config{Seed: 1, Ahead: true, grants: true}, n, 1, nil)
	if r := s.First; r != nil {
		t.Fatalf("%d of %d histories broke a promise; seed %d: %v", s.Violations, n, r.Seed, r.Violation)
	}
	states := []Hard{tally.Granted, tally.GrantReturned, tally.GrantsRecalled, tally.GrantLost, tally.StartedGrantLost, tally.GrantWithdrawn}
	counts := tally.Counts[Hard](s.Tally)
	t.Logf("%d histories\n%s", n, counts.Table(states))
	if missing := counts.Rare(states, n/40); len(missing) > 0 {
		t.Errorf("these states were too rare: %q", missing)
	}
}
