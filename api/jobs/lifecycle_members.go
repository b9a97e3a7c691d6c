package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// This file decides about the members of a job on several hosts. An attempt ends when all of
// its members have ended: until then nobody else can get the job, so that no member ever
// runs beside its successor.

// live reports whether a member of the running attempt has not ended.
func (j *Job) live() bool {
	return slices.ContainsFunc(j.Members(), func(m JobMember) bool { return m.End == "" })
}

// broken reports whether the members of the running attempt that have not ended must do so:
// one ended otherwise than in success, or the one for which the others work has ended.
func (j *Job) broken() bool {
	members := j.Members()
	return slices.ContainsFunc(members, func(m JobMember) bool { return m.End != "" && m.End != EndSucceeded }) ||
		len(members) > 0 && members[0].End != "" && j.Spec.Nodes.Launch == LaunchFirst
}

// endMember says that a member's lease has ended without a completion. One that was not ACKed
// ends the attempt, which has not begun.
func (c EndLease) endMember(j *Job, now time.Time) (Decision, error) {
	m := j.LiveMember(c.AssignmentID)
	if m == nil || m.End != "" || c.Before != 0 && m.Incarnation >= c.Before {
		return Decision{Repeat: true}, nil
	}
	if !j.Lease.Acked {
		return one(JobReleased, now, JobAttrs{AssignmentID: j.Lease.AssignmentID, WorkerID: m.WorkerID, Cause: c.Cause, Message: plain.Cut(c.Message)}), nil
	}
	if hearsay(c.Cause) || c.Unproven {
		return Decision{Repeat: true}, nil
	}
	a := JobAttrs{AssignmentID: c.AssignmentID, WorkerID: m.WorkerID, Reason: ReasonLost, Cause: c.Cause, Message: plain.Cut(c.Message)}
	if c.Silence > 0 {
		a.SilentSince = new(now.Add(-c.Silence).Truncate(time.Millisecond))
	}
	if !c.Uncounted {
		a.Counted = CountLoss
	}
	return j.memberEnded(a, fleetView{c.Eligible, c.NobodyLeft, c.Needed}, now)
}

// completeMember takes a worker's word on how a member ended.
func (c *Complete) completeMember(j *Job, t *Attempt, now time.Time) (Decision, error) {
	m := &t.Members[t.Member(c.AssignmentID)]
	switch {
	case m.Answer != "":
		return Decision{Verdict: m.Answer, Repeat: true}, nil
	case c.Unpublished && j.MayAccept(c.AssignmentID, c.WorkerID) == nil:
		return Decision{Verdict: VerdictRetry, Message: "its artifacts are not published yet"}, nil
	case !j.Holds(c.AssignmentID) || !j.Lease.Acked:
		return c.evidence(VerdictSuperseded, now), nil
	}
	a := c.attrs()
	a.Result, a.Unmatched, a.Decisive = c.Result, c.Unmatched, c.Decisive
	d, err := j.memberEnded(a, c.fleet(), now)
	return accepted(d), err
}

// memberEnded records how a member ended. The end of the last one decides the attempt.
func (j *Job) memberEnded(a JobAttrs, fleet fleetView, now time.Time) (Decision, error) {
	d := one(JobMemberEnded, now, a)
	n, err := j.Next(d.Events)
	if err != nil {
		return Decision{}, err
	}
	if n.live() {
		d.Stop = n.wantsStop(now)
		return d, nil
	}
	d.Events = append(d.Events, n.conclude(fleet, now).Events...)
	return d, nil
}

// weight orders the ends of members by what they say about the whole: when a host is lost the
// programs on the others fail for want of it, and when one is asked to end they do, too.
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
	return 2 // stopped by a wish of the fabric, or by its worker
}

// decisive returns the rank of the member whose end is that of the attempt: of the weightiest
// the first that ended.
func (t *Attempt) decisive() (rank int) {
	for i := range t.Members {
		a, b := &t.Members[i], &t.Members[rank]
		if w := a.weight() - b.weight(); w > 0 || w == 0 && a.EndedAt.Before(*b.EndedAt) {
			rank = i
		}
	}
	return rank
}

