package lockname

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

func TestLost(t *testing.T) {
	lost := entropy.Attempt{StartedAt: new(time.Time), End: entropy.EndLost}
	reported := entropy.Attempt{StartedAt: new(time.Time), End: entropy.EndFailed, Usage: new(entropy.Usage)}
	job := func(after, retryOf entropy.JobID, attempts ...entropy.Attempt) *entropy.Job {
		return &entropy.Job{Attempts: attempts, Spec: entropy.JobSpec{Batch: new(entropy.Batch), RetryOf: retryOf, After: []entropy.Dependency{{Job: after}}}}
	}
	jobs := map[entropy.JobID]*entropy.Job{"lost": job("", "", lost), "canceled": job("lost", ""), "past": job("canceled", ""),
		"retry": job("", "past"), "ran": job("lost", "", lost, reported), "later": job("ran", "")}
	for id, want := range map[entropy.JobID]string{"lost": "lost", "canceled": "lost", "past": "lost", "retry": "lost", "ran": "", "later": ""} {
		got := Lost(&entropy.Assignment{JobID: id, Spec: jobs[id].Spec}, func(id entropy.JobID) (*entropy.Job, error) { return jobs[id], nil })
		if strings.Join(got, " ") != want {
			t.Errorf("job %s waits for %q, want %q", id, got, want)
		}
	}
}
