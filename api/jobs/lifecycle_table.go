package jobs

import "github.com/entropy-fabric/entropy/api/internal/plain"

// Transition is one row of a lifecycle table: in state From, Event leads to To.
type Transition struct {
	From  State // "" before the job exists
	Event string
	To    State
	Note  string
}

// JobTransitions defines the state machine of a job. Any pair of state and event that it does not list is rejected.
// docs/reference/states.md is generated from it.
var JobTransitions = []Transition{
	{"", JobSubmitted, Scheduled, "its start time is in the future, or a dependency has not finished"},
	{"", JobSubmitted, Pending, ""},
	{Scheduled, JobEligible, Pending, "its start time has passed and its dependencies are met, or its sleep is over"},
	{Pending, JobAssigned, Assigned, "attempt += 1, fresh assignment, lease granted"},
	{Assigned, JobStarted, Running, "the worker's ACK, or its report that a granted job has started"},
	{Assigned, JobReleased, Pending, "no ACK in time, or the worker refused; a returned grant is no attempt"},
	{Assigned, JobLost, Lost, "the lease of a grant ended; the job may have started"},
	{Running, JobLost, Lost, "the lease ended, or the worker broke"},
	{Lost, JobRetrying, Retrying, "the policy allows another attempt"},
	{Pending, JobRetrying, Retrying, "workers keep refusing it, or its array's limit on failures holds its retry"},
	{Lost, JobReattached, Running, "the old worker is back and the job never stopped"},
	{Retrying, JobReattached, Running, ""},
	{Pending, JobReattached, Running, ""},
	{Assigned, JobReattached, Running, "revokes the successor that was not ACKed"},
	{Running, JobAttemptFailed, Retrying, "attempts remain, or it is a persistent actor"},
	{Running, JobSnoozed, Retrying, "it asked to run again later; no attempt is spent"},
	{Running, JobSlept, Scheduled, "an actor sleeps until a message or a child's end"},
	{Running, JobPreempted, Pending, "the process tree is confirmed gone, or the lease has ended"},
	{Retrying, JobRequeued, Pending, "the backoff is over"},

	{Running, JobSucceeded, Succeeded, ""},
	{Lost, JobSucceeded, Succeeded, "a late valid result"},
	{Retrying, JobSucceeded, Succeeded, "a late valid result"},
	{Pending, JobSucceeded, Succeeded, "a late valid result"},
	{Assigned, JobSucceeded, Succeeded, "a late valid result; revokes the successor that was not ACKed"},

	{Scheduled, JobFailed, Failed, ""},
	{Pending, JobFailed, Failed, ""},
	{Assigned, JobFailed, Failed, ""},
	{Running, JobFailed, Failed, ""},
	{Lost, JobFailed, Failed, ""},
	{Retrying, JobFailed, Failed, ""},
	{Scheduled, JobCanceled, Canceled, ""},
	{Pending, JobCanceled, Canceled, ""},
	{Assigned, JobCanceled, Canceled, ""},
	{Running, JobCanceled, Canceled, "the process tree is confirmed gone, or the lease has ended"},
	{Lost, JobCanceled, Canceled, ""},
	{Retrying, JobCanceled, Canceled, ""},

	// Events that do not change the state.
	{Assigned, JobCancelRequested, Assigned, "its grant is recalled"},
	{Running, JobCancelRequested, Running, ""},
	{Running, JobPreemptRequested, Running, "its worker is asked to stop it for a more urgent job, or for scontrol requeue"},
	{Running, JobMemberEnded, Running, "one member of a multi-node job ended while others run"},
	{Running, JobCheckpointed, Running, "the current attempt saved a checkpoint"},
	{Running, JobCheckpointRefused, Running, "a checkpoint was refused; only the first refusal after a saved one is recorded"},
	{Canceled, JobCheckpointed, Canceled, "the last attempt's checkpoint arrived after the job's end"},
	{Failed, JobCheckpointed, Failed, ""},
	{Canceled, JobCheckpointRefused, Canceled, ""},
	{Failed, JobCheckpointRefused, Failed, ""},
	{Scheduled, JobUnblocked, Scheduled, "its dependencies are met, but its start time is in the future"},
	{Scheduled, JobHeld, Scheduled, "it will not be assigned"},
	{Pending, JobHeld, Pending, ""},
	{Assigned, JobHeld, Assigned, "a grant is recalled, and an ACK is refused"},
	{Running, JobHeld, Running, "this attempt goes on; no other follows"},
	{Lost, JobHeld, Lost, ""},
	{Retrying, JobHeld, Retrying, ""},
	{Scheduled, JobUnheld, Scheduled, ""},
	{Pending, JobUnheld, Pending, "its queue time restarts"},
	{Assigned, JobUnheld, Assigned, ""},
	{Running, JobUnheld, Running, ""},
	{Lost, JobUnheld, Lost, ""},
	{Retrying, JobUnheld, Retrying, ""},
	{Scheduled, JobReprioritized, Scheduled, ""},
	{Pending, JobReprioritized, Pending, ""},
	{Assigned, JobReprioritized, Assigned, ""},
	{Running, JobReprioritized, Running, ""},
	{Lost, JobReprioritized, Lost, ""},
	{Retrying, JobReprioritized, Retrying, ""},
	{Scheduled, JobEdited, Scheduled, "its next attempt runs the new spec"},
	{Pending, JobEdited, Pending, ""},
	{Assigned, JobEdited, Assigned, "a grant is recalled, and an ACK is refused"},
	{Running, JobEdited, Running, "this attempt gets only a new time limit"},
	{Lost, JobEdited, Lost, ""},
	{Retrying, JobEdited, Retrying, ""},
	{Running, JobLimitAnswered, Running, "its worker accepted or refused a new time limit"},
	{Lost, JobLateFailure, Lost, "the loss turns out to be a failure"},
	{Retrying, JobLateFailure, Retrying, ""},
	{Pending, JobLateFailure, Pending, ""},
	{Assigned, JobLateFailure, Assigned, ""},
	{Running, JobRefunded, Running, "a loss turned out to be part of an outage, a new checkpoint cleared all losses, or a failure was its worker's fault"},
	{Lost, JobRefunded, Lost, "also: a lost grant was returned"},
	{Retrying, JobRefunded, Retrying, ""},
	{Pending, JobRefunded, Pending, ""},
	{Assigned, JobRefunded, Assigned, ""},
	{Scheduled, JobMessageReceived, Scheduled, "a message was stored in an actor's mailbox"},
	{Pending, JobMessageReceived, Pending, ""},
	{Assigned, JobMessageReceived, Assigned, ""},
	{Running, JobMessageReceived, Running, ""},
	{Lost, JobMessageReceived, Lost, ""},
	{Retrying, JobMessageReceived, Retrying, ""},
	{Scheduled, JobMessageDelayed, Scheduled, "a message was stored for later"},
	{Pending, JobMessageDelayed, Pending, ""},
	{Assigned, JobMessageDelayed, Assigned, ""},
	{Running, JobMessageDelayed, Running, ""},
	{Lost, JobMessageDelayed, Lost, ""},
	{Retrying, JobMessageDelayed, Retrying, ""},
	{Running, JobMessagesRead, Running, "the current attempt confirmed messages"},
	{Running, JobStateSaved, Running, "the current attempt saved its state"},
	{Running, JobChildrenClaimed, Running, "the current attempt asked for children or delayed messages"},
	{Running, JobMessageReplied, Running, "the current attempt replied to a message, or rejected it"},
	{Scheduled, JobMessageReplied, Scheduled, "a persistent actor's owner skipped a message"},
	{Pending, JobMessageReplied, Pending, ""},
	{Assigned, JobMessageReplied, Assigned, ""},
	{Lost, JobMessageReplied, Lost, ""},
	{Retrying, JobMessageReplied, Retrying, ""},
	{Scheduled, JobStateSaved, Scheduled, "a new actor resumes from the state of another"},
	{Pending, JobStateSaved, Pending, ""},
	{Scheduled, JobMessagesDone, Scheduled, "a new actor continues the message numbers of another"},
	{Pending, JobMessagesDone, Pending, ""},
	{Running, JobMessagesDone, Running, "the current attempt gave up its oldest messages"},
	{Running, JobSignalRequested, Running, "its worker is asked to signal it"},
	{Running, JobExecRequested, Running, "its worker is asked to run a command beside it"},
	{Running, JobTurnsCommitted, Running, "a named actor's attempt committed turns"},
	{Scheduled, JobTurnsCommitted, Scheduled, "its owner skipped a message"},
	{Pending, JobTurnsCommitted, Pending, ""},
	{Assigned, JobTurnsCommitted, Assigned, ""},
	{Lost, JobTurnsCommitted, Lost, ""},
	{Retrying, JobTurnsCommitted, Retrying, ""},
	{Failed, JobTurnsCommitted, Failed, "its waiting messages were rejected"},
	{Canceled, JobTurnsCommitted, Canceled, ""},
	{Running, JobEffectsDelivered, Running, "the control plane delivered entries of a named actor's outbox"},
	{Scheduled, JobEffectsDelivered, Scheduled, ""},
	{Pending, JobEffectsDelivered, Pending, ""},
	{Assigned, JobEffectsDelivered, Assigned, ""},
	{Lost, JobEffectsDelivered, Lost, ""},
	{Retrying, JobEffectsDelivered, Retrying, ""},
	{Failed, JobEffectsDelivered, Failed, ""},
	{Canceled, JobEffectsDelivered, Canceled, ""},
	{Succeeded, JobEffectsDelivered, Succeeded, ""},
	{Scheduled, JobEvidence, Scheduled, "a completion was recorded but not applied, or its files arrived"},
	{Pending, JobEvidence, Pending, ""},
	{Assigned, JobEvidence, Assigned, ""},
	{Running, JobEvidence, Running, ""},
	{Lost, JobEvidence, Lost, ""},
	{Retrying, JobEvidence, Retrying, ""},
	{Succeeded, JobEvidence, Succeeded, ""},
	{Failed, JobEvidence, Failed, ""},
	{Canceled, JobEvidence, Canceled, ""},
	{Succeeded, JobFilesDeleted, Succeeded, "a user deleted its files to free space"},
	{Failed, JobFilesDeleted, Failed, ""},
	{Canceled, JobFilesDeleted, Canceled, ""},
	{Succeeded, JobShared, Succeeded, "its owner opened its files to its tenant"},
	{Failed, JobShared, Failed, ""},
	{Canceled, JobShared, Canceled, ""},
	{Succeeded, JobUnshared, Succeeded, "its owner made its files private again"},
	{Failed, JobUnshared, Failed, ""},
	{Canceled, JobUnshared, Canceled, ""},
}

