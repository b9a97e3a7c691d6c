package job

import (
	"path/filepath"
	"testing"
)

// Two runs of a program in one attempt must not get the same children.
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
