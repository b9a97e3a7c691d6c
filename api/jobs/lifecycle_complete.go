package jobs

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// maxRetryAfter caps the retry delay that a failed attempt can request.
const maxRetryAfter = 24 * time.Hour

// Complete applies a worker's [Completion]. The decision always has a verdict, and a duplicate gets the original one.
type Complete struct {
	Completion
	WorkerID   core.WorkerID
	Eligible   int             // see EndLease
	NobodyLeft bool            // see EndLease
	Needed     []core.WorkerID // see EndLease
	SeenAt     time.Time       // see EndLease

	// Unpublished means that the control plane did not move the uploaded artifacts to permanent storage, because an
	// earlier check found that the completion could not be accepted. If it can be accepted now, the worker must resend
	// it.
	Unpublished bool
}

func (c Complete) decide(j *Job, now time.Time) (Decision, error) {
	t, err := j.ownedAttempt(c.AssignmentID, c.WorkerID)
	if core.ErrorCode(err) == core.CodeNotFound {
		if j.attemptsForgotten() {
			return Decision{Verdict: VerdictSuperseded, Message: err.Error()}, nil
		}
		return Decision{Verdict: VerdictNotFound, Message: err.Error()}, nil
	}
	if err != nil {
		return Decision{}, err
	}
	if err := c.normalize(); err != nil {
		return Decision{}, err
	}
	if c.Delivery != nil {
		return c.deliver(j, t, now), nil
	}
	if j.keepsFilesOnlyOnSuccess(t) && (c.Outcome != OutcomeSucceeded || j.CancelRequested) {
		c.FilesFollow = c.CheckpointFollows
	}
	if len(t.Members) > 0 {
		return c.completeMember(j, t, now)
	}
	if t.Answer != "" {
		return Decision{Verdict: t.Answer, Repeat: true}, nil
	}
	c.keepSleep(j)
	current := j.Lease != nil && j.Lease.AssignmentID == c.AssignmentID
	switch {
	case c.Unpublished && j.MayAccept(c.AssignmentID, c.WorkerID) == nil:
		return Decision{Verdict: VerdictRetry, Message: "its artifacts are not published yet"}, nil
	case current && !j.Lease.Acked:
		return c.acceptWithoutAck(j, c.endedAt(j, now))
	case current:
		return c.accept(j, c.endedAt(j, now)), nil
	case j.canReturn(t) && j.Spec.Disconnect.LateResult != LateDiscard:
		return c.acceptLate(j, now), nil
	}
	return c.evidence(j, VerdictSuperseded, now), nil
}

// keepsFilesOnlyOnSuccess reports whether no files may follow an unsuccessful attempt. The worker discards the changes
// of a batch job or one with Here, but its delivery still shows that the job ran in a copy.
func (j *Job) keepsFilesOnlyOnSuccess(t *Attempt) bool {
	return j.SpecOf(t).ArtifactsOn == ArtifactsOnSuccess && j.Spec.Here == nil && !j.Spec.shipped()
}

// attemptsForgotten reports whether older attempts were dropped from the record.
func (j *Job) attemptsForgotten() bool { return j.Attempt > len(j.Attempts) }

// normalize rejects an unknown outcome, and replaces a failure reason that workers may not report with ReasonExit.
func (c *Complete) normalize() error {
	switch c.Outcome {
	case OutcomeSucceeded, OutcomeStopped:
		return nil
	case OutcomeFailed:
	default:
		return core.Errorf(core.CodeInvalid, "invalid outcome %q: must be succeeded, failed or stopped", c.Outcome)
	}
	switch c.Reason {
	case ReasonExit, ReasonTimeout, ReasonArtifact, ReasonWorkerError, ReasonPolicy:
	default:
		c.Reason = ReasonExit
	}
	return nil
}

