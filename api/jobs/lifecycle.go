package jobs

import "time"

// State is where a job is in its life. Terminal states never change again.
type State string

// The states of a job.
const (
	Scheduled State = "scheduled" // waits for its time or for another job, or is an actor that sleeps
	Pending   State = "pending"   // ready, waits for a worker
	Assigned  State = "assigned"  // a worker holds a lease and has not yet ACKed; see Job.Granted
	Running   State = "running"   // the worker ACKed
	Lost      State = "lost"      // the lease ended without a word
	Retrying  State = "retrying"  // waits for its backoff
	Succeeded State = "succeeded"
	Failed    State = "failed"
	Canceled  State = "canceled"
)

// States lists every state in the order of a job's life.
var States = []State{Scheduled, Pending, Assigned, Running, Lost, Retrying, Succeeded, Failed, Canceled}

// Terminal reports whether s is an end.
func (s State) Terminal() bool { return s == Succeeded || s == Failed || s == Canceled }

// The types of a job's events. Those of the second group leave the state as it is.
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
	JobPreemptRequested = "job.preempt_requested" // its worker was asked to end it, to make room
	JobHeld             = "job.held"
	JobUnheld           = "job.unheld"
	JobReprioritized    = "job.reprioritized"
	JobUnblocked        = "job.unblocked"     // its dependencies are met while its time is still ahead
	JobLateFailure      = "job.late_failure"  // a lost attempt turned out to have failed
	JobEvidence         = "job.evidence"      // a completion that was judged and not applied
	JobFilesDeleted     = "job.files_deleted" // its inputs, artifacts, output and checkpoints were deleted on request
	// JobRefunded means that losses no longer count: one was part of an outage, or the job has made progress since; or a failure was
	// its worker's fault.
	JobRefunded = "job.refunded"

	JobMessageReceived = "job.message_received" // a message was stored in its mailbox
	JobMessageReplied  = "job.message_replied"
	JobMessagesDone    = "job.messages_done" // it gave up the messages through a number
	JobMessagesRead    = "job.messages_read" // it has received the messages through a number
	JobMessageDelayed  = "job.message_delayed"
	JobStateSaved      = "job.state_saved"
	JobChildrenClaimed = "job.children_claimed"
	JobSignalRequested = "job.signal_requested"

	JobMemberEnded = "job.member_ended" // of a job on several hosts: one of its members ended or was lost

	JobCheckpointed      = "job.checkpointed"       // its running attempt saved its state
	JobCheckpointRefused = "job.checkpoint_refused" // a checkpoint was not saved: the first since the last that was
)

// JobEvent is one fact about a job, decoded.
type JobEvent struct {
	Type  string
	TS    time.Time
	Attrs JobAttrs
}

// WorkerState is where a worker is in its life.
type WorkerState string

// The states of a worker.
const (
	WorkerAlive WorkerState = "alive"
	WorkerLost  WorkerState = "lost" // silent for a whole lease TTL
	WorkerLeft  WorkerState = "left" // said goodbye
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
	WorkerProved         = "worker.proved" // on probation, a job of its ended well
	WorkerDeviceSetAside = "worker.device_set_aside"
	WorkerDeviceReturned = "worker.device_returned"

	WorkerRestricted   = "worker.restricted"   // a remedy limits which jobs of a tenant it gets, or its trial has advanced
	WorkerUnrestricted = "worker.unrestricted" // that remedy has ended

	WorkerEvacuating      = "worker.evacuating" // by a trigger on its own machine
	WorkerEvacuationEnded = "worker.evacuation_ended"
)
