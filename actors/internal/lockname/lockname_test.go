package lockname

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestLost(t *testing.T) {
	lost := entropy.Attempt{StartedAt: new(time.Time), End: entropy.EndLost}
	reported := entropy.Attempt{StartedAt: new(time.Time), End: jobs.EndFailed, Usage: new(jobs.Usage)}
	job := func(after, retryOf entropy.JobID, attempts ...entropy.Attempt) *entropy.Job {
		return &entropy.Job{Attempts: attempts, Spec: entropy.JobSpec{Batch: new(entropy.Batch), RetryOf: retryOf, After: []entropy.Dependency{{Job: after}}}}
	}
	byID := map[entropy.JobID]*entropy.Job{"lost": job("", "", lost), "canceled": job("lost", ""), "past": job("canceled", ""),
		"retry": job("", "past"), "ran": job("lost", "", lost, reported), "later": job("ran", "")}
	for id, want := range map[entropy.JobID]string{"lost": "lost", "canceled": "lost", "past": "lost", "retry": "lost", "ran": "", "later": ""} {
		got := Lost(&jobs.Assignment{JobID: id, Spec: byID[id].Spec}, func(id entropy.JobID) (*entropy.Job, error) { return byID[id], nil })
		if strings.Join(got, " ") != want {
			t.Errorf("job %s waits for %q, want %q", id, got, want)
		}
	}
}