// acceptWithoutAck handles a completion of the live assignment when no ACK is on record. That happens with a [Grant],
// which needs no ACK, and after a restore from a backup. No other worker can have started the job, so the start is
// recorded together with the completion.
func (c Complete) acceptWithoutAck(j *Job, now time.Time) (Decision, error) {
	start := j.started(c.FinishedAt.Truncate(time.Millisecond).Sub(c.StartedAt.Truncate(time.Millisecond)), now)
	if c.Outcome == OutcomeSucceeded && !j.CancelRequested { // fast path that avoids cloning the job
		return accepted(Decision{Events: []JobEvent{start, {JobSucceeded, now, c.success(c.attrs())}}}), nil
	}
	n, err := j.Next([]JobEvent{start})
	if err != nil {
		return Decision{}, err
	}
	d := c.accept(n, now)
	d.Events = append([]JobEvent{start}, d.Events...)
	return d, nil
}

// attrs returns the attributes shared by all events derived from this completion.
func (c *Complete) attrs() JobAttrs {
	return JobAttrs{AssignmentID: c.AssignmentID, WorkerID: c.WorkerID, Outcome: c.Outcome, Reason: c.Reason, Message: plain.Cut(c.Message),
		ExitCode: c.ExitCode, Signal: plain.Cut(c.Signal), Usage: c.Usage, Notes: cutNotes(c.Notes),
		Artifacts: c.Artifacts, SpoolID: plain.Cut(c.SpoolID), CompletedSeq: c.CompletionSeq, Delivery: c.announced()}
}

// silentSince returns when the attempt was last known to be running. It returns nil unless the worker missed the
// attempt's end, for example because of a power cut.
func (c *Complete) silentSince(j *Job) *time.Time {
	if c.Usage != nil && c.Usage.Wall > 0 || c.Reason != ReasonContract && c.Reason != ReasonWorkerError {
		return nil
	}
	return j.lastSeen(c.SeenAt)
}

func accepted(d Decision) Decision {
	d.Verdict = VerdictAccepted
	return d
}

// accept applies the completion of the running assignment.
func (c *Complete) accept(j *Job, now time.Time) Decision {
	a := c.attrs()
	switch {
	case j.CancelRequested: // even on success, because the user was told that the job would end as canceled
		a.Reason = ReasonCancel
		return accepted(one(JobCanceled, now, a))
	case c.exited() && j.mustRerun(c.AssignmentID):
		a.Reason, a.Message = ReasonPreempt, j.attempt(c.AssignmentID).Message
		return accepted(one(JobPreempted, now, a))
	case c.Outcome == OutcomeSucceeded && !j.ActorRecord().Stale:
		return accepted(one(JobSucceeded, now, c.success(a)))
	case c.Outcome == OutcomeStopped:
		return accepted(c.stopped(j, a, now))
	case j.ActorRecord().Stale: // the actor's calls were refused after a restore, so even a success may be partial
		a.Reason = ReasonPreempt
		return accepted(one(JobPreempted, now, a))
	case c.snoozes(j) && j.ActorRecord().WakeAfter != nil:
		return accepted(j.sleep(a, now))
	case c.snoozes(j):
		return accepted(one(JobSnoozed, now, c.snoozed(a, now)))
	case c.Snooze && c.Reason == ReasonExit:
		a.Message = plain.Cut(a.Message + "; --no-retry allows no further attempt")
	case c.Reason == ReasonWorkerError:
		a.Cause, a.Exclude, a.SilentSince = CauseWorkerError, true, c.silentSince(j)
		return accepted(j.lose(a, true, c.fleet(), now))
	}
	a.Counted = CountFailure
	if c.allowsRetry(j) && !due(j.Spec.NotAfter, now) {
		r := j.retrying(now, j.Failures+j.Losses+1)
		a.RetryAt = r.Attrs.RetryAt
		if c.RetryAfter > 0 {
			at := now.Add(min(c.RetryAfter.D(), maxRetryAfter))
			a.RetryAt = &at
		}
		return accepted(one(JobAttemptFailed, now, a))
	}
	a.Result = c.Result
	return accepted(one(JobFailed, now, a))
}

