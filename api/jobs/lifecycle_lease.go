package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// EndLease reports that an assignment's lease has ended without a completion.
type EndLease struct {
	AssignmentID core.AssignmentID
	Cause        Cause
	Message      string
	Uncounted    bool            // an outage caused the loss, so do not count it
	Outage       *Outage         // the loss is also not counted if this outage explains it; nil if not tracked
	Eligible     int             // number of workers that could run the job, for detecting jobs that crash their workers
	NobodyLeft   bool            // no other worker could run the job; see [Job.NobodyLeft]
	Needed       []core.WorkerID // for a multi-node job: the members' workers without which it could not run

	// Silence is how long the worker has been unresponsive. 0 means that the worker responds but no longer lists the
	// assignment, so there is no point in waiting for it.
	Silence time.Duration
	// SeenAt is the last heartbeat that listed the assignment as running, or zero if that is unknown.
	SeenAt time.Time
	// ReassignAfter is the default for the job's Disconnect.ReassignAfter.
	ReassignAfter time.Duration

	// Before, if not 0, restricts the command to leases granted to earlier incarnations of the worker's agent. This
	// protects newer leases from a duplicate registration, which lists only the assignments held when it was sent.
	Before uint64

	// Unproven means that the end is only inferred from a registration with a different boot ID or data directory,
	// which may come from a clone of the worker. A job that must not run twice keeps its lease.
	Unproven bool
}

// spares reports whether a running job should keep its lease, because the attempt may still be alive and the job must
// not run twice.
func (c EndLease) spares(s *JobSpec) bool {
	stops := s.Disconnect.Worker == DisconnectStop
	return unconfirmedLoss(c.Cause) && stops || c.Unproven && (stops || s.Retry.NoRetry)
}

// fleetView holds the facts about other workers that are needed to handle a loss.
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
		return Decision{Repeat: true}, nil // a job that must never run twice at once waits for the lease to expire
	}
	if c.Cause == CauseWorkerLost && c.Outage != nil && !c.Uncounted && j.Losses+1 >= j.Spec.Retry.maxLosses() {
		return Decision{Repeat: true}, nil // this loss may fail the job, so wait until the lease expires in case an outage explains it
	}
	if j.CancelRequested {
		return one(JobCanceled, now, JobAttrs{Reason: ReasonCancel, Cause: c.Cause, SilentSince: c.silentSince(j, now),
			Message: "its lease expired after the cancel request"}), nil
	}
	if j.PreemptRequested {
		message := "its lease expired after the preemption request"
		if t := j.attempt(c.AssignmentID); t.requeuedByUser() { // the requeue request still applies if the attempt reattaches
			message = t.Message
		}
		return one(JobPreempted, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: j.Lease.WorkerID,
			Reason: ReasonPreempt, Cause: c.Cause, Message: message, SilentSince: c.silentSince(j, now)}), nil
	}
	return c.lose(j, now), nil
}

// lose ends the live attempt as lost.
func (c EndLease) lose(j *Job, now time.Time) Decision {
	a := JobAttrs{AssignmentID: c.AssignmentID, WorkerID: j.Lease.WorkerID, Reason: ReasonLost, Cause: c.Cause, Message: plain.Cut(c.Message)}
	if a.SilentSince = c.silentSince(j, now); c.Silence > 0 && !permanentLoss(c.Cause) {
		a.RetryAt = c.reassignTime(j, now)
	}
	return j.lose(a, !c.Uncounted, fleetView{c.Eligible, c.NobodyLeft, nil}, now)
}

// silentSince returns when the live attempt was last known to run, or nil.
func (c EndLease) silentSince(j *Job, now time.Time) *time.Time {
	if c.SeenAt.IsZero() && c.Silence > 0 && (!permanentLoss(c.Cause) || j.Spec.Nodes != nil) {
		return new(now.Add(-c.Silence).Truncate(time.Millisecond))
	}
	return j.lastSeen(c.SeenAt)
}

// lastSeen returns the given heartbeat time, or the live attempt's start if that is later. It returns nil for the zero time.
func (j *Job) lastSeen(at time.Time) *time.Time {
	if at.IsZero() || j.Lease == nil {
		return nil
	}
	if start := j.attempt(j.Lease.AssignmentID).StartedAt; start != nil && at.Before(*start) {
		return start
	}
	return &at
}

