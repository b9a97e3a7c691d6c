package worker

import (
	"testing"
	"time"
)

// A worker pauses so that it can report more finished jobs in one batch. It does so only if it runs many jobs and its
// last batch was small.
func TestGatherFor(t *testing.T) {
	for _, c := range []struct {
		exits, running int
		want           time.Duration
	}{{1, 0, 0}, {1, 15, 0}, {1, 100, 15 * time.Millisecond}, {25, 100, 0}, {1, 2000, 40 * time.Millisecond}, {many, 2000, 0}} {
		if got := gatherFor(c.exits, c.running); got != c.want {
			t.Errorf("%d exits beside %d jobs: %v, want %v", c.exits, c.running, got, c.want)
		}
	}
}
