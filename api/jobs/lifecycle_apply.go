package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// JobSchema is the current schema version of job events.
const JobSchema = 1

// Envelope encodes e as a [core.Event]. The journal adds Seq, EntityID and Version.
func (e *JobEvent) Envelope() (core.Event, error) {
	attrs, err := encodeAttrs(&e.Attrs)
	if err != nil {
		return core.Event{}, fmt.Errorf("encode %s: %w", e.Type, err)
	}
	return core.Event{ID: core.NewID(), TS: e.TS, Type: e.Type, IdempotencyKey: e.Attrs.Operation,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: JobSchema}, nil
}

// DecodeJobEvent reads a job's event from its envelope.
func DecodeJobEvent(e core.Event) (JobEvent, error) {
	if e.Schema > JobSchema {
		return JobEvent{}, core.Errorf(core.CodeInvalid, "event %s has schema %d, but this release supports only up to %d", e.ID, e.Schema, JobSchema).
			WithHint("use the release that wrote it, or a newer one")
	}
	d := JobEvent{Type: e.Type, TS: e.TS}
	if err := fastjson.Unmarshal(e.Attrs, &d.Attrs); err != nil {
		return JobEvent{}, fmt.Errorf("decode %s: %w", e.Type, err)
	}
	return d, nil
}

// Apply applies e to j. It checks the event against [JobTransitions] but makes no policy decisions; those belong to
// [Job.Decide]. An error indicates a bug or a corrupt journal, and leaves j unchanged.
func (j *Job) Apply(e JobEvent) error {
	next, ok := NextState(j.State, e.Type, e.Attrs.State)
	if !ok {
		return fmt.Errorf("job %s: event %s is not allowed in state %q", j.ID, e.Type, j.State)
	}
	if j.onlyIfNamed(e.Type) {
		if j.Spec.Named == nil {
			return fmt.Errorf("job %s: event %s in state %s is only for a named actor", j.ID, e.Type, j.State)
		}
	} else if err := j.checkEvent(&e); err != nil {
		return err
	}
	if e.Attrs.Outcome != "" || e.Type == JobReattached {
		j.applyLateStart(e.Attrs.AssignmentID)
	}
	if e.Attrs.Cause == CauseReturned {
		j.applyReturned()
	} else {
		j.apply(&e)
	}
	if e.Attrs.Delivery != nil {
		j.applyDelivery(&e.Attrs)
	}
	if j.Actor != nil || e.Attrs.Actor != nil {
		j.applyActor(&e)
	}
	if j.Spec.Named != nil {
		j.applyTurns(&e)
	}
	if x := e.Attrs.Actor; j.Spec.Persistent || j.ActorHeld() || x != nil && (x.Held || x.Skipped) {
		j.applyPersistent(&e)
	}
	j.State = next
	j.Version++
	return nil
}

