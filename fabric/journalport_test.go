package fabric

import (
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// At startup the scheduler is rebuilt from the jobs that EachQueued returns, so they must include the retry policy. The
// scheduler tests whether a quarantined worker has recovered by giving it a job, and must not risk a job that allows
// only one attempt.
func TestAQueuedJobKeepsItsNameAndWhetherItAllowsARetry(t *testing.T) {
	t.Parallel()
	l := newOverviewLab(t)
	for _, attempts := range []int{1, 2} {
		spec := entropy.JobSpec{Name: fmt.Sprint("n", attempts), Command: []string{"true"}, Retry: entropy.RetryPolicy{MaxAttempts: attempts}}
		if res, err := l.Service().Submit(t.Context(), []entropy.Submission{{Spec: spec}}); err != nil || res[0].Error != nil {
			t.Fatal(res, err)
		}
	}
	got := ""
	err := journalPort{l.journal}.EachQueued(t.Context(), func(j *entropy.Job) error {
		got += fmt.Sprintf("%s %t;", j.Spec.Name, j.Spec.AllowsRetry())
		return nil
	})
	if err != nil || got != "n1 false;n2 true;" {
		t.Errorf("%q, %v", got, err)
	}
}
