package peers

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestSetupTimeIsNotPartOfTheHistory(t *testing.T) {
	start := time.Unix(1e9, 0)
	a := entropy.Attempt{End: entropy.EndSucceeded, StartedAt: &start, EndedAt: new(start.Add(time.Hour)),
		Usage: &jobs.Usage{Setup: entropy.Duration(59 * time.Minute)}}
	if x, ok := sampleOf(new(entropy.Job), &a); !ok || x.took != time.Minute {
		t.Errorf("the run took %v", x.took)
	}
}
