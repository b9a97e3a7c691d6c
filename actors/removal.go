package actors

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// RemovalLock returns the lock that a prune holds from its last check until it has removed
// something. Policy changes and submissions with dependencies wait for it. The journal's
// committer and its taps never take it, so the holder may wait for a commit.
func (s *System) RemovalLock() sync.Locker { return &s.removal }

// checkNewPins refuses to pin a job that does not exist: a prune may just have removed it.
func (s *System) checkNewPins(ctx context.Context, before, after []entropy.JobID) error {
	old := make(map[entropy.JobID]bool, len(before))
	for _, id := range before {
		old[id] = true
	}
	for _, id := range after {
		if old[id] {
			continue
		}
		if _, err := s.jobs.Find(ctx, id); entropy.ErrorCode(err) == entropy.CodeNotFound {
			return entropy.Errorf(entropy.CodeNotFound, "cannot pin job %s: it does not exist, or was pruned; the policy is unchanged", id).
				WithHint("repeat the change without this job")
		} else if err != nil {
			return err
		}
	}
	return nil
}
