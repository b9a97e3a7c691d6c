package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// This file handles the members of multi-node jobs. An attempt ends only when all of its members have ended. The job
// cannot be reassigned before then, so members of two attempts never run at the same time.

// hasLiveMember reports whether any member of the running attempt is unfinished.
func (j *Job) hasLiveMember() bool {
	return slices.ContainsFunc(j.Members(), func(m JobMember) bool { return m.End == "" })
}

// mustStopMembers reports whether the remaining members of the running attempt must be stopped, because a member ended
// unsuccessfully or member 0 of a LaunchFirst job has ended.
func (j *Job) mustStopMembers() bool {
	members := j.Members()
	return slices.ContainsFunc(members, func(m JobMember) bool { return m.End != "" && m.End != EndSucceeded }) ||
		len(members) > 0 && members[0].End != "" && j.Spec.Nodes.Launch == LaunchFirst
}

// endMember handles a member's lease that ended without a completion. If the attempt has not been ACKed, the whole
// attempt is released.
func (c EndLease) endMember(j *Job, now time.Time) (Decision, error) {
	m := j.LiveMember(c.AssignmentID)
	if m == nil || m.End != "" || c.Before != 0 && m.Incarnation >= c.Before {
		return Decision{Repeat: true}, nil
	}
	if !j.Lease.Acked {
		return one(JobReleased, now, JobAttrs{AssignmentID: j.Lease.AssignmentID, WorkerID: m.WorkerID, Cause: c.Cause, Message: plain.Cut(c.Message)}), nil
	}
	if unconfirmedLoss(c.Cause) || c.Unproven {
		return Decision{Repeat: true}, nil
	}
	a := JobAttrs{AssignmentID: c.AssignmentID, WorkerID: m.WorkerID, Reason: ReasonLost, Cause: c.Cause, Message: plain.Cut(c.Message)}
	if a.SilentSince = c.silentSince(j, now); !c.Uncounted {
		a.Counted = CountLoss
	}
	return j.memberEnded(a, fleetView{c.Eligible, c.NobodyLeft, c.Needed}, now)
}

// completeMember handles the completion of one member.
func (c *Complete) completeMember(j *Job, t *Attempt, now time.Time) (Decision, error) {
	m := &t.Members[t.Member(c.AssignmentID)]
	switch {
	case m.Answer != "":
		return Decision{Verdict: m.Answer, Repeat: true}, nil
	case c.Unpublished && j.MayAccept(c.AssignmentID, c.WorkerID) == nil:
		return Decision{Verdict: VerdictRetry, Message: "its artifacts are not published yet"}, nil
	case !j.Holds(c.AssignmentID) || !j.Lease.Acked:
		return c.evidence(j, VerdictSuperseded, now), nil
	}
	a := c.attrs()
	a.Result, a.Unmatched, a.Decisive, a.SilentSince = c.Result, c.Unmatched, c.Decisive, c.silentSince(j)
	d, err := j.memberEnded(a, c.fleet(), now)
	return accepted(d), err
}

// memberEnded records how a member ended. When the last member ends, it also determines the attempt's outcome.
func (j *Job) memberEnded(a JobAttrs, fleet fleetView, now time.Time) (Decision, error) {
	d := one(JobMemberEnded, now, a)
	n, err := j.Next(d.Events)
	if err != nil {
		return Decision{}, err
	}
	if n.hasLiveMember() {
		d.Stop = n.stopReason(now)
		return d, nil
	}
	d.Events = append(d.Events, n.conclude(fleet, now).Events...)
	return d, nil
}

// weight ranks a member's outcome by how likely it is to be the root cause of the attempt's end. When one member is
// lost or stopped, the others usually fail as a consequence.
func (m *JobMember) weight() int {
	switch {
	case m.End == EndSucceeded:
		return 0
	case m.Reason == ReasonMember:
		return 1
	case m.End == EndFailed && m.Reason != ReasonWorkerError:
		return 3
	case m.End == EndLost:
		return 6
	case m.Reason == ReasonContract:
		return 5
	case m.End == EndFailed:
		return 4
	}
	return 2 // stopped by the control plane or by its worker
}

