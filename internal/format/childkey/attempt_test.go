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
		key, err := program.Next(&jobs.Submission{Spec: jobs.JobSpec{Command: []string{"true"}}})
		if err != nil || seen[key] {
			t.Fatalf("key %q after %v: %v", key, seen, err)
		}
		seen[key] = true
	}
}

// The next attempt gets the same array only if it asks for the same members.
func TestArraysHaveTheirOwnKeys(t *testing.T) {
	key := func(first int) string {
		key, err := Attempt{jobs.Spawner{JobID: "parent"}, new(Counts)}.Next(&jobs.Submission{Array: &jobs.ArraySpec{First: first, Last: 9}})
		if err != nil || !Counted(key, "parent") {
			t.Fatalf("key %q: %v", key, err)
		}
		return key
	}
	if all, again, rest := key(1), key(1), key(5); all != again || all == rest {
		t.Error(all, again, rest)
	}
}
