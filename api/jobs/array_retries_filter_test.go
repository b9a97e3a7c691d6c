package jobs_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves that an array that reuses the ID of a pruned array does not count that array's retries as its own.
func TestRetriesFilterSkipsOlderArrays(t *testing.T) {
	now := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	array := &jobs.Job{ID: "sweep", Array: &jobs.ArraySummary{}, CreatedAt: now}
	filter := array.RetriesFilter()
	for age, want := range map[time.Duration]bool{-time.Second: false, 0: true, time.Second: true} {
		retry := &jobs.Job{ID: "r.0", CreatedAt: now.Add(age), Spec: jobs.JobSpec{RetryOf: "sweep.0", Labels: map[string]string{jobs.LabelRetryOf: "sweep"}}}
		if filter.Selects(retry) != want {
			t.Errorf("a retry created %v after the array: selected is %v", age, !want)
		}
	}
}
