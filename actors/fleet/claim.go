package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxWait bounds every long poll of a worker.
const maxWait = time.Minute

// openClaim is a worker's latest claim (its request for jobs) and the answer to it.
type openClaim struct {
	seq     uint64
	done    bool
	items   []entropy.Held // the assignments in the answer
	waiters []es.Reply
}

// claimed carries the result of a claim back to the session's mailbox.
type claimed struct {
	seq         uint64
	incarnation uint64
	reply       es.Reply // set only for a replayed claim; other callers are in openClaim.waiters
	assignments []jobs.Assignment
	ahead       []jobs.Assignment // prefetched jobs; they expire, so a repeated claim does not get them
	err         error
}

func (s *Session) onClaim(c *es.Context, m *Claim) {
	reply := c.Defer()
	switch err := s.check(m.Incarnation); {
	case err != nil:
		reply.Send(nil, err)
	case m.Ahead < 0 || m.Ahead > entropy.MaxBatch:
		reply.Send(nil, entropy.Errorf(entropy.CodeInvalid, "invalid claim: ahead is %d (must be 0 to %d)", m.Ahead, entropy.MaxBatch))
	case m.Want < 0 || m.Want+m.Ahead < 1 || m.Want > entropy.MaxBatch || m.ClaimSeq == 0:
		reply.Send(nil, entropy.Errorf(entropy.CodeInvalid, "invalid claim: want is %d (must be 1 to %d) and claim_seq is %d (must be at least 1)",
			m.Want, entropy.MaxBatch, m.ClaimSeq))
	case !s.met:
		// After a restart, the worker must report the assignments that it holds before it can get more.
		reply.Send(nil, entropy.Errorf(entropy.CodeStale, "the control plane has restarted and does not know which assignments %s holds", s.id).
			WithHint("register again"))
	case s.claim != nil && m.ClaimSeq < s.claim.seq:
		reply.Send(nil, olderClaim(m.ClaimSeq, s.claim.seq))
	case s.claim != nil && m.ClaimSeq == s.claim.seq && !s.claim.done:
		s.claim.waiters = append(s.claim.waiters, reply)
	case s.claim != nil && m.ClaimSeq == s.claim.seq:
		items := s.claim.items
		c.Go(func() any { return s.replay(m, items, reply) })
	default:
		s.openClaim(c, m, reply)
	}
}

func olderClaim(seq, newest uint64) error {
	return entropy.Errorf(entropy.CodeConflict, "claim %d is older than claim %d", seq, newest)
}

// openClaim starts a claim. The first claim after a control plane restart may repeat one whose answer was lost
// in the restart, so it is checked against the journal.
func (s *Session) openClaim(c *es.Context, m *Claim, reply es.Reply) {
	first := s.claim == nil
	if s.claim != nil && !s.claim.done {
		s.cfg.Claims.Withdraw(s.id)
		for _, w := range s.claim.waiters {
			w.Send(&jobs.ClaimReply{Epoch: s.cfg.Epoch}, nil)
		}
	}
	s.claim = &openClaim{seq: m.ClaimSeq, waiters: []es.Reply{reply}}
	worker, r := s.worker, m.ClaimRequest
	r.Wait = min(r.Wait, entropy.Duration(maxWait))
	c.Go(func() any {
		if first {
			inc, seq, items, err := s.cfg.Jobs.LastClaim(context.Background(), s.id)
			if err != nil {
				return &claimed{seq: r.ClaimSeq, incarnation: r.Incarnation, err: err}
			}
			if inc == r.Incarnation && seq == r.ClaimSeq {
				return s.replay(m, items, es.Reply{})
			}
			if inc == r.Incarnation && seq > r.ClaimSeq {
				return &claimed{seq: r.ClaimSeq, incarnation: r.Incarnation, err: olderClaim(r.ClaimSeq, seq)}
			}
		}
		picked, ahead, err := s.askScheduler(worker, r)
		out := &claimed{seq: r.ClaimSeq, incarnation: r.Incarnation, err: err, ahead: ahead, assignments: make([]jobs.Assignment, 0, len(picked))}
		for _, j := range picked {
			if j.Spec.Nodes == nil { // fast path for a single-node job, which avoids a temporary slice
				out.assignments = append(out.assignments, j.AssignmentOf(j.Lease.AssignmentID))
			} else {
				out.assignments = append(out.assignments, j.AssignmentsOf(worker.ID, r.ClaimSeq)...)
			}
		}
		return out
	})
}

// askScheduler forwards a claim to the scheduler. It runs on another goroutine than Receive.
func (s *Session) askScheduler(w *jobs.Worker, r jobs.ClaimRequest) (jobs []*entropy.Job, ahead []jobs.Assignment, err error) {
	if c, ok := s.cfg.Claims.(claimsAhead); ok {
		return c.ClaimAhead(context.Background(), w, r)
	}
	jobs, err = s.cfg.Claims.Claim(context.Background(), w, r)
	return jobs, nil, err
}

// replay answers a repeated claim with the assignments of the first answer, and marks those that have ended since as
// revoked. It runs on another goroutine than Receive.
func (s *Session) replay(m *Claim, items []entropy.Held, reply es.Reply) *claimed {
	out := &claimed{seq: m.ClaimSeq, incarnation: m.Incarnation, reply: reply}
	for _, h := range items {
		j, err := s.cfg.Jobs.Live(context.Background(), h)
		switch {
		case err != nil:
			out.err = err
			return out
		case j == nil:
			out.assignments = append(out.assignments, jobs.Assignment{JobID: h.JobID, AssignmentID: h.AssignmentID, Revoked: true})
		default:
			out.assignments = append(out.assignments, j.AssignmentOf(h.AssignmentID))
		}
	}
	return out
}

// dropClaim ends the claim of an agent process that is gone.
func (s *Session) dropClaim() {
	if s.claim != nil && !s.claim.done {
		s.cfg.Claims.Withdraw(s.id)
		for _, w := range s.claim.waiters {
			w.Send(nil, entropy.Errorf(entropy.CodeStale, "worker %s has registered again", s.id).WithHint("register again"))
		}
	}
	s.claim = nil
}

func (s *Session) onClaimed(m *claimed) {
	answer := &jobs.ClaimReply{Assignments: m.assignments, Ahead: m.ahead, Epoch: s.cfg.Epoch}
	m.reply.Send(answer, m.err)
	cl := s.claim
	if cl == nil || cl.seq != m.seq || cl.done || m.incarnation != s.worker.Incarnation {
		return // superseded; its assignments are released when their ACK times out
	}
	waiters := cl.waiters
	if m.err != nil {
		s.claim = nil // let a retry of this claim start over
	} else {
		cl.done, cl.waiters = true, nil
		cl.items = slices.Grow(cl.items, len(m.assignments))
		for _, a := range m.assignments {
			cl.items = append(cl.items, entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID})
		}
	}
	for _, w := range waiters {
		w.Send(answer, m.err)
	}
}
