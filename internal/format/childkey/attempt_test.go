package childkey

import (
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// If one attempt runs a program several times, each run must generate different idempotency keys for its child jobs.
func TestProgramsOfAnAttemptShareTheirCounts(t *testing.T) {
	prefix, seen := filepath.Join(t.TempDir(), "count-"), map[string]bool{}
	for range 3 {
		program := Attempt{jobs.Spawner{JobID: "parent"}, &Counts{prefix: prefix}}
		key, err := program.Next(&jobs.JobSpec{Command: []string{"true"}})
		if err != nil || seen[key] {
			t.Fatalf("key %q after %v: %v", key, seen, err)
		}
		seen[key] = true
	}
}