// conclude decides an attempt all of whose members have ended.
func (j *Job) conclude(fleet fleetView, now time.Time) Decision {
	t := j.attempt(j.Lease.AssignmentID)
	rank := t.decisive()
	first := &t.Members[0] // a worker of an earlier release never sets Decisive
	settled := j.Spec.Nodes.Launch == LaunchFirst && (first.End == EndSucceeded || first.End == EndFailed && first.Decisive)
	requeued := j.Spec.Batch != nil && first.Reason == ReasonPreempt && t.Members[rank].Reason == ReasonTimeout
	if settled || requeued { // the others had no more work
		rank = 0
	}
	m := &t.Members[rank]
	fleet.nobodyLeft = slices.Contains(fleet.needed, m.WorkerID) // the last to end may be another
	c := Complete{WorkerID: m.WorkerID, Eligible: fleet.eligible, NobodyLeft: fleet.nobodyLeft, Completion: Completion{JobID: j.ID, AssignmentID: t.AssignmentID,
		Outcome: m.outcome(), Reason: m.Reason, Message: t.tell(rank), ExitCode: m.ExitCode, Signal: m.Signal, Usage: t.memberUsage()}}
	c.Artifacts, c.Notes = t.memberFiles()
	if missing := t.unmatched(); m.End == EndSucceeded && len(missing) > 0 {
		c.Outcome, c.Reason, c.Permanent = OutcomeFailed, ReasonArtifact, true
		c.Message = "no member left an artifact that matches " + strings.Join(missing, ", ")
		if j.Spec.ArtifactsOn == ArtifactsOnSuccess {
			c.Artifacts = nil
		}
	}
	if why := j.unsavedMembers(t, len(c.Artifacts)); m.End == EndSucceeded && why != "" {
		c.Outcome, c.Reason, c.Message, c.Permanent = OutcomeFailed, ReasonArtifact, why, true
	}
	a := c.attrs()
	switch {
	case settled || m.End == EndSucceeded || j.CancelRequested:
	case j.PreemptRequested: // what some members made of the end of others is no failure
		a.Outcome, a.Reason, a.Message = "", ReasonPreempt, cmp.Or(t.Message, a.Message)
		return one(JobPreempted, now, a)
	case t.evacuated() >= 0 && !j.Spec.Retry.NoRetry: // likewise
		a.Outcome, a.Reason, a.Message = "", ReasonEvacuate, t.tell(t.evacuated())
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

// tell says for people which member decided, and how it ended.
func (t *Attempt) tell(rank int) string {
	m := &t.Members[rank]
	if m.End == EndSucceeded {
		return ""
	}
	return fmt.Sprintf("member %d on %s: %s", rank, m.WorkerID, cmp.Or(m.Message, cmp.Or(string(m.Reason), string(m.End))))
}

// outcome returns what a member's worker said, or would have said.
func (m *JobMember) outcome() Outcome {
	switch m.End {
	case EndSucceeded:
		return OutcomeSucceeded
	case EndFailed:
		return OutcomeFailed
	}
	return OutcomeStopped
}

// memberUsage adds up what the members used. The memory is that of the one that had most.
func (t *Attempt) memberUsage() *Usage {
	var sum Usage
	for i := range t.Members {
		if u := t.Members[i].Usage; u != nil {
			sum.UserCPU += u.UserCPU
			sum.SystemCPU += u.SystemCPU
			sum.MaxRSS, sum.MaxMemory, sum.Wall = max(sum.MaxRSS, u.MaxRSS), max(sum.MaxMemory, u.MaxMemory), max(sum.Wall, u.Wall)
		}
	}
	if sum == (Usage{}) {
		return nil
	}
	return &sum
}

// memberFiles returns the files of all members, and notes about them. Those of member 0 keep
// their names; the others' lie in a directory of their own.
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

// changeMember returns a member of an attempt to change: the list may be shared with an
// earlier state.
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

// applyAnswer notes what a completion was answered that was not applied.
func (j *Job) applyAnswer(a *JobAttrs) {
	t, _ := j.assigned(a.AssignmentID)
	switch {
	case t == nil:
	case len(t.Members) > 0:
		t.changeMember(t.Member(a.AssignmentID)).Answer = a.Answer
	default:
		t.Answer = a.Answer
	}
}

// placeMembers notes where the members are.
func (t *Attempt) placeMembers(places []MemberPlace) {
	if len(places) == 0 {
		return
	}
	t.Members = slices.Clone(t.Members)
	for i := range t.Members {
		t.Members[i].MemberPlace = places[i]
	}
}

// dropMemberFiles leaves the files of the members to their attempt, which has ended.
func (t *Attempt) dropMemberFiles() {
	if !slices.ContainsFunc(t.Members, func(m JobMember) bool { return len(m.Artifacts) > 0 }) {
		return
	}
	t.Members = slices.Clone(t.Members)
	for i := range t.Members {
		t.Members[i].Artifacts = nil
	}
}