// JobEventTypes lists every event type of a job, in the order of the table.
var JobEventTypes = []string{
	JobSubmitted, JobEligible, JobAssigned, JobStarted, JobReleased, JobLost, JobRetrying, JobReattached,
	JobAttemptFailed, JobPreempted, JobRequeued, JobSucceeded, JobFailed, JobCanceled,
	JobCancelRequested, JobPreemptRequested, JobHeld, JobUnheld, JobReprioritized, JobUnblocked, JobLateFailure, JobEvidence,
	JobMemberEnded, JobCheckpointed, JobCheckpointRefused, JobRefunded, JobFilesDeleted,
	JobSnoozed, JobMessageReceived, JobMessageReplied, JobMessagesDone, JobSignalRequested, JobExecRequested,
	JobSlept, JobMessageDelayed, JobMessagesRead, JobStateSaved, JobChildrenClaimed, JobEdited, JobLimitAnswered,
	JobTurnsCommitted, JobEffectsDelivered, JobShared, JobUnshared,
}

var jobNext = func() plain.Moves[State] {
	m := make(plain.Moves[State], len(JobTransitions))
	for _, t := range JobTransitions {
		m.Add(t.From, t.Event, t.To)
	}
	return m
}()

// NextState returns the state that follows event in state from, or false if [JobTransitions] has no such row. A
// submission has two possible next states; want chooses between them and is otherwise ignored.
func NextState(from State, event string, want State) (State, bool) {
	return jobNext.Next(from, event, want)
}
