package shipped

import (
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Otherwise its next attempt would wait for a worker that shares the directory.
func TestAFailedSetupDidNotRunInPlace(t *testing.T) {
	for setup, want := range map[entropy.Duration]bool{0: true, 4: true, 5: false} {
		j := &entropy.Job{Spec: entropy.JobSpec{Here: new(entropy.Here), Project: new(entropy.Tree)},
			Attempts: []entropy.Attempt{{StartedAt: new(time.Time), End: jobs.EndFailed, Usage: &jobs.Usage{Wall: 5, Setup: setup}}}}
		if RanInPlace(j) != want {
			t.Errorf("%q: want %t", setup, want)
		}
	}
}

// Workers of release 0.3.0 saved no state. A fetch may still overwrite only the version that the job started from.
func TestDerivedStateNamesTheReplacedVersion(t *testing.T) {
	old := tree.Sum([]byte("old"))
	s := deriveState(map[string]*Source{"new": {}, "rewritten": {Artifact: entropy.Artifact{Replaces: old}}})
	for name, want := range map[string][]string{"new": nil, "rewritten": {old[:16]}} {
		if got := s.index()[name].Replaces; !slices.Equal(got, want) {
			t.Errorf("%s replaces %q, want %q", name, got, want)
		}
	}
}
