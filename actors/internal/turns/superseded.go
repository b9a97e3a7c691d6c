package turns

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// checkSuperseded asks the courier to call [Service.stopIfStalled].
type checkSuperseded entropy.JobID

// superseded reports whether a named actor runs an old definition that has reuse, and has not been asked to stop.
func superseded(j *entropy.Job) bool {
	return j.State == entropy.Running && j.Outdated() && !j.PreemptRequested && !j.CancelRequested && j.LiveSpec().Pool != nil
}

// superseded returns the sorted IDs of the superseded actors.
func (s *slots) superseded() (ids []entropy.JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, x := range s.leased {
		if superseded(x.job) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// noteReady notes that an attempt's program has started.
func (s *slots) noteReady(id entropy.JobID, attempt entropy.AssignmentID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.leased[id]; x != nil && x.job.Lease.AssignmentID == attempt {
		x.ready = true
	}
}

// stopIfStalled requeues a superseded actor whose program is stalled in its start, which may last ten times the run timeout.
// A turn is left to finish or time out. It repeats until the actor is no longer superseded, or has started.
func (s *Service) stopIfStalled(c *es.Context, id entropy.JobID) {
	x := s.slots.wakeOf(id)
	if x.job == nil || x.ready || !superseded(x.job) {
		return
	}
	if left := actorslots.StallTime - x.Quiet(s.cfg.Now()); left > 0 {
		c.After(left, checkSuperseded(id))
		return
	}
	c.After(retryInterval, checkSuperseded(id))
	c.Go(func() any {
		stop := jobs.Requeue{Message: "because its start was stalled, and its kind has a new definition"}
		if _, err := s.cfg.Jobs.Command(context.Background(), id, &job.Command{Cmd: stop}); err != nil && entropy.ErrorCode(err) != entropy.CodeConflict {
			s.cfg.Logger.Warn("cannot stop a stalled actor; retrying later", "job", id, "error", err)
		}
		return struct{}{}
	})
}