// checkEvent checks that the event names the right assignment, which the transition table cannot express. An error
// indicates a bug or a corrupt journal.
func (j *Job) checkEvent(e *JobEvent) error {
	id := e.Attrs.AssignmentID
	switch e.Type {
	case JobLimitAnswered:
		if e.Attrs.Limit == nil || id == "" || e.Attrs.Limit.AssignmentID != id {
			return fmt.Errorf("job %s: event %s has no limit for assignment %q", j.ID, e.Type, id)
		}
	case JobSubmitted, JobEdited:
		if e.Attrs.Spec == nil {
			return fmt.Errorf("job %s: event %s carries no spec", j.ID, e.Type)
		}
		return nil
	case JobAssigned:
		if id == "" || j.attempt(id) != nil || e.Attrs.Attempt <= j.Attempt {
			return fmt.Errorf("job %s: assignment %q, attempt %d after %d, is not new", j.ID, id, e.Attrs.Attempt, j.Attempt)
		}
		return nil
	case JobCheckpointed, JobCheckpointRefused:
		if !j.savesCheckpoints(id) || e.Type == JobCheckpointed && e.Attrs.Checkpoint == nil {
			return fmt.Errorf("job %s: event %s names assignment %q, which may not save a checkpoint", j.ID, e.Type, id)
		}
	case JobMemberEnded:
		if m := j.LiveMember(id); m == nil || m.End != "" {
			return fmt.Errorf("job %s: event %s names assignment %q, which is not a live member", j.ID, e.Type, id)
		}
	case JobMessageReceived, JobMessageReplied, JobMessagesDone, JobMessageDelayed, JobMessagesRead, JobStateSaved:
		if e.Attrs.Mail == nil {
			return fmt.Errorf("job %s: event %s names no message", j.ID, e.Type)
		}
	case JobTurnsCommitted, JobEffectsDelivered:
		if m := e.Attrs.Mail; m == nil || m.Turn == nil || e.Type == JobTurnsCommitted && m.Turn.Commit == nil {
			return fmt.Errorf("job %s: event %s has no payload", j.ID, e.Type)
		}
	case JobStarted, JobReleased, JobLost, JobAttemptFailed, JobPreempted, JobPreemptRequested, JobSnoozed, JobSlept:
		if j.Lease == nil || j.Lease.AssignmentID != id {
			return fmt.Errorf("job %s: event %s names assignment %q, which holds no lease", j.ID, e.Type, id)
		}
	case JobReattached, JobLateFailure, JobSucceeded:
		if id == "" || id != j.LastAcked {
			return fmt.Errorf("job %s: event %s names assignment %q, the last ACKed is %q", j.ID, e.Type, id, j.LastAcked)
		}
	}
	if t, _ := j.assigned(id); id != "" && t == nil {
		return fmt.Errorf("job %s: event %s names the unknown assignment %q", j.ID, e.Type, id)
	}
	return nil
}

// at returns a pointer to a copy of the event's time. A pointer into the event would keep the whole event in memory.
func (e *JobEvent) at() *time.Time {
	t := e.TS
	return &t
}

func (j *Job) apply(e *JobEvent) {
	a := &e.Attrs
	switch e.Type {
	case JobSubmitted:
		j.Spec, j.SpecHash, j.Principal = *a.Spec, a.SpecHash, a.Principal
		j.Number, j.CreatedAt, j.Blocked = a.Number, e.TS, a.Blocked
		j.Checkpoints, j.Lineage = a.Inherited, a.Lineage
		j.resetExclusions()
		if a.State == Pending {
			j.EligibleAt = e.at()
		}
	case JobEligible:
		j.EligibleAt, j.Blocked = e.at(), false
	case JobAssigned:
		j.applyAssigned(e)
	case JobStarted:
		j.applyStarted(e)
	case JobReleased:
		j.endAttempt(e, EndReleased)
		j.exclude(a)
	case JobLost:
		j.applyLost(e)
	case JobRetrying, JobAttemptFailed:
		if e.Type == JobAttemptFailed {
			j.endAttempt(e, EndFailed)
			j.count(a)
		}
		j.RetryAt = a.RetryAt
	case JobReattached:
		j.applyReattached(e)
	case JobPreempted:
		j.endAttempt(e, EndPreempted)
	case JobSnoozed:
		j.endAttempt(e, EndSnoozed)
		j.RetryAt, j.Message = a.RetryAt, ""
	case JobSlept:
		j.applySlept(e)
	case JobMessageReceived, JobMessageReplied, JobMessagesDone, JobMessageDelayed, JobStateSaved:
		j.applyMail(e)
	case JobRequeued:
		j.RetryAt = nil
	case JobCancelRequested:
		j.CancelRequested = true
		j.Message = a.Message
	case JobMemberEnded:
		j.applyMemberEnded(e)
	case JobPreemptRequested, JobHeld, JobUnheld, JobReprioritized, JobUnblocked:
		j.applyFlag(e)
	case JobCheckpointed, JobCheckpointRefused:
		j.applyCheckpoint(e)
	case JobEdited:
		j.applyEdited(e)
	case JobLimitAnswered:
		j.applyLimit(a.Limit)
	case JobFilesDeleted, JobShared, JobUnshared:
		j.applyFiles(e)
	case JobRefunded:
		j.applyRefunded(a.AssignmentID)
	case JobLateFailure:
		j.refund(a.AssignmentID)
		j.count(a)
		j.closeAttempt(e, EndFailed)
	case JobEvidence:
		j.applyAnswer(a)
		j.exclude(a)
	case JobSucceeded, JobFailed, JobCanceled:
		j.applyTerminal(e)
	}
}