// decisive returns the rank of the member that determines the attempt's outcome: the earliest to end among those with
// the highest weight.
func (t *Attempt) decisive() (rank int) {
	for i := range t.Members {
		a, b := &t.Members[i], &t.Members[rank]
		if w := a.weight() - b.weight(); w > 0 || w == 0 && a.EndedAt.Before(*b.EndedAt) {
			rank = i
		}
	}
	return rank
}

// conclude determines the outcome of an attempt once all of its members have ended.
func (j *Job) conclude(fleet fleetView, now time.Time) Decision {
	t := j.attempt(j.Lease.AssignmentID)
	rank := t.decisive()
	first := &t.Members[0]
	settled := j.Spec.Nodes.Launch == LaunchFirst && (first.End == EndSucceeded || first.End == EndFailed && first.Decisive)
	requeued := j.Spec.Batch != nil && first.Reason == ReasonPreempt && t.Members[rank].Reason == ReasonTimeout
	if settled || requeued { // member 0 alone determines the outcome
		rank = 0
	}
	m := &t.Members[rank]
	fleet.nobodyLeft = slices.Contains(fleet.needed, m.WorkerID) // the decisive member may not be the last one to end
	c := Complete{WorkerID: m.WorkerID, Eligible: fleet.eligible, NobodyLeft: fleet.nobodyLeft, JobID: j.ID, AssignmentID: t.AssignmentID,
		Outcome: m.outcome(), Reason: m.Reason, Message: t.describeMemberEnd(rank), ExitCode: m.ExitCode, Signal: m.Signal, Usage: t.memberUsage()}
	c.Artifacts, c.Notes = t.memberFiles()
	if missing := t.unmatched(); m.End == EndSucceeded && len(missing) > 0 {
		c.Outcome, c.Reason, c.Permanent = OutcomeFailed, ReasonArtifact, true
		c.Message = "no member left an artifact that matches " + strings.Join(missing, ", ")
		if j.LiveSpec().ArtifactsOn == ArtifactsOnSuccess {
			c.Artifacts = nil
		}
	}
	if why := j.unsavedMembers(t); m.End == EndSucceeded && why != "" {
		c.Outcome, c.Reason, c.Message, c.Permanent = OutcomeFailed, ReasonArtifact, why, true
	}
	a := c.attrs()
	switch {
	case settled || m.End == EndSucceeded || j.CancelRequested:
	case j.PreemptRequested: // members that failed because their peers were stopped do not count as failures
		a.Outcome, a.Reason, a.Message = "", ReasonPreempt, cmp.Or(t.Message, a.Message)
		return one(JobPreempted, now, a)
	case t.evacuated() >= 0 && !j.Spec.Retry.NoRetry: // nor do members that failed after a peer was evacuated
		a.Outcome, a.Reason, a.Message = "", ReasonEvacuate, t.describeMemberEnd(t.evacuated())
		return one(JobPreempted, now, a)
	case m.End == EndLost:
		a.Outcome, a.Reason, a.Cause, a.SilentSince = "", ReasonLost, m.Cause, m.SilentSince
		return j.lose(a, m.Counted != "", fleet, now)
	}
	return c.accept(j, now)
}

// unmatched returns the artifact globs for which none of the members that succeeded left a file.
func (t *Attempt) unmatched() (missing []string) {
	first := true
	for i := range t.Members {
		switch m := &t.Members[i]; {
		case m.End != EndSucceeded:
		case first:
			missing, first = slices.Clone(m.Unmatched), false
		default:
			missing = slices.DeleteFunc(missing, func(glob string) bool { return !slices.Contains(m.Unmatched, glob) })
		}
	}
	return missing
}

// describeMemberEnd describes how the given member ended, or returns "" if it succeeded.
func (t *Attempt) describeMemberEnd(rank int) string {
	m := &t.Members[rank]
	if m.End == EndSucceeded {
		return ""
	}
	return fmt.Sprintf("member %d on %s: %s", rank, m.WorkerID, cmp.Or(m.Message, cmp.Or(string(m.Reason), string(m.End))))
}

