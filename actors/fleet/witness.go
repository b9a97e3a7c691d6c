package fleet

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// witnessSlack is how overdue a worker's heartbeat must be before gossip's report of its death is trusted.
const witnessSlack = time.Second

// witnessed tells a session that gossip has reported its worker dead.
type witnessed struct{}

// Witness records whether gossip considers a worker dead. This is only a hint, and expires no lease by itself.
// Reports about workers that never registered are ignored. Witness does not block.
func (r *Registry) Witness(id entropy.WorkerID, dead bool) {
	r.mu.Lock()
	s := r.workers[id]
	if s == nil || s.worker == nil {
		r.mu.Unlock()
		return
	}
	s.dead = dead
	session := s.session
	r.mu.Unlock()
	if dead {
		session.Tell(witnessed{})
	}
}

// witnessedDead reports whether gossip considers a worker dead.
func (r *Registry) witnessedDead(id entropy.WorkerID) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := r.workers[id]
	return s != nil && s.dead
}

// checkGossip marks a worker as lost before its leases expire, but only if gossip reports it dead, no heartbeat has
// arrived for one interval plus a second, and it has no open request. Without gossip, lease expiry alone
// detects lost workers.
func (s *Session) checkGossip(c *es.Context) {
	if s.worker.State != jobs.WorkerAlive || !s.cfg.Registry.witnessedDead(s.id) || s.hasOpenRequest() {
		return
	}
	silence := s.cfg.Listening() - s.heard
	if most := s.cfg.Heartbeat + witnessSlack; silence <= most {
		c.After(most-silence+time.Millisecond, witnessed{})
		return
	}
	s.mutate(c, waiting{mark{jobs.WorkerWentLost, lostEarly}, es.Reply{}})
}

// lostEarly is the reason recorded for a loss that gossip detected.
const lostEarly = "gossip reports it dead, and no heartbeat arrived"

// hasOpenRequest reports whether the worker has an open claim or poll, which shows that it is alive.
func (s *Session) hasOpenRequest() bool {
	if s.claim != nil && !s.claim.done {
		for _, w := range s.claim.waiters {
			if w.Waiting() {
				return true
			}
		}
	}
	for _, p := range s.directives.polls {
		if p.reply.Waiting() {
			return true
		}
	}
	return false
}

// recordMark records the state change m. If gossip detected the worker's loss, it also ends the leases of jobs that
// tolerate concurrent attempts. A lease that cannot be ended now expires later. It runs on another goroutine than
// Receive.
func (s *Session) recordMark(w *jobs.Worker, m mark, now time.Time) *appended {
	next, err := s.append(w, w.Mark(m.event, m.reason, entropy.Operation{}, now), nil)
	if err != nil || m.reason != lostEarly {
		return &appended{worker: next, err: err}
	}
	leased, err := s.cfg.Jobs.Leased(context.Background(), w.ID)
	if err != nil {
		s.cfg.Logger.Warn("cannot expire leases early", "worker", w.ID, "error", err)
	}
	for _, h := range leased {
		if err := s.endEarly(w, h); err != nil {
			s.cfg.Logger.Warn("cannot expire a lease early", "worker", w.ID, "job", h.JobID, "error", err)
		}
	}
	return &appended{worker: next}
}

// endEarly ends a running job's lease. A job that must never have concurrent attempts rejects this: gossip may
// be wrong, and only the lease's expiry guarantees that the attempt has stopped.
func (s *Session) endEarly(w *jobs.Worker, h entropy.Held) error {
	ctx := context.Background()
	j, err := s.cfg.Jobs.Live(ctx, h)
	if err != nil || j == nil || !j.Lease.Acked && !j.Granted() {
		return err
	}
	return s.cfg.Jobs.EndLease(ctx, h.JobID, jobs.EndLease{AssignmentID: h.AssignmentID, Cause: jobs.CauseWorkerLost, Before: w.Incarnation + 1,
		Message: "worker " + string(w.ID) + " is lost: " + lostEarly})
}