// applyFlag applies an event that changes a job's flags or priority.
func (j *Job) applyFlag(e *JobEvent) {
	switch e.Type {
	case JobPreemptRequested:
		j.PreemptRequested = true
		if t := j.attempt(e.Attrs.AssignmentID); e.Attrs.Cause == CauseStuck {
			t.Stuck, t.Message = true, e.Attrs.Message
		} else if (len(t.Members) > 0 || e.Attrs.Cause == CauseRequeue) && e.Attrs.Message != "" { // workers report these stops as preemption
			t.Message = "stopped " + e.Attrs.Message
		}
	case JobHeld:
		j.applyHeld(&e.Attrs)
	case JobUnheld:
		if j.Stopped || j.failureHeld() {
			j.forgiveFailures()
		}
		j.Held, j.Message = false, ""
		if j.State == Pending { // time spent on hold does not count as time in the queue
			j.EligibleAt = e.at()
		}
	case JobReprioritized:
		j.PriorityNow = e.Attrs.Priority
	case JobUnblocked:
		j.Blocked = false
	}
}

func (j *Job) applyAssigned(e *JobEvent) {
	a := &e.Attrs
	j.Attempt = a.Attempt
	j.Lease = &Lease{AssignmentID: a.AssignmentID, WorkerID: a.WorkerID, Incarnation: a.Incarnation,
		ClaimSeq: a.ClaimSeq, TTL: a.TTL, Grant: a.Grant, GrantedAt: e.TS, Resources: a.Resources, GPUs: a.GPUs}
	j.Attempts = append(j.Attempts, Attempt{Number: a.Attempt, AssignmentID: a.AssignmentID, WorkerID: a.WorkerID, AssignedAt: e.TS,
		Resources: a.Resources, GPUs: a.GPUs, Members: a.Members, Waited: a.Waited, Edits: len(j.Edits)})
	if len(j.Attempts) > MaxAttemptsKept {
		oldest := 0
		for j.Attempts[oldest].AssignmentID == j.LastAcked || j.hasDirectory(oldest) { // the last ACKed attempt may still reattach
			oldest++
		}
		j.Attempts = slices.Delete(j.Attempts, oldest, oldest+1)
	}
}

func (j *Job) applyLost(e *JobEvent) {
	a := &e.Attrs
	t := j.attempt(a.AssignmentID)
	t.Incarnation = a.Incarnation
	if j.Granted() { // it may have started without an ACK, so its late result must count
		j.LastAcked = a.AssignmentID
	}
	j.endAttempt(e, EndLost)
	j.count(a)
	j.exclude(a)
	j.RetryAt = a.RetryAt
}

func (j *Job) applyStarted(e *JobEvent) {
	j.Lease.Acked = true
	j.LastAcked = e.Attrs.AssignmentID
	at := e.at()
	t := j.attempt(e.Attrs.AssignmentID)
	t.StartedAt = at
	t.placeMembers(e.Attrs.Places)
	if j.StartedAt == nil {
		j.StartedAt = at
	}
}

