package shipped

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Otherwise its next attempt would wait for a worker that shares the directory.
func TestAFailedSetupDidNotRunInPlace(t *testing.T) {
	for message, want := range map[string]bool{"exited with code 1": true, "its setup did not finish: exited with code 1": false} {
		j := &entropy.Job{Spec: entropy.JobSpec{Here: new(entropy.Here), Project: new(entropy.Tree)},
			Attempts: []entropy.Attempt{{StartedAt: new(time.Time), End: entropy.EndFailed, Usage: new(entropy.Usage), Message: message}}}
		if RanInPlace(j) != want {
			t.Errorf("%q: want %t", message, want)
		}
	}
}