// exited reports whether the program ended by itself or at its time limit.
func (c *Complete) exited() bool {
	return c.Outcome == OutcomeSucceeded || c.Reason == ReasonExit || c.Reason == ReasonTimeout
}

// allowsRetry reports whether the job may be tried again after this failure.
func (c *Complete) allowsRetry(j *Job) bool {
	return !c.Permanent && !c.wouldStartOver(j) && j.Failures+1 < j.Spec.maxAttempts() && j.Spec.Retry.retryable(c.ExitCode)
}

func (c *Complete) success(a JobAttrs) JobAttrs {
	a.Reason, a.Message, a.Result = "", "", c.Result
	return a
}

// stopped handles an attempt that its worker stopped early.
func (c *Complete) stopped(j *Job, a JobAttrs, now time.Time) Decision {
	switch {
	case (c.Reason == ReasonPreempt || c.Reason == ReasonEvacuate) && !j.Spec.Retry.NoRetry:
		if t := j.attempt(c.AssignmentID); t != nil && (t.Stuck || t.requeued()) { // the worker reports these stops as preemption, so keep the recorded message
			a.Message = t.Message
		}
		return one(JobPreempted, now, a)
	case c.Reason == ReasonUnstarted:
		return one(JobPreempted, now, a)
	case c.Reason == ReasonDeadline:
		return one(JobFailed, now, a)
	case c.Reason == ReasonContract:
		a.Cause, a.SilentSince = CauseContract, c.silentSince(j)
		return j.lose(a, false, c.fleet(), now)
	}
	// The control plane did not request this stop, so treat it as a worker error.
	a.Cause = CauseWorkerError
	return j.lose(a, true, c.fleet(), now)
}

// acceptLate applies a completion that arrived after its lease had ended, provided that no later attempt was ACKed.
func (c *Complete) acceptLate(j *Job, now time.Time) Decision {
	a := c.attrs()
	a.Late = true
	switch {
	case c.exited() && j.mustRerun(c.AssignmentID): // the job is already requeued
		return c.evidence(j, VerdictAccepted, now)
	case c.Outcome == OutcomeSucceeded:
		return accepted(one(JobSucceeded, now, c.success(a)))
	case c.Outcome == OutcomeStopped || c.Reason == ReasonWorkerError:
		if j.State == Lost && j.Spec.Retry.NoRetry && c.Reason != ReasonUnstarted { // the lost job was waiting for this report
			a.Reason = orReason(a.Reason, ReasonLost)
			return accepted(one(JobFailed, now, a))
		}
		d := c.evidence(j, VerdictAccepted, now) // already counted as a loss
		d.Events[0].Attrs.Exclude = c.Reason == ReasonWorkerError && !c.NobodyLeft
		if c.Reason == ReasonUnstarted || c.Reason == ReasonEvacuate && j.attempt(c.AssignmentID).Counted == CountLoss {
			return c.handedBackLate(j, d, now)
		}
		if j.State == Lost {
			d.Events = append(d.Events, j.afterLoss(a.Message, now))
		}
		return d
	}
	if !c.snoozes(j) { // a late snooze is no failure; it waits for the normal backoff instead of its own delay
		if a.Counted = CountFailure; !c.allowsRetry(j) {
			a.Result = c.Result
			return accepted(one(JobFailed, now, a))
		}
	}
	d := accepted(one(JobLateFailure, now, a))
	if j.State == Lost { // the lost job was waiting for this report
		d.Events = append(d.Events, j.retrying(now, j.Failures+j.Losses))
	}
	return d
}

func (c *Complete) fleet() fleetView { return fleetView{c.Eligible, c.NobodyLeft, c.Needed} }

func orReason(r, d Reason) Reason {
	return cmp.Or(r, d)
}