func (j *Job) applyReattached(e *JobEvent) {
	a := &e.Attrs
	j.revokeSuccessor(e)
	j.refund(a.AssignmentID)
	t := j.attempt(a.AssignmentID)
	t.End, t.EndedAt, t.Reason, t.Message, t.Late, t.SilentSince = "", nil, "", "", false, nil
	t.Reattached++
	j.Lease = &Lease{AssignmentID: a.AssignmentID, WorkerID: t.WorkerID, Incarnation: a.Incarnation,
		TTL: a.TTL, Acked: true, GrantedAt: e.TS, Resources: t.Resources, GPUs: t.GPUs}
	j.RetryAt, j.Message = nil, ""
}

func (j *Job) applyTerminal(e *JobEvent) {
	a := &e.Attrs
	if a.Late {
		j.revokeSuccessor(e)
	}
	if a.AssignmentID != "" {
		if a.Late {
			j.refund(a.AssignmentID)
		}
		j.count(a)
		j.closeAttempt(e, terminalEnd(e))
	}
	if j.Lease != nil { // a terminal event without a completion: a cancel, a deadline, an ended lease
		j.endLive(e, terminalEnd(e))
	}
	if j.Stopped || j.failureHeld() {
		j.Held, j.Stopped = false, false
	}
	j.Reason, j.Message = a.Reason, a.Message
	j.ExitCode, j.Signal, j.Result = a.ExitCode, a.Signal, a.Result
	j.FinishedAt, j.RetryAt, j.PreemptRequested, j.Blocked = e.at(), nil, false, false
	if e.Type == JobSucceeded {
		j.Artifacts, j.Checkpoints, j.CheckpointRefused = a.Artifacts, nil, ""
	}
	j.exclude(a)
}

func terminalEnd(e *JobEvent) AttemptEnd {
	switch {
	case e.Type == JobSucceeded:
		return EndSucceeded
	case e.Type == JobCanceled:
		return EndCanceled
	case e.Attrs.Counted == CountLoss || e.Attrs.Cause != "":
		return EndLost
	}
	return EndFailed
}

// endAttempt closes the attempt of the live lease and drops the lease.
func (j *Job) endAttempt(e *JobEvent, end AttemptEnd) {
	j.closeAttempt(e, end)
	j.Lease, j.PreemptRequested = nil, false
}

// endLive closes the attempt that holds the lease, for an event that has no assignment ID.
func (j *Job) endLive(e *JobEvent, end AttemptEnd) {
	if t := j.attempt(j.Lease.AssignmentID); t.End == "" {
		t.End, t.EndedAt, t.Reason, t.Message = end, e.at(), e.Attrs.Reason, e.Attrs.Message
		t.SilentSince = e.Attrs.SilentSince
	}
	j.Lease = nil
}

func (j *Job) closeAttempt(e *JobEvent, end AttemptEnd) {
	a := &e.Attrs
	t := j.attempt(a.AssignmentID)
	t.End, t.EndedAt, t.SilentSince = end, e.at(), cmp.Or(a.SilentSince, t.SilentSince)
	t.Reason, t.Message, t.Counted, t.Late = a.Reason, a.Message, a.Counted, a.Late
	t.ExitCode, t.Signal, t.Usage, t.Notes = a.ExitCode, a.Signal, a.Usage, a.Notes
	t.dropMemberFiles()
	if e.Type != JobSucceeded && len(a.Artifacts) > 0 {
		t.Artifacts = a.Artifacts
		j.boundArtifacts()
	}
	if a.Outcome != "" {
		t.Answer = VerdictAccepted
	}
	if a.Message != "" {
		j.Message = a.Message
	}
	if j.Lease != nil && j.Lease.AssignmentID == a.AssignmentID {
		j.Lease, j.PreemptRequested = nil, false
	}
}

