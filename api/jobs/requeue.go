package jobs

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Requeue stops the running attempt at a user's request, like a preemption: the job is queued
// again only when its processes are gone or its lease has ended.
type Requeue struct {
	Operation, Principal string
	Message              string // starts with "because"; "" means that a user asked
	Restored             bool   // the job is an actor whose mailbox may have been rolled back
}

// requeueMessage is the default reason for a requeue. The attempt's message is "stopped " followed by this text.
const requeueMessage = "because a user requeued the job"

func (c Requeue) decide(j *Job, now time.Time) (Decision, error) {
	switch err := j.checkUnfinished(); {
	case err != nil:
		return Decision{}, err
	case j.Spec.Retry.NoRetry:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s cannot be requeued: it was submitted with --no-requeue or --no-retry", j.ID)
	case j.State != Running:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s is %s; only a running job can be requeued", j.ID, j.State)
	case j.CancelRequested:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s is being canceled", j.ID)
	case j.PreemptRequested && (!c.Restored || j.ActorRecord().Stale):
		return Decision{Repeat: true, Stop: ReasonPreempt}, nil
	}
	d := one(JobPreemptRequested, now, JobAttrs{AssignmentID: j.Lease.AssignmentID,
		Cause: CauseRequeue, Message: cmp.Or(c.Message, requeueMessage), Operation: c.Operation, Principal: c.Principal})
	if d.Stop = ReasonPreempt; c.Restored {
		d.Events[0].Attrs.Actor = new(actorlog.ActorAttrs)
	}
	return d, nil
}

// requeued reports whether [Requeue] stopped the attempt.
func (t *Attempt) requeued() bool { return reasons.Requeued.In(t.Message) }

// mustRerun reports whether a user has requeued an attempt of a batch job. As under Slurm, the job then runs again even
// if the attempt ends before its worker receives the request.
func (j *Job) mustRerun(id core.AssignmentID) bool {
	return j.Spec.Batch != nil && j.attempt(id).requeuedByUser()
}

func (t *Attempt) requeuedByUser() bool { return reasons.RequeuedByUser.In(t.Message) }