// outcome converts a member's End to the Outcome that its worker reported or would have reported.
func (m *JobMember) outcome() Outcome {
	switch m.End {
	case EndSucceeded:
		return OutcomeSucceeded
	case EndFailed:
		return OutcomeFailed
	}
	return OutcomeStopped
}

// memberUsage returns the members' total CPU time and the highest memory use of any member. The CPU time is unknown if
// any member's is unknown.
func (t *Attempt) memberUsage() *Usage {
	var sum Usage
	complete := true
	for i := range t.Members {
		u := plain.Value(t.Members[i].Usage)
		complete = complete && u.UserCPU+u.SystemCPU > 0
		sum.UserCPU += u.UserCPU
		sum.SystemCPU += u.SystemCPU
		sum.MaxRSS, sum.MaxMemory = max(sum.MaxRSS, u.MaxRSS), max(sum.MaxMemory, u.MaxMemory)
		sum.Wall, sum.Setup = max(sum.Wall, u.Wall), max(sum.Setup, u.Setup)
	}
	if sum == (Usage{}) {
		return nil
	}
	if !complete {
		sum.UserCPU, sum.SystemCPU = 0, 0
	}
	return &sum
}

// memberFiles returns the artifacts and notes of all members. Member 0's files keep their names; the others go under
// member-RANK/.
func (t *Attempt) memberFiles() (files []Artifact, notes []string) {
	over := 0
	for rank := range t.Members {
		m := &t.Members[rank]
		for _, f := range m.Artifacts {
			if rank > 0 {
				f.Name = fmt.Sprintf("member-%d/%s", rank, f.Name)
			}
			if len(files) == MaxJobArtifacts || !LocalPath(f.Name) {
				over++
				continue
			}
			files = append(files, f)
		}
		for _, n := range m.Notes {
			notes = append(notes, fmt.Sprintf("member %d: %s", rank, n))
		}
	}
	if over > 0 {
		notes = append(notes, fmt.Sprintf("%d files were left out: a job keeps at most %d", over, MaxJobArtifacts))
	}
	return files, notes
}

// changeMember returns a member that is safe to modify. It clones the list, which an earlier state may share.
func (t *Attempt) changeMember(rank int) *JobMember {
	t.Members = slices.Clone(t.Members)
	return &t.Members[rank]
}

func (j *Job) applyMemberEnded(e *JobEvent) {
	a := &e.Attrs
	t, _ := j.assigned(a.AssignmentID)
	m := t.changeMember(t.Member(a.AssignmentID))
	m.EndedAt, m.Cause, m.Counted, m.SilentSince = e.at(), a.Cause, a.Counted, a.SilentSince
	m.Reason, m.Message, m.ExitCode, m.Signal = a.Reason, a.Message, a.ExitCode, a.Signal
	m.Usage, m.Notes, m.Artifacts, m.Unmatched, m.Decisive = a.Usage, a.Notes, a.Artifacts, a.Unmatched, a.Decisive
	switch a.Outcome {
	case OutcomeSucceeded:
		m.End, m.Reason = EndSucceeded, ""
	case OutcomeFailed:
		m.End = EndFailed
	case OutcomeStopped:
		m.End = EndPreempted
	default:
		m.End = EndLost
	}
	if a.Outcome != "" {
		m.Answer = VerdictAccepted
	}
}

// placeMembers records the members' locations.
func (t *Attempt) placeMembers(places []MemberPlace) {
	if len(places) == 0 {
		return
	}
	t.Members = slices.Clone(t.Members)
	for i := range t.Members {
		t.Members[i].MemberPlace = places[i]
	}
}

// dropMemberFiles clears the members' artifact lists, which the ended attempt has taken over.
func (t *Attempt) dropMemberFiles() {
	if !slices.ContainsFunc(t.Members, func(m JobMember) bool { return len(m.Artifacts) > 0 }) {
		return
	}
	t.Members = slices.Clone(t.Members)
	for i := range t.Members {
		t.Members[i].Artifacts = nil
	}
}
