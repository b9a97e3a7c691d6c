package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// EndLease says that an assignment's lease has ended without a completion.
type EndLease struct {
	AssignmentID core.AssignmentID
	Cause        Cause
	Message      string
	Uncounted    bool            // an outage, not the job's or the worker's doing: spend no budget
	Outage       *Outage         // the loss spends no budget either if this accounts for it; nil: outages are not tracked
	Eligible     int             // how many workers could run the job now: the poison guard needs it
	NobodyLeft   bool            // without this worker none is left that could run the job; see [Job.NobodyLeft]
	Needed       []core.WorkerID // of a job on several hosts: those of its members' workers that this is true of

	// Silence is for how long the worker was not heard. 0 says that it is heard and does
	// not name the assignment: the job is gone, and nothing is gained by waiting for it.
	Silence time.Duration
	// ReassignAfter is how long a silent worker keeps jobs whose spec does not say it.
	ReassignAfter time.Duration

	// Before, when not 0, spares a lease that was granted to this incarnation of
	// the worker's agent or a later one. A registration that arrives twice names
	// what its agent held when it was sent, not what it was given since.
	Before uint64

	// Unproven says that the end is only inferred from a registration of another boot or data
	// directory, which may be a copy's. A job that must not run twice keeps its lease.
	Unproven bool
}

// spares reports whether a running job keeps its lease, because its end is not certain and
// the job must not run twice.
func (c EndLease) spares(s *JobSpec) bool {
	stops := s.Disconnect.Worker == DisconnectStop
	return hearsay(c.Cause) && stops || c.Unproven && (stops || s.Retry.NoRetry)
}

// fleetView is what a decision about a loss needs to know of the other workers.
type fleetView struct {
	eligible   int
	nobodyLeft bool
	needed     []core.WorkerID
}

func (c EndLease) decide(j *Job, now time.Time) (Decision, error) {
	c.Uncounted = c.Uncounted || c.Outage.explains(j, j.Holder(c.AssignmentID), now)
	if j.Spec.Nodes != nil {
		return c.endMember(j, now)
	}
	if j.State == Lost && j.LastAcked == c.AssignmentID {
		return c.confirm(j, now), nil
	}
	if j.Lease == nil || j.Lease.AssignmentID != c.AssignmentID || c.Before != 0 && j.Lease.Incarnation >= c.Before {
		return Decision{Repeat: true}, nil
	}
	if j.Granted() {
		return c.endGrant(j, now), nil
	}
	if !j.Lease.Acked {
		return one(JobReleased, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: j.Lease.WorkerID, Cause: c.Cause, Message: plain.Cut(c.Message)}), nil
	}
	if c.spares(&j.Spec) {
		return Decision{Repeat: true}, nil // who must never run twice at once waits for the lease
	}
	if c.Cause == CauseWorkerLost && c.Outage != nil && !c.Uncounted && j.Losses+1 >= j.Spec.Retry.maxLosses() {
		return Decision{Repeat: true}, nil // a last loss cannot be refunded; by the lease's end an outage shows
	}
	if j.CancelRequested {
		return one(JobCanceled, now, JobAttrs{Reason: ReasonCancel, Cause: c.Cause, Message: "its lease expired after the cancel request"}), nil
	}
	if j.PreemptRequested {
		message := "its lease expired after the preemption request"
		if t := j.attempt(c.AssignmentID); t.requeuedByUser() { // the request stands if the attempt returns
			message = t.Message
		}
		return one(JobPreempted, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: j.Lease.WorkerID,
			Reason: ReasonPreempt, Cause: c.Cause, Message: message}), nil
	}
	return c.lose(j, now), nil
}

// lose ends the live attempt as lost.
func (c EndLease) lose(j *Job, now time.Time) Decision {
	a := JobAttrs{AssignmentID: c.AssignmentID, WorkerID: j.Lease.WorkerID, Reason: ReasonLost, Cause: c.Cause, Message: plain.Cut(c.Message)}
	if c.Silence > 0 && !final(c.Cause) {
		since := now.Add(-c.Silence).Truncate(time.Millisecond)
		a.SilentSince, a.RetryAt = &since, c.giveAway(j, now)
	}
	return j.lose(a, !c.Uncounted, fleetView{c.Eligible, c.NobodyLeft, nil}, now)
}

