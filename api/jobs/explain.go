package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Explanation describes why a job is in its current state and how to unblock it.
type Explanation struct {
	JobID   core.JobID `json:"id"`
	State   State      `json:"state"`
	Summary string     `json:"summary"`         // one line
	Never   bool       `json:"never"`           // the job can never run on the cluster as currently configured
	Causes  []Hurdle   `json:"causes"`          // blocking causes, most important first; empty if there are none
	Notes   []string   `json:"notes,omitempty"` // further details on how the last attempt ended; see [Attempt]

	Expected *Expected `json:"expected,omitempty"` // see [Job]
}

// Hurdle is one reason why a job cannot run or make progress.
type Hurdle struct {
	Code string `json:"code"` // stable and machine-readable
	Text string `json:"text"` // a human-readable sentence
	Fix  string `json:"fix"`  // a command that would help; "" if only time or the job's owner can fix it
}

// The [Hurdle] codes that follow from a job's own state. The scheduler package defines more.
const (
	HurdleHeld       = "held"
	HurdleNotBefore  = "not_before"
	HurdleDependency = "dependency"
	HurdleNotAcked   = "not_acked"
	HurdleBackoff    = "backoff"
	HurdleRetrySlot  = "retry_limit"
	HurdleLost       = "lost"
	HurdleCancel     = "cancel_requested"
	HurdlePreempt    = "preempt_requested"
	HurdleEvacuation = "evacuation"
	HurdleStuck      = "stuck"
	HurdleFailed     = "failed"
	HurdleCanceled   = "canceled"
)

// Explain reports why the job is not running, based only on its own state, such as a hold. The scheduler supplies the
// other causes for a pending job.
func (j *Job) Explain(now time.Time) Explanation {
	x := Explanation{JobID: j.ID, State: j.State, Causes: []Hurdle{}}
	add := func(code, fix, format string, args ...any) {
		x.Causes = append(x.Causes, Hurdle{Code: code, Text: fmt.Sprintf(format, args...), Fix: fix})
	}
	if j.Held && !j.State.Terminal() {
		held := j.ID
		if j.Stopped && j.Spec.Array != nil {
			held = j.Spec.Array.Of
		}
		add(HurdleHeld, "entropy release "+string(held), "it is held%s", plain.Because(j.Message))
	}
	j.explainActorHeld(add)
	j.explainRefusals(add)
	switch j.State {
	case Scheduled:
		j.explainScheduled(add, now)
	case Assigned:
		if j.Granted() && (j.CancelRequested || j.Held) {
			add(HurdleCancel, "", "worker %s was asked to return it, and has not answered; %s", j.Lease.WorkerID, mayHaveStarted)
			break
		}
		if j.Granted() {
			add(HurdleNotAcked, "", "it was granted to worker %s %s ago, which starts it when a slot is free; %s",
				j.Lease.WorkerID, plain.Ago(j.Lease.GrantedAt, now), mayHaveStarted)
			break
		}
		if n := len(j.Members()); n > 0 {
			add(HurdleNotAcked, "", "its %d members were assigned %s ago and start when all have their inputs; it is reassigned after %s",
				n, plain.Ago(j.Lease.GrantedAt, now), j.Spec.AckTimeoutOrDefault())
			break
		}
		add(HurdleNotAcked, "", "it was assigned to worker %s %s ago, which has not acknowledged it yet; it is reassigned after %s",
			j.Lease.WorkerID, plain.Ago(j.Lease.GrantedAt, now), j.Spec.AckTimeoutOrDefault())
	case Running:
		j.explainRunning(add)
	case Lost:
		j.explainLost(add, now)
	case Retrying:
		j.explainRetrying(add, now)
	case Failed:
		fix := j.retryCommand()
		if j.Reason == ReasonDependency { // a retry would fail at once, so suggest the command that finds the first failed job
			fix = "entropy explain " + string(j.ID)
		}
		add(HurdleFailed, fix, "it failed (reason: %s)%s", j.Reason, plain.Detail(j.Message))
	case Canceled:
		add(HurdleCanceled, j.retryCommand(), "it was canceled%s", plain.Because(j.Message))
	}
	x.summarize(j, now)
	if a := j.representativeAttempt(); a != nil {
		x.Notes = a.Notes
	}
	x.Notes = append(j.ActorNotes(), x.Notes...)
	return x
}

func (j *Job) explainRetrying(add func(code, fix, format string, args ...any), now time.Time) {
	left := plain.Value(j.RetryAt).Sub(now)
	switch a := j.LastAttempt(); {
	case j.Stopped || j.failureHeld():
	case j.Spec.Named != nil:
		add(HurdleBackoff, "entropy job "+string(j.ID), "its turn failed, and is retried in %s", max(left, 0).Round(100*time.Millisecond))
	case left <= 0:
		add(HurdleRetrySlot, "entropy policy show",
			"its backoff is over, but it is waiting for a retry slot: the policy's limit on concurrent retries has been reached")
	case a != nil && a.End == EndSnoozed:
		add(HurdleBackoff, "", "attempt %d snoozed %s; the next may start in %s", j.Attempt, a.Message, left.Round(100*time.Millisecond))
	default:
		add(HurdleBackoff, "", "attempt %d %s; the next may start after the backoff, in %s", j.Attempt, lastEnd(j), left.Round(100*time.Millisecond))
	}
}

