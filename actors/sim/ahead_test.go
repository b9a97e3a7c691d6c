package sim

import (
	"testing"

	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves INV-1 to INV-14 and LIV-1 to LIV-4: safety and liveness hold for workers that claim jobs before a slot is free
func TestHistoriesAhead(t *testing.T) {
	testenv.Integration(t)
	measured(t)
	n := max(histories(40, 400), 4)
	s := Many(t.Context(), Config{Seed: 1, Ahead: true}, n, 1, nil)
	if r := s.First; r != nil {
		t.Fatalf("%d of %d histories broke a promise; seed %d: %v", s.Violations, n, r.Seed, r.Violation)
	}
	started, refused := s.Tally[tally.StartedAhead], s.Tally[tally.RefusedAhead]
	t.Logf("of the jobs that were claimed ahead, %d started and %d did not", started, refused)
	if started < n || refused < n/4 {
		t.Errorf("%d histories showed little of claiming ahead", n)
	}
}