// reassignTime returns the time, including backoff, until which the job waits for its unresponsive worker, or nil if no
// reassignment delay applies. A job with DisconnectStop waits only if its spec sets ReassignAfter.
func (c EndLease) reassignTime(j *Job, now time.Time) *time.Time {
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

// confirm handles an EndLease for a job that is already lost and is waiting for its worker. If the cause proves that
// the attempt is gone for good, the job stops waiting.
func (c EndLease) confirm(j *Job, now time.Time) Decision {
	if !permanentLoss(c.Cause) || c.Before != 0 && j.attempt(c.AssignmentID).Incarnation >= c.Before {
		return Decision{Repeat: true}
	}
	return Decision{Events: []JobEvent{j.afterLoss(c.Message, now)}}
}

// unconfirmedLoss reports whether the attempt may still be running despite the cause c. Gossip can declare a live
// worker dead (L-4). A registration that omits the attempt can be a delayed one from an earlier agent process.
func unconfirmedLoss(c Cause) bool { return c == CauseWorkerLost || c == CauseForgotten }

// lose marks the running attempt as lost and decides whether the job retries, waits or fails. The argument a is the
// payload of the job.lost event, and counted determines whether the loss counts against MaxLosses. If a.RetryAt is
// set, the job waits until then for its worker; see [Job.afterLoss].
//
// The last worker that could run the job is never excluded, because the job would then wait forever. MaxLosses still
// bounds the attempts on it.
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
		a.Exclude = true // retry elsewhere, to find out whether the job or this worker is at fault
	}
	a.Exclude = a.Exclude && !fleet.nobodyLeft
	a.Incarnation = j.Lease.Incarnation
	d := one(JobLost, now, a)
	switch {
	case due(j.Spec.NotAfter, now):
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonDeadline, Message: "its deadline passed before it finished"}})
	case j.Spec.Retry.NoRetry && (a.Cause == CauseForgotten || a.Cause == CauseRebooted) && a.Message != "":
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost, Message: plain.Cut(a.Message + "; it is not allowed to run again")}})
	case j.Spec.Retry.NoRetry && (permanentLoss(a.Cause) || j.Spec.Nodes != nil):
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: ReasonLost, Message: "its worker lost it, and it is not allowed to run again"}})
	case j.Spec.Retry.NoRetry:
		// The job stays in state lost until its worker reports; see WakeAt.
	case a.RetryAt != nil: // the job also stays in state lost
	case counted && poisoned:
		d.Events = append(d.Events, JobEvent{JobFailed, now, JobAttrs{Reason: failReason(a.Cause),
			Message: plain.Cut(fmt.Sprintf("lost %d times on %d workers; last: %s", losses, distinct, cmp.Or(a.Message, string(a.Cause))))}})
	default:
		d.Events = append(d.Events, j.retrying(now, j.Failures+losses))
	}
	return d
}

// afterLoss returns the next event for a lost job that stops waiting for its worker, because the wait timed out or
// the worker confirmed the loss.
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

// permanentLoss reports whether a loss with this cause rules out any later report from the attempt.
func permanentLoss(c Cause) bool {
	return c == CauseRebooted || c == CauseForgotten || c == CauseWorkerError || c == CauseContract
}

func failReason(c Cause) Reason {
	if c == CauseWorkerError {
		return ReasonWorkerError
	}
	return ReasonLost
}

// retrying returns the event that starts the backoff after the given number of ended attempts.
func (j *Job) retrying(now time.Time, ended int) JobEvent {
	at := now.Add(j.Spec.Retry.Delay(ended, string(j.ID))).Truncate(time.Millisecond)
	return JobEvent{JobRetrying, now, JobAttrs{RetryAt: &at}}
}

// Reattach reports that a worker's heartbeat or registration lists an assignment as running. The verdict is
// VerdictKeep if the assignment holds the lease, VerdictReattached if the lease is reinstated, and VerdictStop
// otherwise. A job with DisconnectStop never regains its lease, although its late result may still count.
type Reattach struct {
	AssignmentID core.AssignmentID
	WorkerID     core.WorkerID
	Incarnation  uint64
	TTL          time.Duration
}

func (c Reattach) decide(j *Job, now time.Time) (Decision, error) {
	t, err := j.ownedAttempt(c.AssignmentID, c.WorkerID)
	switch {
	case err != nil:
		return Decision{Verdict: VerdictStop}, nil
	case j.Holds(c.AssignmentID) && j.Granted(): // a worker lists only the grants that it has started
		return Decision{Events: []JobEvent{j.started(0, now)}, Verdict: VerdictKeep, Stop: j.stopReason(now)}, nil
	case j.Holds(c.AssignmentID): // ACKed, or its ACK is on its way
		return Decision{Verdict: VerdictKeep, Stop: j.stopReason(now)}, nil
	case j.State.Terminal() && j.wantsLateFiles(t): // unlike a superseded attempt, a canceled one saves its files
		return Decision{Verdict: VerdictStop, Stop: ReasonCancel}, nil
	case !j.canReturn(t), j.Spec.Disconnect.Worker == DisconnectStop:
		// A DisconnectStop job should have stopped before its lease ended. Another job may now hold its concurrency key
		// or other reservations.
		return Decision{Verdict: VerdictStop}, nil
	}
	d := one(JobReattached, now, JobAttrs{AssignmentID: c.AssignmentID, WorkerID: c.WorkerID, Incarnation: c.Incarnation, TTL: core.Duration(c.TTL)})
	d.Verdict, d.Stop = VerdictReattached, j.stopReason(now)
	if t.requeuedByUser() {
		d.Events = append(d.Events, JobEvent{JobPreemptRequested, now, JobAttrs{AssignmentID: c.AssignmentID, Cause: CauseRequeue, Message: requeueMessage}})
		d.Stop = cmp.Or(d.Stop, ReasonPreempt)
	}
	return d, nil
}

// canReturn reports whether a lost attempt may still reattach or deliver a result.
func (j *Job) canReturn(t *Attempt) bool {
	return !j.State.Terminal() && j.Spec.Named == nil && j.unreported(t)
}

// unreported reports whether t is the last ACKed attempt, was lost, and has no verdict. A preempted or canceled attempt whose
// lease ended before its worker confirmed the stop is treated as lost.
func (j *Job) unreported(t *Attempt) bool {
	return t.AssignmentID == j.LastAcked && len(t.Members) == 0 && (t.End == EndLost || t.End == EndPreempted || t.End == EndCanceled) && t.Answer == ""
}

// stopReason returns why the running assignment should be stopped, or "".
func (j *Job) stopReason(now time.Time) Reason {
	switch {
	case j.CancelRequested:
		return ReasonCancel
	case due(j.Spec.NotAfter, now):
		return ReasonDeadline
	case j.PreemptRequested:
		return ReasonPreempt
	case j.mustStopMembers():
		return ReasonMember
	}
	return ""
}
