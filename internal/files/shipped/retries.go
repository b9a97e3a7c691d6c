package shipped

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Retries returns the jobs submitted since a time that run j again, directly or not. It returns none
// for an array, because a [Store] follows the retries of its members.
func Retries(ctx context.Context, list func(context.Context, entropy.JobFilter) (entropy.JobPage, error),
	j *entropy.Job, since time.Time,
) ([]entropy.JobID, error) {
	if j.Array != nil {
		return nil, nil
	}
	retries := map[entropy.JobID][]entropy.JobID{}
	for later, err := range pages.Jobs(ctx, list, entropy.JobFilter{OmitEnv: true, Fold: true, Name: j.Spec.Name, Tenant: j.TenantName(), Since: since}) {
		if err != nil {
			return nil, err
		}
		if later.ID != j.ID {
			retries[later.Spec.RetryOf] = append(retries[later.Spec.RetryOf], later.ID)
		}
	}
	ids := slices.Clone(retries[j.ID])
	for i := 0; i < len(ids); i++ {
		ids = append(ids, retries[ids[i]]...)
	}
	return ids, nil
}
