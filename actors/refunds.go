package actors

import (
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// refunds holds the recently lost attempts that may still turn out to be part of a wider outage. Such a loss is
// refunded: it does not count against the job's retry limit. That often cannot be decided at once, because in a power
// cut one worker is declared lost before the others are noticed. The list does not survive a restart.
type refunds struct {
	mu     sync.Mutex
	losses []recentLoss
}

type recentLoss struct {
	job        entropy.JobID
	assignment entropy.AssignmentID
	at         time.Duration // when the loss was recorded, by the fleet.Listening clock
	tried      int           // how many workers were down when a refund was last tried
}

// outage returns the workers that went down recently. A worker counts as down after 3/5 of a lease TTL without a
// heartbeat. A full TTL would miss workers that lost power together, because their last heartbeats can be up to one
// interval apart.
func (s *System) outage() *jobs.Outage {
	return s.registry.Down(s.listening.Now(), s.cfg.LeaseTTL*3/5, s.cfg.Now())
}

// noteLoss adds a job to s.refunds if the commit counted a lost attempt against its retry limit. It ignores a loss that
// the worker itself reported.
func (s *System) noteLoss(before, j *entropy.Job) {
	if before == nil || j.Losses <= before.Losses || j.State.Terminal() || before.Lease == nil {
		return
	}
	id := before.Lease.AssignmentID
	if !slices.ContainsFunc(j.Attempts, func(t entropy.Attempt) bool { return t.AssignmentID == id && t.Reason == entropy.ReasonLost }) {
		return
	}
	s.refunds.mu.Lock()
	defer s.refunds.mu.Unlock()
	s.refunds.losses = append(s.refunds.losses, recentLoss{job: j.ID, assignment: id, at: s.listening.Now(), tried: 1})
}

// refundOutage asks each recently lost job to refund the loss to its retry budget if it was part of an outage. It asks
// again whenever more workers have gone down.
func (s *System) refundOutage() {
	r := &s.refunds
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.losses) == 0 {
		return
	}
	now := s.listening.Now()
	r.losses = slices.DeleteFunc(r.losses, func(l recentLoss) bool { return now-l.at > jobs.OutageWindow })
	o := s.outage()
	for i := range r.losses {
		if l := &r.losses[i]; len(o.Down) > l.tried {
			l.tried = len(o.Down)
			s.jobs.Tell(string(l.job), &job.Command{Cmd: jobs.Refund{AssignmentID: l.assignment, Outage: o}})
		}
	}
}