func (j *Job) explainScheduled(add func(code, fix, format string, args ...any), now time.Time) {
	if at := j.nextTimer(); j.Sleeping() && at.IsZero() {
		add(HurdleNotBefore, "", "it sleeps until a message arrives or a child ends")
	} else if j.Sleeping() {
		add(HurdleNotBefore, "", "it sleeps until a message arrives or a child ends; its next timer is due at %s", plain.Stamp(at))
	}
	if j.Blocked {
		add(HurdleDependency, "entropy explain "+string(j.Spec.After[0].Job), "it is waiting for %s", dependencies(j.Spec.After))
	}
	if at := j.Spec.NotBefore; at != nil && at.After(now) {
		add(HurdleNotBefore, "", "it cannot start before %s (in %s)", plain.Stamp(*at), at.Sub(now).Round(time.Second))
	}
}

func (j *Job) explainRunning(add func(code, fix, format string, args ...any)) {
	if j.CancelRequested {
		add(HurdleCancel, "", "worker %s was asked to stop it; it becomes canceled when its processes exit or its lease expires", j.Lease.WorkerID)
	}
	if j.PreemptRequested && len(j.Members()) > 0 {
		add(HurdlePreempt, "", "its members are being %s; it is requeued when all have exited", cmp.Or(j.attempt(j.Lease.AssignmentID).Message, "stopped"))
	} else if t := j.attempt(j.Lease.AssignmentID); t != nil && t.Stuck {
		add(HurdleStuck, "", "it is being %s; it is requeued when its processes exit", t.Message)
	} else if j.PreemptRequested && t != nil && t.requeued() {
		add(HurdlePreempt, "", "it is being %s; it is queued again when its processes exit", t.Message)
	} else if j.PreemptRequested {
		add(HurdlePreempt, "", "worker %s was asked to stop it to make room for a higher-priority job; it is requeued when its processes exit", j.Lease.WorkerID)
	}
}

// explainLost describes how long the job will wait for its unresponsive worker.
func (j *Job) explainLost(add func(code, fix, format string, args ...any), now time.Time) {
	t := j.Awaited()
	silent := "its worker " + string(t.WorkerID) + " is not responding"
	if t.SilentSince != nil {
		silent = fmt.Sprintf("its worker %s has been silent since %s", t.WorkerID, plain.Stamp(*t.SilentSince))
	}
	if j.RetryAt == nil {
		add(HurdleLost, "entropy cancel "+string(j.ID), "%s and the job cannot be rerun (--no-retry): it waits for the worker to report until %s",
			silent, plain.Stamp(j.WakeAt()))
		return
	}
	at := *j.RetryAt
	if at.Before(now) {
		at = now
	}
	text := silent + "; the job will be reassigned at " + plain.Stamp(at)
	if j.Spec.Disconnect.Worker != DisconnectStop {
		text += ", unless " + string(t.WorkerID) + " reconnects with it first"
	}
	add(HurdleLost, reasons.RetryCommand.String()+string(j.ID), "%s", text)
}

// summarize sets the one-line Summary.
func (x *Explanation) summarize(j *Job, now time.Time) {
	switch {
	case len(x.Causes) > 0:
		x.Summary = x.Causes[0].Text
	case j.State == Running:
		x.Summary = fmt.Sprintf("it has been running on %s for %s, attempt %d", j.Lease.WorkerID,
			plain.Ago(plain.Value(j.representativeAttempt().StartedAt), now), j.representativeAttempt().Number)
	case j.State == Succeeded:
		x.Summary = "it succeeded"
	default:
		x.Summary = "nothing is blocking it"
	}
}

// During sets the summary to describe phase p on worker w. It does nothing while the job's program itself runs.
func (x *Explanation) During(p Phase, w core.WorkerID) {
	switch p {
	case PhaseInputs:
		x.Summary = fmt.Sprintf("worker %s is downloading its inputs", w)
	case PhaseSetup:
		x.Summary = fmt.Sprintf("worker %s is building its environment", w)
	case PhaseReady:
		x.Summary = "it is waiting for the setup of its other members"
	case PhaseFiles:
		x.Summary = fmt.Sprintf("its program has exited, and worker %s is collecting its artifacts", w)
	case PhaseSent:
		x.Summary = fmt.Sprintf("its program has exited, and worker %s is uploading its results", w)
	}
}

func lastEnd(j *Job) string {
	a := j.LastAttempt()
	switch {
	case a == nil:
		return "ended"
	case a.End == EndReleased:
		return "was refused"
	}
	return string(a.End) + plain.Detail(a.Message)
}

// dependencies formats up to three of a job's dependencies for a message.
func dependencies(after []Dependency) string {
	text := ""
	for i, d := range after {
		if i == 3 {
			return fmt.Sprintf("%s and %d more", text, len(after)-i)
		}
		if i > 0 {
			text += ", "
		}
		text += string(d.Job)
		switch d.On {
		case OnEnd:
			text += " to finish"
		case OnFailure:
			text += " to fail"
		default:
			text += " to succeed"
		}
	}
	return text
}

// retryCommand returns the command that runs a finished job again, from its checkpoint if it has one. If a retry
// would repeat finished work, it returns the command that shows the job.
func (j *Job) retryCommand() string {
	if t := j.attempt(j.LastAcked); t != nil && slices.ContainsFunc(t.Notes, reasons.LateSuccess.In) {
		return "entropy job " + string(j.ID)
	}
	follows := slices.ContainsFunc(j.Deliveries(), func(d FileDelivery) bool { return d.Checkpoint && j.AwaitsFiles(d.AssignmentID) })
	if len(j.Checkpoints) > 0 || follows || j.ActorResumable() {
		return reasons.RetryCommand.String() + "--resume " + string(j.ID)
	}
	return reasons.RetryCommand.String() + string(j.ID)
}
