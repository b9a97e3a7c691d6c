package reruns

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Since returns the jobs and arrays submitted since the given time that directly or indirectly retry j. Unlike an
// [Index], it includes the retries of successful runs. For an array it returns only the retries of successful runs,
// and ignores the time.
func Since(ctx context.Context, source Source, j *entropy.Job, since time.Time) (ids []entropy.JobID, _ error) {
	if j.Array != nil {
		since = j.CreatedAt
	}
	f := entropy.JobFilter{OmitEnv: true, Fold: true, Name: j.Spec.Name, Tenant: j.TenantName(), Since: since}
	later, err := pages.Collect(pages.Jobs(jobs.WithOriginal(ctx, true), source.Jobs, f))
	wanted := map[entropy.JobID]bool{j.ID: j.Array == nil || j.State == entropy.Succeeded} // for each run, whether to return its retries
	for _, run := range slices.Backward(later) {
		id := SubmittedAs(run)
		want, isRetry := wanted[run.Spec.RetryOf]
		if run.ID != j.ID && (isRetry || id == j.ID) {
			wanted[run.ID] = want || run.State == entropy.Succeeded
		}
		if j.Array == nil {
			id = run.ID
		}
		if want && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, err
}
