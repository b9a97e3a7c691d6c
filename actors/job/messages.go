package job

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Command applies a command to the job. The reply is an [Outcome].
type Command struct {
	Cmd       jobs.JobCommand
	Operation *core.OperationRecord // recorded with the events, or alone when nothing changes
	Fresh     bool                  // the ID was just generated, so skip the check for an existing job
}

// Outcome is the reply to a [Command]. It holds the decision and the job's resulting state.
type Outcome struct {
	Job      *entropy.Job // shared; must not be modified
	Decision jobs.Decision
}

// Offer asks the job to take a lease. Send it with Tell. The actor calls Answer and sends the result to ReplyTo.
// Answer gets the job's current state, or nil if that is unknown, and an error unless the lease is durable.
type Offer struct {
	jobs.Assign
	ReplyTo es.Ref
	Answer  func(id entropy.JobID, j *entropy.Job, err error) any
}

// Preview asks what assignment the job would get, without recording anything, so that a worker can prefetch the job.
// The answer is an *[jobs.Assignment], or nil if the job cannot be prefetched.
type Preview struct{ jobs.Assign }

// Renew reports that a worker's heartbeat listed an assignment. Send it with Tell. Unless the assignment simply
// continues, the actor calls Answer with its verdict and sends the result to ReplyTo.
type Renew struct {
	entropy.Held
	WorkerID    entropy.WorkerID
	Incarnation uint64
	At          time.Duration // when the heartbeat was read, by Config.Listening
	ReplyTo     es.Ref
	Answer      func(a entropy.AssignmentID, v jobs.Verdict, stop entropy.Reason) any
}

// MayAccept asks whether a completion of an assignment could still be accepted.
// The answer is nil, or an error with CodeSuperseded, CodeForbidden or CodeNotFound.
type MayAccept struct {
	AssignmentID entropy.AssignmentID
	WorkerID     entropy.WorkerID
}

// Revive brings a leased job back after a restart of the control plane. RenewedAt is the value of Config.Listening at
// its worker's last known heartbeat.
type Revive struct {
	RenewedAt time.Duration
	Members   map[entropy.AssignmentID]time.Duration // RenewedAt for each member of a multi-node job
	SeenAt    map[entropy.AssignmentID]time.Time     // the last heartbeat of each assignment's worker, by the wall clock
}