// giveAway returns until when the job waits for its silent worker, the backoff included, or
// nil. A job that its worker ends by itself waits only if it says so.
func (c EndLease) giveAway(j *Job, now time.Time) *time.Time {
	after := j.Spec.Disconnect.ReassignAfter.D()
	if after == 0 && j.Spec.Disconnect.Worker != DisconnectStop {
		after = c.ReassignAfter
	}
	if after == 0 || j.Spec.Retry.NoRetry {
		return nil
	}
	at := now.Add(max(after, j.Spec.Retry.Delay(j.Failures+j.Losses+1, string(j.ID)))).Truncate(time.Millisecond)
	return &at
}

// confirm decides on the word that a lost job, which waits for its silent worker, is
// gone for good.
func (c EndLease) confirm(j *Job, now time.Time) Decision {
	if !final(c.Cause) || c.Before != 0 && j.attempt(c.AssignmentID).Incarnation >= c.Before {
		return Decision{Repeat: true}
	}
	return Decision{Events: []JobEvent{j.afterLoss(c.Message, now)}}
}

// hearsay reports whether a lease is said to have ended on a word that may be
// wrong: gossip may take a living worker for dead (L-4), and a registration may
// have been overtaken on its way by that of the agent which runs the job.
func hearsay(c Cause) bool { return c == CauseWorkerLost || c == CauseForgotten }

// lose ends the running attempt as lost and decides what comes next. A is the
// job.lost event; counted says whether it spends the budget of losses.
// A worker is never excluded when no other is left to take the job: the budget
// bounds how often it may lose it, and waiting for nobody would have no end.
// With a.RetryAt the job waits until then for its worker's word; see [Job.afterLoss].
func (j *Job) lose(a JobAttrs, counted bool, fleet fleetView, now time.Time) Decision {
	losses, distinct := j.Losses, len(j.LossOn)
	if counted {
		a.Counted = CountLoss
		losses++
		if !slices.Contains(j.LossOn, a.WorkerID) {
			distinct++
		}
	}
	spent := losses >= j.Spec.Retry.maxLosses()
	poisoned := spent && (fleet.nobodyLeft || distinct >= min(2, max(fleet.eligible, 1)))
	if counted && spent && !poisoned {
		a.Exclude = true // the next attempt must tell whether the job or this worker is to blame
	}
	a.Exclude = a.Exclude && !fleet.nobodyLeft
	a.Incarnation = j.Lease.Incarnation
	d := one(JobLost, now, a)
	switch {
	case due(j.Spec.NotAfter, now):
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonDeadline, Message: "its deadline passed before it finished"}})
	case j.Spec.Retry.NoRetry && (a.Cause == CauseForgotten || a.Cause == CauseRebooted) && a.Message != "":
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost, Message: plain.Cut(a.Message + "; it is not allowed to run again")}})
	case j.Spec.Retry.NoRetry && (final(a.Cause) || j.Spec.Nodes != nil):
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost, Message: "its worker lost it, and it is not allowed to run again"}})
	case j.Spec.Retry.NoRetry:
		// It waits in state lost for its worker's word; see WakeAt.
	case a.RetryAt != nil: // likewise
	case counted && poisoned:
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: failReason(a.Cause),
			Message: plain.Cut(fmt.Sprintf("lost %d times on %d workers; last: %s", losses, distinct, cmp.Or(a.Message, string(a.Cause))))}})
	default:
		d.Events = append(d.Events, j.retrying(now, j.Failures+losses))
	}
	return d
}

