package actors

import (
	"context"
	"fmt"
	"sort"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
)

// passFailures frees a submission's key if its job has failed or was canceled. The submission gets the first of KEY, KEY/1,
// KEY/2 and so on whose job has not, so concurrent submitters still share one job.
func (s *System) passFailures(ctx context.Context, sub *entropy.Submission, scope string) (failure error) {
	keyOf := func(n int) string {
		if n == 0 {
			return sub.IdempotencyKey
		}
		return fmt.Sprint(sub.IdempotencyKey, "/", n)
	}
	usable := func(n int) bool {
		j, err := s.jobs.Find(ctx, operation.DerivedID("submit", scope, keyOf(n)))
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			failure = err
		}
		return err != nil || !j.State.Terminal() || j.State == entropy.Succeeded
	}
	limit := 0
	for !usable(limit) { // a job may have failed thousands of times
		limit = 2*limit + 1
	}
	sub.IdempotencyKey = keyOf(sort.Search(limit, usable))
	return failure
}
