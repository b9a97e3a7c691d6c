package once

import (
	"os"
	"testing"
)

func TestPasses(t *testing.T) {}

// TestFailsOnce counts its runs in the file $RUNS, and fails in the first.
func TestFailsOnce(t *testing.T) {
	runs, _ := os.ReadFile(os.Getenv("RUNS"))
	if err := os.WriteFile(os.Getenv("RUNS"), append(runs, 'x'), 0o600); err != nil || len(runs) == 0 {
		t.Fatal("first run", err)
	}
}
