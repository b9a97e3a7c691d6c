package shipped

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Retries returns the jobs and arrays submitted since a time that run j again, directly or not. Of an
// array it returns those that repeat a success, since any time; a [Store] follows the others.
func Retries(ctx context.Context, list func(context.Context, entropy.JobFilter) (entropy.JobPage, error),
	j *entropy.Job, since time.Time,
) (ids []entropy.JobID, _ error) {
	if j.Array != nil {
		since = j.CreatedAt
	}
	later, err := pages.Collect(pages.Jobs(ctx, list, entropy.JobFilter{OmitEnv: true, Fold: true, Name: j.Spec.Name, Tenant: j.TenantName(), Since: since}))
	wanted := map[entropy.JobID]bool{j.ID: j.Array == nil || j.State == entropy.Succeeded} // by run, whether its retries are
	for _, run := range slices.Backward(later) {
		id := run.ID
		if run.Spec.Array != nil {
			id = run.Spec.Array.Of
		}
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
