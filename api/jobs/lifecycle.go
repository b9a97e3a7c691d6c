package jobs

import "time"

// State is the lifecycle state of a job. A terminal state never changes.
type State string

// The states of a job.
const (
	Scheduled State = "scheduled" // waiting for its start time or a dependency, or a sleeping actor
	Pending   State = "pending"   // ready and waiting for a worker
	Assigned  State = "assigned"  // a worker holds a lease and has not yet ACKed; see Job.Granted
	Running   State = "running"   // the worker ACKed
	Lost      State = "lost"      // the lease ended without a result
	Retrying  State = "retrying"  // waiting for the backoff to elapse
	Succeeded State = "succeeded"
	Failed    State = "failed"
	Canceled  State = "canceled"
)

// States lists every state in lifecycle order.
var States = []State{Scheduled, Pending, Assigned, Running, Lost, Retrying, Succeeded, Failed, Canceled}

// Terminal reports whether s is a final state.
func (s State) Terminal() bool { return s == Succeeded || s == Failed || s == Canceled }

// The job event types. Only the first group changes the job's state.
const (
	JobSubmitted     = "job.submitted"
	JobEligible      = "job.eligible"
	JobAssigned      = "job.assigned"
	JobStarted       = "job.started"
	JobReleased      = "job.released"
	JobLost          = "job.lost"
	JobRetrying      = "job.retrying"
	JobReattached    = "job.reattached"
	JobAttemptFailed = "job.attempt_failed"
	JobPreempted     = "job.preempted"
	JobRequeued      = "job.requeued"
	JobSnoozed       = "job.snoozed"
	JobSlept         = "job.slept"
	JobSucceeded     = "job.succeeded"
	JobFailed        = "job.failed"
	JobCanceled      = "job.canceled"

	JobCancelRequested  = "job.cancel_requested"
	JobPreemptRequested = "job.preempt_requested" // the worker was asked to stop the job to make room
	JobHeld             = "job.held"
	JobUnheld           = "job.unheld"
	JobReprioritized    = "job.reprioritized"
	JobUnblocked        = "job.unblocked"     // the dependencies are met, but the start time is in the future
	JobLateFailure      = "job.late_failure"  // a lost attempt turned out to have failed
	JobEvidence         = "job.evidence"      // a completion was recorded but not applied, or its files arrived
	JobFilesDeleted     = "job.files_deleted" // its inputs, artifacts, output and checkpoints were deleted on request
	JobShared           = "job.shared"        // its owner opened its files to its tenant
	JobUnshared         = "job.unshared"      // its owner undid that
	JobParked           = "job.parked"        // a named actor's turns may run again
	// JobRefunded means that attempts no longer count against the retry limits: a loss was part of an outage, the job
	// has made progress since, or a failure was the worker's fault.
	JobRefunded = "job.refunded"

	JobMessageReceived = "job.message_received" // a message was stored in its mailbox
	JobMessageReplied  = "job.message_replied"
	JobMessagesDone    = "job.messages_done" // the actor marked its messages up to a number as done
	JobMessagesRead    = "job.messages_read" // the actor received its messages up to a number
	JobMessageDelayed  = "job.message_delayed"
	JobStateSaved      = "job.state_saved"
	JobChildrenClaimed = "job.children_claimed"
	JobSignalRequested = "job.signal_requested"

	JobTurnsCommitted   = "job.turns_committed"   // a named actor's messages were handled or rejected
	JobEffectsDelivered = "job.effects_delivered" // entries have left a named actor's outbox

	JobEdited        = "job.edited"         // its spec was changed
	JobLimitAnswered = "job.limit_answered" // a worker accepted or refused a new time limit for a running attempt

	JobMemberEnded = "job.member_ended" // a member of a multi-node job ended or was lost

	JobCheckpointed      = "job.checkpointed"       // its latest attempt saved its state
	JobCheckpointRefused = "job.checkpoint_refused" // the first checkpoint refusal since the last successful save
)

// JobEvent is a decoded job event.
type JobEvent struct {
	Type  string
	TS    time.Time
	Attrs JobAttrs
}

// WorkerState is the lifecycle state of a worker.
type WorkerState string

// The states of a worker.
const (
	WorkerAlive WorkerState = "alive"
	WorkerLost  WorkerState = "lost" // silent for a whole lease TTL
	WorkerLeft  WorkerState = "left" // shut down cleanly
)

// The types of a worker's events.
const (
	WorkerRegistered     = "worker.registered"
	WorkerWentLost       = "worker.lost"
	WorkerReturned       = "worker.returned"
	WorkerDeparted       = "worker.left"
	WorkerDrained        = "worker.drained"
	WorkerResumed        = "worker.resumed"
	WorkerWasQuarantined = "worker.quarantined"
	WorkerProved         = "worker.proved" // a job succeeded on a worker that is on probation after a quarantine
	WorkerDeviceSetAside = "worker.device_set_aside"
	WorkerDeviceReturned = "worker.device_returned"
	WorkerDeviceRemoved  = "worker.device_removed"

	WorkerRestricted   = "worker.restricted"   // a [Restriction] was added or updated
	WorkerUnrestricted = "worker.unrestricted" // a restriction was lifted

	WorkerEvacuating      = "worker.evacuating" // a trigger on the worker's own machine started an evacuation
	WorkerEvacuationEnded = "worker.evacuation_ended"

	WorkerConditionChanged = "worker.condition_changed" // the worker became unfit for jobs, or fit again if the reason is empty
)