// afterLoss is what follows when a lost job waits no longer for its worker's word:
// the time for it is over, or the word is that the job is gone.
func (j *Job) afterLoss(message string, now time.Time) JobEvent {
	t := j.attempt(j.LastAcked)
	poisoned := t.Counted == CountLoss && j.Losses >= j.Spec.Retry.maxLosses() && !j.Excludes(t.WorkerID) // see lose
	switch {
	case j.Spec.Retry.NoRetry:
		return JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost, Message: plain.Cut(cmp.Or(message, "its worker lost it") + "; it is not allowed to run again")}}
	case poisoned:
		return JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost,
			Message: plain.Cut(fmt.Sprintf("lost %d times on %d workers; last: %s", j.Losses, len(j.LossOn), cmp.Or(message, t.Message)))}}
	}
	return j.retrying(now, j.Failures+j.Losses)
}

func due(t *time.Time, now time.Time) bool { return t != nil && !t.After(now) }

// final reports whether after a loss of this cause no word can come any more.
func final(c Cause) bool {
	return c == CauseRebooted || c == CauseForgotten || c == CauseWorkerError || c == CauseContract
}

func failReason(c Cause) Reason {
	if c == CauseWorkerError {
		return ReasonWorkerError
	}
	return ReasonLost
}

// retrying is the wait for the next attempt after so many ended ones.
func (j *Job) retrying(now time.Time, ended int) JobEvent {
	at := now.Add(j.Spec.Retry.Delay(ended, string(j.ID))).Truncate(time.Millisecond)
	return JobEvent{JobRetrying, now, JobAttrs{RetryAt: &at}}
}

// Reattach says that a worker still runs an assignment: a heartbeat or a
// registration named it. The verdict is VerdictKeep when it holds the lease,
// VerdictReattached when it gets it back, VerdictStop when it must end. A job under
// the contract "stop" never gets it back; its late result may still count.
type Reattach struct {
	AssignmentID core.AssignmentID
	WorkerID     core.WorkerID
	Incarnation  uint64
	TTL          time.Duration
}

func (c Reattach) decide(j *Job, now time.Time) (Decision, error) {
	t, err := j.own(c.AssignmentID, c.WorkerID)
	switch {
	case err != nil:
		return Decision{Verdict: VerdictStop}, nil
	case j.Holds(c.AssignmentID) && j.Granted(): // a worker names only the grants that it has started
		return Decision{Events: []JobEvent{j.started(0, now)}, Verdict: VerdictKeep, Stop: j.wantsStop(now)}, nil
	case j.Holds(c.AssignmentID): // ACKed, or its ACK is on its way
		return Decision{Verdict: VerdictKeep, Stop: j.wantsStop(now)}, nil
	case !j.canReturn(t), j.Spec.Disconnect.Worker == DisconnectStop:
		// One that must never run twice at once was to stop before its lease ended, and
		// what it kept, its concurrency key for one, others may have by now.
		return Decision{Verdict: VerdictStop}, nil
	}
	d := one(JobReattached, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: c.WorkerID, Incarnation: c.Incarnation, TTL: core.Duration(c.TTL)})
	d.Verdict, d.Stop = VerdictReattached, j.wantsStop(now)
	if t.requeuedByUser() {
		d.Events = append(d.Events, JobEvent{JobPreemptRequested, now, JobAttrs{AssignmentID: c.AssignmentID, Cause: CauseRequeue, Message: requeueMessage}})
		d.Stop = cmp.Or(d.Stop, ReasonPreempt)
	}
	return d, nil
}

// canReturn reports whether a lost attempt may still be heard: it is the last
// that was ACKed, nothing decided it, and the job is not over. One that was to
// make room and whose lease ended before its worker said so is as good as lost.
func (j *Job) canReturn(t *Attempt) bool {
	return !j.State.Terminal() && t.AssignmentID == j.LastAcked && len(t.Members) == 0 && (t.End == EndLost || t.End == EndPreempted) && t.Answer == ""
}

// wantsStop returns why the running assignment should be stopped, or "".
func (j *Job) wantsStop(now time.Time) Reason {
	switch {
	case j.CancelRequested:
		return ReasonCancel
	case due(j.Spec.NotAfter, now):
		return ReasonDeadline
	case j.PreemptRequested:
		return ReasonPreempt
	case j.broken():
		return ReasonMember
	}
	return ""
}
