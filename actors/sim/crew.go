package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// crew is the control plane's in-memory state for the members of a running multi-node job. A restart loses it.
type crew struct {
	of        entropy.AssignmentID                   // the attempt that the other fields describe
	heard     map[entropy.AssignmentID]time.Duration // the value of control.listening() at each member's last renewal
	gathering jobs.Gathering
	joining   []*joiner
}

// joiner is an ACK that waits until the other members have accepted, too.
type joiner struct {
	s     *session
	held  entropy.Held
	asked time.Duration // the value of checker.listened() when the ACK arrived
	reply func(any, error)
}

// joinWait is how long an ACK waits for the other members before it has to be repeated.
const joinWait = 10 * time.Second

// join handles the ACK of one member of a multi-node job.
func (c *control) join(a *actor, m *joiner) {
	if a.busy {
		a.queue = append(a.queue, func() { c.join(a, m) })
		return
	}
	x := a.job.LiveMember(m.held.AssignmentID)
	if x == nil || x.WorkerID != c.sender(m.s, m.held) || x.End != "" {
		c.accept(a, m, jobs.Ack{}, m)
		return
	}
	a.crew.heard[x.AssignmentID] = c.listening()
	if a.job.Lease.Acked {
		a.settleRenewal()
		c.accept(a, m, jobs.Ack{}, m)
		return
	}
	a.crew.joining = append(a.crew.joining, m)
	places := a.crew.gathering.Add(a.job.Members(), x.AssignmentID, *m.held.Place)
	if c.w.mutant(JoinEarly) {
		places = make([]jobs.MemberPlace, len(a.job.Members()))
	}
	if places == nil {
		c.after(joinWait, func() {
			if i := slices.Index(a.crew.joining, m); i >= 0 {
				a.crew.joining = slices.Delete(a.crew.joining, i, i+1)
				m.reply(nil, errJoining)
			}
		})
		return
	}
	all := a.crew.joining
	a.crew.joining = nil
	if c.w.chaos && c.w.chance(c.w.shape.stranded) {
		c.strand(all[c.w.rng.IntN(len(all))].s)
	}
	c.accept(a, m, jobs.Ack{Places: places}, all...)
}

// strand disconnects the worker of a multi-node job's member before it learns that the job has started. The worker
// stays disconnected until about the time at which its lease expires.
func (c *control) strand(s *session) {
	l := &c.host(s).link
	l.cut(2, c.w.now+c.w.shape.ttl+c.w.between(0, c.w.shape.heartbeat))
}

var errJoining = entropy.Errorf(entropy.CodeUnavailable, "other members have not accepted yet")

// accept applies one member's ACK to the job, and replies to all the waiting members.
func (c *control) accept(a *actor, m *joiner, cmd jobs.Ack, all ...*joiner) {
	cmd.AssignmentID, cmd.WorkerID = m.held.AssignmentID, c.sender(m.s, m.held)
	c.exec(string(m.s.id), a.id, cmd, func(_ jobs.Decision, err error) {
		for _, o := range all {
			if err != nil && retryable(err) {
				o.reply(nil, err)
				continue
			}
			if err == nil {
				c.w.check.joined(o.s.id, o.held, o.asked)
			}
			o.reply(&jobs.ItemResult{AssignmentID: o.held.AssignmentID, Error: entropy.AsError(err), Places: a.job.Places()}, nil)
		}
	})
}

// followCrew updates the member state to match the job, and forwards any stop request to the running members.
func (c *control) followCrew(a *actor, stop entropy.Reason) {
	members := a.job.Members()
	if a.crew.of != a.assignment {
		for _, m := range a.crew.joining {
			m.reply(nil, errJoining) // it learns that its job has ended when it repeats its ACK
		}
		a.crew = crew{of: a.assignment, heard: make(map[entropy.AssignmentID]time.Duration, len(members))}
		for i := range members {
			a.crew.heard[members[i].AssignmentID] = a.renewedAt
		}
	}
	if a.job.Lease == nil {
		return
	}
	if a.job.Lease.Acked {
		a.settleRenewal()
		c.arm(a)
	}
	for i := range members {
		if m := &members[i]; stop != "" && m.End == "" {
			c.session(m.WorkerID).stop(m.AssignmentID, stop)
		}
	}
}

// recoverCrew restores the members' last-heard times after a restart.
func (c *control) recoverCrew(a *actor) {
	for _, m := range a.job.Members() {
		a.crew.heard[m.AssignmentID] = c.heardBefore(m.WorkerID)
	}
	a.settleRenewal()
}

// settleRenewal sets the lease's renewal time to that of the least recently heard member.
func (a *actor) settleRenewal() { a.renewedAt = a.crew.heard[a.quietest()] }

// quietest returns the assignment ID of the running member whose last renewal is the oldest. If the job has no running
// members, it returns the ID of the job's own assignment.
func (a *actor) quietest() (id entropy.AssignmentID) {
	for _, m := range a.job.Members() {
		if m.End == "" && (id == "" || a.crew.heard[m.AssignmentID] < a.crew.heard[id]) {
			id = m.AssignmentID
		}
	}
	return cmp.Or(id, a.assignment)
}

// renewed records a worker's renewal of an assignment. It returns false if the assignment is not live or belongs to
// another worker.
func (c *control) renewed(s *session, a *actor, id entropy.AssignmentID) bool {
	if a == nil || id == "" || a.assignment == "" {
		return false
	}
	if m := a.job.LiveMember(id); m != nil {
		if m.End != "" || m.WorkerID != s.id && !c.w.mutant(IdentityFromBody) {
			return false
		}
		a.crew.heard[id] = max(a.crew.heard[id], s.heard)
		a.settleRenewal()
		return true
	}
	if a.assignment != id || !c.owns(s, a) {
		return false
	}
	a.renewedAt = max(a.renewedAt, s.heard)
	return true
}
