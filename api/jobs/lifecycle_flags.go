package jobs

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Hold prevents a job from being assigned until [Unhold]. A running attempt continues.
type Hold struct {
	Message   string
	Operation string
	Principal string
}

func (c Hold) decide(j *Job, now time.Time) (Decision, error) {
	if err := j.checkUnfinished(); err != nil || j.Held {
		return Decision{Repeat: true}, err
	}
	return one(JobHeld, now, JobAttrs{Message: plain.Cut(c.Message), Operation: c.Operation, Principal: c.Principal}), nil
}

// Unhold ends a [Hold]. A pending job's time in the queue restarts. A persistent actor retries at once, on any worker.
type Unhold struct{ Operation, Principal string }

func (c Unhold) decide(j *Job, now time.Time) (Decision, error) {
	stalled := (j.Spec.Persistent || j.ActorHeld()) && (j.State == Retrying || j.State == Pending && len(j.Excluded) > 0)
	if err := j.checkUnfinished(); err != nil || !j.Held && !stalled {
		return Decision{Repeat: true}, err
	}
	d := one(JobUnheld, now, JobAttrs{Operation: c.Operation, Principal: c.Principal})
	if stalled {
		d.Events = j.endBackoff(d.Events, now)
	}
	return d, nil
}

// Reprioritize overrides the priority in a job's spec.
type Reprioritize struct {
	Priority  int
	Operation string
	Principal string
}

func (c Reprioritize) decide(j *Job, now time.Time) (Decision, error) {
	if c.Priority < MinPriority || c.Priority > MaxPriority {
		return Decision{}, core.Errorf(core.CodeInvalid, "priority %d must be between %d and %d", c.Priority, MinPriority, MaxPriority)
	}
	if err := j.checkUnfinished(); err != nil || j.Priority() == c.Priority {
		return Decision{Repeat: true}, err
	}
	return one(JobReprioritized, now, JobAttrs{Priority: &c.Priority, Operation: c.Operation, Principal: c.Principal}), nil
}

// checkUnfinished returns an error if the job does not exist or has ended.
func (j *Job) checkUnfinished() error {
	switch {
	case j.State == "":
		return core.Errorf(core.CodeNotFound, "job %s not found", j.ID)
	case j.State.Terminal():
		return core.Errorf(core.CodeConflict, "job %s has already %s", j.ID, j.State).WithHint("run it again as a new job with entropy retry %s", j.ID)
	}
	return nil
}

// Settle tells a job the status of its dependencies. The sender must read that status from the journal after the event
// that prompted the command, such as a dependency's end. A finished dependency never changes its state, so an outdated
// status can only make Open too high and never starts the job too early.
type Settle struct {
	Open   int    // number of unfinished dependencies
	Broken string // why a finished dependency prevents the job from ever starting, or ""
}

func (c Settle) decide(j *Job, now time.Time) (Decision, error) {
	switch {
	case j.State == "":
		return Decision{}, core.Errorf(core.CodeNotFound, "job %s not found", j.ID)
	case j.State != Scheduled || !j.Blocked:
		return Decision{Repeat: true}, nil
	case c.Broken != "":
		return one(JobFailed, now, JobAttrs{Reason: ReasonDependency, Message: plain.Cut(c.Broken)}), nil
	case c.Open > 0:
		return Decision{}, nil
	case j.Spec.NotBefore != nil && j.Spec.NotBefore.After(now):
		return one(JobUnblocked, now, JobAttrs{}), nil
	}
	return one(JobEligible, now, JobAttrs{}), nil
}

// Preempt asks a running attempt to stop to make room. Its resources are freed only when the worker reports that the
// process tree is gone, or the lease ends. If the attempt completes first, its result stands.
type Preempt struct {
	AssignmentID core.AssignmentID
	Message      string // names the job that needs the room
	Grow         bool   // a multi-node job is stopped in order to restart on more nodes
}

func (c Preempt) decide(j *Job, now time.Time) (Decision, error) {
	switch {
	case j.State != Running || j.Lease.AssignmentID != c.AssignmentID:
		return Decision{}, core.Errorf(core.CodeConflict, "assignment %s of job %s is not running", c.AssignmentID, j.ID)
	case !j.LiveSpec().Preemptible && !c.Grow || c.Grow && j.Held || j.Spec.Retry.NoRetry:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s is not preemptible", j.ID)
	case j.CancelRequested:
		return Decision{Repeat: true, Stop: ReasonCancel}, nil
	case j.PreemptRequested:
		return Decision{Repeat: true, Stop: ReasonPreempt}, nil
	}
	d := one(JobPreemptRequested, now, JobAttrs{AssignmentID: c.AssignmentID, Message: plain.Cut(c.Message)})
	d.Stop = ReasonPreempt
	return d, nil
}