// boundArtifacts drops the artifacts of older attempts to keep the total within MaxJobArtifacts. The bound matters
// because every event rewrites the job's record.
func (j *Job) boundArtifacts() {
	room := MaxJobArtifacts
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		t := &j.Attempts[i]
		n := len(t.Artifacts)
		if n > room {
			t.Notes = append(slices.Clip(t.Notes), fmt.Sprintf("the %d files it left gave way to those of later attempts", n))
			t.Artifacts, n = nil, 0
		}
		room -= n
	}
}

// revokeSuccessor ends the unACKed assignment, if any, that replaced the event's assignment.
func (j *Job) revokeSuccessor(e *JobEvent) {
	if j.Lease != nil && j.Lease.AssignmentID != e.Attrs.AssignmentID {
		t := j.attempt(j.Lease.AssignmentID)
		t.End, t.EndedAt, t.Reason = EndReleased, e.at(), ReasonSuperseded
		j.Lease = nil
	}
}

// Values of Attempt.Counted: the retry limits that an attempt can count against.
const (
	CountFailure = "failure"
	CountLoss    = "loss"
)

func (j *Job) count(a *JobAttrs) {
	switch a.Counted {
	case CountFailure:
		j.Failures++
	case CountLoss:
		j.Losses++
		if w := j.blamed(a); !slices.Contains(j.LossOn, w) {
			j.LossOn = append(j.LossOn, w)
		}
	}
}

// refund stops counting an attempt as a failure or loss. For a loss, it also lifts the worker's exclusion, and removes
// the worker from LossOn unless another loss on it still counts.
func (j *Job) refund(id core.AssignmentID) {
	t := j.attempt(id)
	counted := t.Counted
	t.Counted = ""
	switch counted {
	case CountFailure:
		j.Failures--
	case CountLoss:
		j.Losses--
		is := func(w core.WorkerID) bool { return w == t.WorkerID }
		other := func(o Attempt) bool { return o.Counted == CountLoss && o.WorkerID == t.WorkerID }
		if !slices.ContainsFunc(j.Attempts, other) {
			j.LossOn = slices.DeleteFunc(j.LossOn, is)
		}
		j.Excluded = slices.DeleteFunc(j.Excluded, is)
	}
}

func (j *Job) exclude(a *JobAttrs) {
	if !a.Exclude || a.AssignmentID == "" {
		return
	}
	if w := j.blamed(a); !slices.Contains(j.Excluded, w) {
		j.Excluded = append(j.Excluded, w)
	}
}

// WakeAt returns the time of the job's next timer, or the zero time. The timers are the start delay, backoff, queue
// timeout, deadline, lost timeout and delayed messages. A [Wake] command fires no timer before that time. The time is
// rounded up to a millisecond, the resolution of Decide. For a running job past its deadline, WakeAt keeps returning
// the deadline until the worker has stopped the job.
func (j *Job) WakeAt() time.Time {
	var at time.Time
	sooner := func(t time.Time) {
		if !t.IsZero() {
			t = t.Add(time.Millisecond - 1).Truncate(time.Millisecond)
		}
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	if j.State.Terminal() {
		return at
	}
	sooner(plain.Value(j.Spec.NotAfter))
	sooner(j.nextTimer())
	switch j.State {
	case Scheduled:
		if !j.Blocked && !j.Sleeping() {
			sooner(plain.Value(j.Spec.NotBefore))
		}
	case Retrying:
		if !j.Stopped && !j.failureHeld() { // it would occupy a retry slot until it is released
			sooner(plain.Value(j.RetryAt))
		}
	case Pending:
		if j.Spec.QueueTimeout > 0 && j.StartedAt == nil && j.LastAcked == "" && !j.Held {
			sooner(j.EligibleAt.Add(j.Spec.QueueTimeout.D()))
		}
	case Lost:
		if j.RetryAt != nil {
			sooner(*j.RetryAt)
		} else if a := j.Awaited(); a != nil && a.EndedAt != nil {
			sooner(a.EndedAt.Add(j.Spec.Retry.lostTimeout()))
		}
	}
	return at
}
