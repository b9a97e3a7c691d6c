package actors

import (
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/job"
)

// refunds holds the recent losses that may still turn out to be part of an outage. In a power cut, one worker is
// often declared lost before the others are noticed. The list does not survive a restart.
type refunds struct {
	mu     sync.Mutex
	losses []recentLoss
}

type recentLoss struct {
	job        entropy.JobID
	assignment entropy.AssignmentID
	at         time.Duration // listening time
	tried      int           // how many workers were down when a refund was last tried
}

// outage returns the workers that went down recently. Workers that lose power together
// were last heard up to a heartbeat apart, so one counts as down before its leases expire.
func (s *System) outage() *entropy.Outage {
	return s.registry.Down(s.listening.Now(), s.cfg.LeaseTTL*3/5, s.cfg.Now())
}

// noteLoss remembers a loss that a commit has counted, unless its worker reported it.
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
	r.losses = slices.DeleteFunc(r.losses, func(l recentLoss) bool { return now-l.at > entropy.OutageWindow })
	o := s.outage()
	for i := range r.losses {
		if l := &r.losses[i]; len(o.Down) > l.tried {
			l.tried = len(o.Down)
			s.jobs.Tell(string(l.job), &job.Command{Cmd: entropy.Refund{AssignmentID: l.assignment, Outage: o}})
		}
	}
}
