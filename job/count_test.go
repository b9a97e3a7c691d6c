package job

import (
	"path/filepath"
	"testing"
)

// If one attempt runs a program several times, each run must generate different idempotency keys for its child jobs.
func TestProgramsOfAnAttemptShareTheirCounts(t *testing.T) {
	prefix, seen := filepath.Join(t.TempDir(), "count-"), map[string]bool{}
	for range 3 {
		program := &Run{JobID: "parent", counters: prefix}
		key, err := program.childKey(&Spec{Command: []string{"true"}})
		if err != nil || seen[key] {
			t.Fatalf("key %q after %v: %v", key, seen, err)
		}
		seen[key] = true
	}
}
