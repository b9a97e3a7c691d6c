package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Persists reports whether j is a persistent actor, which is held instead of failing. An actor that loads or saves a state
// becomes one, unless it must not run twice.
func (j *Job) Persists() bool {
	return j.Spec.Persistent || j.Actor != nil && j.Actor.Stateful && !j.Spec.Retry.NoRetry
}

// endsActor reports whether an actor that is persistent only because of its state has asked to fail: by its handler's
// permanent error, a listed exit code or a queue timeout. A worker also calls a missing image permanent, which may pass.
func (j *Job) endsActor(cmd JobCommand, events []JobEvent) bool {
	c, completes := cmd.(Complete)
	refuses := c.Permanent && c.Reason == ReasonExit && j.Spec.Handler != ""
	return completes && (refuses || !j.Spec.Retry.retryable(c.ExitCode)) || events[len(events)-1].Attrs.Reason == ReasonQueueTimeout
}

// ActorHeld reports whether j is a persistent actor that has had its last allowed failure, and has made no progress
// since. Unlike a job with Held set, it keeps retrying.
func (j *Job) ActorHeld() bool { return j.Actor != nil && j.Actor.HeldSince != nil }

func (s *JobSpec) validatePersistent(bad plain.Report) {
	if s.Persistent && (s.Retry.NoRetry || s.QueueTimeout > 0) {
		bad("a persistent actor is held instead of failing, so it cannot have retry.no_retry or queue_timeout")
	}
}

// holdActor rewrites a decision that fails a persistent actor into one that retries it. Only its deadline or a
// dependency can fail it. An edit ends a held actor's backoff.
func (j *Job) holdActor(events []JobEvent) []JobEvent {
	last := &events[len(events)-1]
	a, now := &last.Attrs, last.TS
	if last.Type == JobEdited && j.ActorHeld() {
		return j.endBackoff(events, now)
	}
	if last.Type != JobFailed || a.Reason == ReasonDeadline || a.Reason == ReasonDependency || due(j.Spec.NotAfter, now) {
		return events
	}
	refusals, _ := j.Refusals()
	backoff := j.retrying(now, j.Failures+j.Losses+refusals+1)
	if j.Outdated() { // the new spec may be the fix
		backoff.Attrs.RetryAt = &now
	}
	switch a.Actor = (&actorlog.ActorAttrs{Held: true}); {
	case a.AssignmentID == "": // an earlier event has recorded the loss or refusal
		last.Type, a.RetryAt = JobRetrying, backoff.Attrs.RetryAt
	case !a.Late:
		last.Type, a.RetryAt = JobAttemptFailed, backoff.Attrs.RetryAt
	default:
		if last.Type = JobLateFailure; j.State == Lost {
			events = append(events, backoff)
		}
	}
	return events
}

// endBackoff appends the event that lets the job run again, if it is waiting for a retry.
func (j *Job) endBackoff(events []JobEvent, now time.Time) []JobEvent {
	switch {
	case j.State != Retrying:
		return events
	case j.Spec.Named != nil:
		return append(events, JobEvent{Type: JobParked, TS: now})
	}
	return append(events, JobEvent{Type: JobRequeued, TS: now})
}

// applyPersistent applies the parts of an event that begin or end an actor's hold.
func (j *Job) applyPersistent(e *JobEvent) {
	a, x := j.ActorRecord(), plain.Value(e.Attrs.Actor)
	if x.Held || e.Type == JobUnheld { // the fault may be the actor's, so every worker gets another chance
		j.Excluded = nil
		j.resetExclusions()
	}
	switch {
	case x.Held:
		a.HeldSince = cmp.Or(a.HeldSince, e.at())
	case x.Skipped: // an attempt that is running or lost may have the message
		a.HeldSince, a.Stale = nil, true
		j.applyRefunded("")
	case a.HeldSince == nil:
		return
	case e.Type == JobRequeued: // it must not go ahead of healthy actors
		j.EligibleAt = e.at()
	case slices.Contains([]string{JobSlept, JobSnoozed, JobMessageReplied, JobMessagesDone, JobSucceeded, JobFailed, JobCanceled}, e.Type), j.Serving():
		a.HeldSince = nil
	}
	j.Actor = new(a)
}

// explainActorHeld describes the hold of an actor that is not running.
func (j *Job) explainActorHeld(add func(code, fix, format string, args ...any)) {
	if !j.ActorHeld() || j.State == Running {
		return
	}
	fix, blame := "entropy release "+string(j.ID), ""
	if n := j.Suspect(); n > 0 {
		fix, blame = fmt.Sprintf("entropy release --skip %d %s", n, j.ID), fmt.Sprintf("; skip message %d if it causes the error", n)
	}
	add(HurdleHeld, fix, "it has been held since %s, keeps its state and messages, and retries by itself%s%s",
		plain.Stamp(*j.Actor.HeldSince), plain.Detail(j.Message), blame)
}

// Suspect returns the number of the message on which a held actor probably fails: the one that it was handling, or else
// the first that waits. It returns 0 if the job is not a held actor, or no message waits.
func (j *Job) Suspect() uint64 {
	if !j.ActorHeld() {
		return 0
	}
	a := j.ActorRecord()
	if first := a.Gaps.Next(max(a.Through, j.Mail().Done)); first <= j.Mail().Last {
		return cmp.Or(a.Handling, first)
	}
	return 0
}

// SkipMail rejects a waiting message of a persistent actor at its owner's request, and starts a new attempt.
type SkipMail struct {
	Number    uint64
	Principal string
}

func (c SkipMail) decide(j *Job, now time.Time) (Decision, error) {
	a := j.ActorRecord()
	switch err := j.checkUnfinished(); {
	case err != nil:
		return Decision{}, err
	case !j.Persists():
		return Decision{}, core.Errorf(core.CodeInvalid, "job %s has no saved state, or has --no-retry, so its messages cannot be skipped", j.ID)
	case c.Number > 0 && c.Number == a.LastRejected:
		return Decision{Repeat: true}, nil
	case c.Number <= max(a.Through, j.Mail().Done) || c.Number > j.Mail().Last || a.Gaps.Next(c.Number-1) != c.Number:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s has no waiting message %d", j.ID, c.Number)
	}
	d := one(JobMessageReplied, now, JobAttrs{Principal: c.Principal, Actor: &actorlog.ActorAttrs{Handling: &c.Number, Skipped: true},
		Mail: &MailAttrs{Number: c.Number, Rejected: "skipped by " + c.Principal}})
	if j.Spec.Named == nil { // the children that this attempt requested for other messages keep their claims
		d.Events[0].Attrs.AssignmentID = j.LastAcked
	}
	if j.State == Running && !j.CancelRequested {
		stop, err := Requeue{Principal: c.Principal, Message: "because a message was skipped"}.decide(j, now)
		return Decision{Events: append(d.Events, stop.Events...), Stop: stop.Stop}, err
	}
	return Decision{Events: j.endBackoff(d.Events, now)}, nil
}
