package invariant

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// membersAssigned checks that all members that a job needs are assigned in one event, and to distinct hosts unless the
// job allows sharing.
func (k *Checker) membersAssigned(j *Job, a *entropy.JobAttrs) {
	n := j.Spec.Nodes
	if n == nil {
		if len(a.Members) > 0 {
			k.fail(membersTogether, "%s runs on one host and is assigned with %d members", j.ID, len(a.Members))
		}
		return
	}
	if len(a.Members) < n.Fewest() || len(a.Members) > n.Most {
		k.fail(membersTogether, "%s is assigned with %d members, it needs %d to %d", j.ID, len(a.Members), n.Fewest(), n.Most)
		return
	}
	if len(a.Members) < n.Most {
		k.conf.Reached(tally.FewerHosts)
	}
	hosts := make(map[entropy.WorkerID]bool, len(a.Members))
	for i := range a.Members {
		x := &a.Members[i]
		if hosts[x.WorkerID] && !n.Share {
			k.fail(membersTogether, "%s: two members of %s are assigned to %s", j.ID, a.AssignmentID, x.WorkerID)
		}
		hosts[x.WorkerID] = true
		if i > 0 {
			j.Live.others = append(j.Live.others, &Assignment{ID: x.AssignmentID, Worker: x.WorkerID, resources: x.Resources, gpus: x.GPUs, first: j.Live})
		}
	}
}

// authorizedCrew checks the principal of a multi-node job's event. The last report about any member can end the
// job, so the principal may be any member's worker or the control plane.
func (k *Checker) authorizedCrew(j *Job, by string, e *jobs.JobEvent) {
	m := j.assignment(e.Attrs.AssignmentID)
	workers := e.Type == jobs.JobStarted || e.Type == entropy.JobReleased && (e.Attrs.Cause == jobs.CauseRefused || e.Attrs.Cause == jobs.CauseTransient)
	if by == ByControl && !workers || m != nil && slices.ContainsFunc(m.Lead().Crew(), func(o *Assignment) bool { return string(o.Worker) == by }) {
		return
	}
	k.fail(authority, "%s: %s of %s was caused by %s", j.ID, e.Type, e.Attrs.AssignmentID, by)
}

// Accepted notes the ACK of a member, as it arrives.
func (k *Checker) Accepted(by entropy.WorkerID, h entropy.Held) {
	if m := k.Assignment(h.JobID, h.AssignmentID); m != nil && m.Worker == by {
		m.accepted = true
		if m.Ended {
			k.conf.Reached(tally.LateMemberRefused)
		}
	}
}

// allMembersAccepted checks that all members have accepted when their job starts.
func (k *Checker) allMembersAccepted(j *Job) {
	for _, m := range j.Live.Crew() {
		if !m.accepted {
			k.fail(membersTogether, "%s starts and %s has not accepted on %s", j.ID, m.ID, m.Worker)
		}
	}
}

// memberEnded records the end of one member.
func (k *Checker) memberEnded(j *Job, a *entropy.JobAttrs) {
	m := j.assignment(a.AssignmentID)
	if m == nil || j.Live == nil || m.Lead() != j.Live || !j.Live.Acked || m.Ended {
		k.fail(lateMember, "%s: %s ended and is not a member that runs", j.ID, a.AssignmentID)
		return
	}
	k.complete(j, a)
	m.Ended, m.lost = true, a.Outcome == ""
	left := slices.ContainsFunc(j.Live.Crew(), func(o *Assignment) bool { return !o.Ended })
	if m.lost && left {
		k.conf.Reached(tally.MemberLost)
	}
}

// allMembersEnded checks that all members have ended when a multi-node attempt ends, and that the attempt counts as a
// loss only if a member was lost or reported an outcome.
func (k *Checker) allMembersEnded(j *Job, a *entropy.JobAttrs) {
	for _, m := range j.Live.Crew() {
		if !m.Ended {
			k.fail(membersTogether, "%s: its attempt %s ends and %s has not ended on %s", j.ID, j.Live.ID, m.ID, m.Worker)
		}
	}
	if a.Counted == jobs.CountLoss && a.Outcome == "" && !slices.ContainsFunc(j.Live.Crew(), func(m *Assignment) bool { return m.lost }) {
		k.fail(budgets, "%s: a loss is counted and no member of %s was lost", j.ID, j.Live.ID)
	}
}
