package sim

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// openClaim holds a worker's newest request for jobs, and the reply to it.
type openClaim struct {
	seq      uint64
	want     int
	wantMore int // number of jobs to prefetch; 0 once handled
	ahead    []jobs.Assignment
	granting int    // assignments being committed
	grants   bool   // the worker accepts jobs that start without an ACK
	recalled uint64 // see jobs.Directives.Recall
	done     bool
	items    []entropy.Held // the assignments in the reply
	granted  []jobs.Assignment
	waiters  []func(any, error)
}

// onClaim answers a claim when there is work, or when it times out.
func (s *session) onClaim(m *jobs.ClaimRequest, reply func(any, error)) {
	cl := s.claim
	switch err := s.check(m.Incarnation); {
	case err != nil:
		reply(nil, err)
	case !s.met: // a worker's claims wait until its inventory is reconciled
		s.early = append(s.early, func() { s.onClaim(m, reply) })
	case cl == nil && !s.c.w.mutant(ClaimAgain) && s.claimedBefore(m, reply):
	case cl == nil || m.ClaimSeq > cl.seq:
		s.openClaim(m, reply)
	case m.ClaimSeq < cl.seq:
		reply(nil, entropy.Errorf(entropy.CodeConflict, "claim %d is older than claim %d", m.ClaimSeq, cl.seq))
	case !cl.done:
		cl.waiters = append(cl.waiters, reply)
	case s.c.w.mutant(ClaimAgain):
		s.openClaim(m, reply)
	default:
		s.replay(m, cl.items, reply)
	}
}

// claimedBefore handles the first claim after a restart if it repeats, or predates, the last claim in the journal. It
// reports whether it did.
func (s *session) claimedBefore(m *jobs.ClaimRequest, reply func(any, error)) bool {
	set, ok := s.c.w.disk.claims[s.id]
	if !ok || set.incarnation != m.Incarnation || m.ClaimSeq > set.seq {
		return false
	}
	if m.ClaimSeq < set.seq {
		reply(nil, entropy.Errorf(entropy.CodeConflict, "claim %d is older than claim %d", m.ClaimSeq, set.seq))
		return true
	}
	s.claim = &openClaim{seq: m.ClaimSeq, done: true, items: set.items}
	s.replay(m, set.items, reply)
	return true
}

func (s *session) openClaim(m *jobs.ClaimRequest, reply func(any, error)) {
	cl := &openClaim{seq: m.ClaimSeq, want: m.Want, wantMore: m.Ahead, grants: m.Grants, recalled: s.recalled(), waiters: []func(any, error){reply}}
	s.dropClaim()
	s.claim = cl
	s.c.after(m.Wait.D(), func() {
		if s.claim == cl && !cl.done && cl.granting == 0 {
			s.answer(cl)
		}
	})
	s.c.wantMatch()
}

// replay answers a repeated claim with the assignments of the first reply. Those that have ended since are marked as
// revoked.
func (s *session) replay(m *jobs.ClaimRequest, items []entropy.Held, reply func(any, error)) {
	out := &jobs.ClaimReply{}
	for _, h := range items {
		a := s.c.jobs[h.JobID]
		if !a.job.Holds(h.AssignmentID) {
			out.Assignments = append(out.Assignments, jobs.Assignment{JobID: h.JobID, AssignmentID: h.AssignmentID, Revoked: true})
			continue
		}
		out.Assignments = append(out.Assignments, a.job.AssignmentOf(h.AssignmentID))
	}
	if len(items) > 0 {
		s.c.w.tally[ClaimReplayed]++
	}
	s.c.w.check.Claimed(s.id, m.Incarnation, m.ClaimSeq, items)
	reply(out, nil)
}

func (s *session) answer(cl *openClaim) {
	cl.done = true
	out := &jobs.ClaimReply{Assignments: cl.granted, Ahead: cl.ahead}
	for _, a := range cl.granted {
		cl.items = append(cl.items, entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID})
	}
	s.c.w.check.Claimed(s.id, s.worker.Incarnation, cl.seq, cl.items)
	for _, reply := range cl.waiters {
		reply(out, nil)
	}
	cl.waiters = nil
}

// openRequest reports whether the worker waits for the answer to a claim.
func (s *session) openRequest() bool { return s.claim != nil && !s.claim.done }

// dropClaim sends an empty reply to a superseded claim. Its assignments are released when their ACKs time out.
func (s *session) dropClaim() {
	if cl := s.claim; cl != nil {
		s.claim = nil
		for _, reply := range cl.waiters {
			reply(&jobs.ClaimReply{}, nil)
		}
		cl.waiters = nil
	}
}
