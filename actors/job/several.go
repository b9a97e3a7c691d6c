package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/leases"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// joinWait is how long an ACK waits for the other members of its job before it has to be
// repeated.
const joinWait = 10 * time.Second

// multiNodeState is the actor's in-memory state for the members of a multi-node job.
type multiNodeState struct {
	of         entropy.AssignmentID                   // the attempt that the other fields describe
	heard      map[entropy.AssignmentID]time.Duration // each member's last renewal, by Config.Listening
	gathering  jobs.Gathering
	downloaded int64      // the bytes that the first member without an ACK last reported
	joining    []es.Reply // replies to ACKs, held until all members have ACKed
}

// joinOver is the timer message that times out a waiting ACK.
type joinOver struct{ reply es.Reply }

func errJoining(id entropy.JobID) error {
	return entropy.Errorf(entropy.CodeUnavailable, "other members of job %s have not accepted yet", id).WithHint("try again")
}

// onJoin handles the ACK of a multi-node job's member, and delays the reply until all members have ACKed. It
// returns false if the ACK should be handled as an ordinary command.
func (a *Actor) onJoin(c *es.Context, ack jobs.Ack) bool {
	if a.reload(c) != nil {
		return false
	}
	m := a.job.LiveMember(ack.AssignmentID)
	if m == nil || m.End != "" || m.WorkerID != ack.WorkerID {
		return false
	}
	a.multiNode.heard[ack.AssignmentID] = a.cfg.Listening()
	if a.job.Lease.Acked { // the first reply was lost, so the member starts now and counts its lease from now
		return false
	}
	reply := c.Defer()
	a.multiNode.joining = append(a.multiNode.joining, reply)
	if ack.Places = a.multiNode.gathering.Add(a.job.Members(), ack.AssignmentID, ack.Place); ack.Places == nil {
		c.After(joinWait, joinOver{reply})
		return true
	}
	if slices.ContainsFunc(ack.Places, func(p jobs.MemberPlace) bool { return p.Restored != ack.Place.Restored }) {
		back := jobs.GiveBack{AssignmentID: ack.AssignmentID, WorkerID: ack.WorkerID,
			Cause: jobs.CauseTransient, Message: "its members restored different checkpoints"}
		a.execute(c, step{cmd: back, then: func(_ *es.Context, _ *Outcome, err error) { a.answerJoining(nil, cmp.Or(err, errJoining(a.id))) }})
		return true
	}
	a.execute(c, step{cmd: ack, then: func(_ *es.Context, out *Outcome, err error) { a.answerJoining(out, err) }})
	return true
}

func (a *Actor) answerJoining(out *Outcome, err error) {
	for _, r := range a.multiNode.joining {
		r.Send(out, err)
	}
	a.multiNode.joining = nil
}

// followMembers updates the members' state to match the job, and forwards a stop request to those still running.
func (a *Actor) followMembers(c *es.Context, d *jobs.Decision) {
	s := &a.multiNode
	members := a.job.Members()
	if s.of != a.assignment {
		a.answerJoining(nil, errJoining(a.id)) // on retrying their ACKs, they learn that the attempt has ended
		*s = multiNodeState{of: a.assignment, heard: make(map[entropy.AssignmentID]time.Duration, len(members))}
		for i := range members {
			s.heard[members[i].AssignmentID] = a.renewedAt
		}
	}
	if a.job.Lease == nil {
		return
	}
	if a.job.Lease.Acked && a.ackBy == 0 {
		a.arm(c)
	}
	for i := range members {
		if m := &members[i]; d.Stop != "" && m.End == "" {
			a.cfg.Fleet.Stop(m.WorkerID, jobs.StopDirective{AssignmentID: m.AssignmentID, Reason: d.Stop})
		}
	}
}

func (a *Actor) renewMember(m *Renew) bool {
	if x := a.job.LiveMember(m.AssignmentID); x.WorkerID != m.WorkerID {
		return false
	}
	a.multiNode.heard[m.AssignmentID] = max(a.multiNode.heard[m.AssignmentID], m.At)
	if a.ackBy != 0 && a.job.Spec.AckTimeout == 0 && m.Sample != nil && m.Sample.Read != nil {
		a.noteDownload(m)
	}
	return true
}

// noteDownload restarts the default ACK timeout if the member that it waits for has downloaded more. Members download
// their files before their ACKs.
func (a *Actor) noteDownload(m *Renew) {
	if s := &a.multiNode; s.gathering.Missing(a.job.Members()) == m.AssignmentID && s.downloaded != *m.Sample.Read {
		s.downloaded, a.ackBy = *m.Sample.Read, max(a.ackBy, m.At+a.job.AckTimeout())
	}
}

// memberRenewedAt returns when a member's lease was last renewed. If the lease was extended to outlast a restart, the
// result may be in the future.
func (a *Actor) memberRenewedAt(id entropy.AssignmentID) time.Duration {
	if a.cfg.Extended == nil {
		return a.multiNode.heard[id]
	}
	return max(a.multiNode.heard[id], a.cfg.Extended(id))
}

// memberLeft returns how long a member's lease still lasts.
func (a *Actor) memberLeft(id entropy.AssignmentID) time.Duration {
	return a.memberRenewedAt(id) + a.job.Lease.TTL.D() - a.cfg.Listening()
}

// memberLeases answers a [leases.Query].
func (a *Actor) memberLeases() (list []leases.Member) {
	if a.job == nil {
		return nil
	}
	for rank, m := range a.job.Members() {
		if id, heard := m.AssignmentID, a.multiNode.heard[m.AssignmentID]; m.End == "" {
			list = append(list, leases.Member{Rank: rank, Worker: m.WorkerID, Silence: a.cfg.Listening() - heard,
				Left: a.memberLeft(id), Extended: a.memberRenewedAt(id) > heard})
		}
	}
	return list
}

// leastRecentlyRenewed returns the live assignment and its worker. For a multi-node job, it picks the running member whose
// lease was renewed least recently.
func (a *Actor) leastRecentlyRenewed() (id entropy.AssignmentID, w entropy.WorkerID) {
	if a.job.Spec.Nodes == nil {
		return a.assignment, a.job.Lease.WorkerID
	}
	for _, m := range a.job.Members() {
		if m.End == "" && (id == "" || a.memberRenewedAt(m.AssignmentID) < a.memberRenewedAt(id)) {
			id, w = m.AssignmentID, m.WorkerID
		}
	}
	return id, w
}

// needed returns the workers that a multi-node job cannot exclude without leaving too few to run it.
func (a *Actor) needed() []entropy.WorkerID {
	if a.job.Spec.Nodes == nil {
		return nil
	}
	return a.cfg.Fleet.Needed(a.job)
}
