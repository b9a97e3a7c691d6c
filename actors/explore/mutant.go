package explore

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Mutant disables one safeguard, to show that the explorer detects its absence.
type Mutant string

// The mutants. The zero Mutant disables nothing.
const (
	NoFencing           Mutant = "no-fencing"            // a completion counts for whatever assignment is live
	DuplicateCompletion Mutant = "duplicate-completion"  // a repeated completion is decided again
	DoubleAssign        Mutant = "double-assign"         // a leased job is assigned
	ForgottenEndsStop   Mutant = "forgotten-ends-stop"   // a delayed registration ends the lease of a running job with the stop policy
	GossipEndsStop      Mutant = "gossip-ends-stop"      // gossip ends the lease of a running job with the stop policy
	NoRetryIgnored      Mutant = "no-retry-ignored"      // a no-retry job is tried again
	DependencyOnFailure Mutant = "dependency-on-failure" // a failed job releases those that wait for its success
	IdentityFromBody    Mutant = "identity-from-body"    // a message is assumed to come from the assignment's owner
)

// Mutants lists every mutant.
var Mutants = []Mutant{NoFencing, DuplicateCompletion, DoubleAssign, ForgottenEndsStop, GossipEndsStop, NoRetryIgnored, DependencyOnFailure, IdentityFromBody}

// mutate alters the job and the command so that Decide behaves as if the safeguard were missing.
func (m Mutant) mutate(j *entropy.Job, cmd jobs.JobCommand) (*entropy.Job, jobs.JobCommand) {
	if m == "" {
		return j, cmd
	}
	switch c := cmd.(type) {
	case jobs.Complete:
		if l := j.Lease; m == NoFencing && l != nil && l.Acked {
			c.AssignmentID, c.WorkerID = l.AssignmentID, l.WorkerID
			return j, c
		}
		if t := attempt(j, c.AssignmentID); m == DuplicateCompletion && t != nil && t.Answer == jobs.VerdictAccepted {
			n := j.Clone()
			n.State, n.Lease, n.LastAcked = entropy.Lost, nil, c.AssignmentID
			again := attempt(n, c.AssignmentID)
			again.End, again.Answer = entropy.EndLost, ""
			return n, c
		}
	case jobs.Assign:
		if m == DoubleAssign && j.State == entropy.Assigned {
			n := j.Clone()
			n.State, n.Lease = entropy.Pending, nil
			return n, c
		}
	case jobs.EndLease:
		n := j.Clone()
		switch {
		case m == ForgottenEndsStop && c.Cause == jobs.CauseForgotten, m == GossipEndsStop && c.Cause == jobs.CauseWorkerLost:
			n.Spec.Disconnect.Worker, c.Before = jobs.DisconnectContinue, 0
			return n, c
		case m == NoRetryIgnored:
			n.Spec.Retry.NoRetry = false
			return n, c
		}
	}
	return j, cmd
}

// unmutate returns the job to which the decided events are applied. If the mutation changed the job's state, that is
// the mutated job, because the original would reject the events. Otherwise it is the original, whose spec is unaltered.
func (m Mutant) unmutate(j, mutated *entropy.Job) *entropy.Job {
	if mutated.State == j.State {
		return j
	}
	return mutated
}

// identify replaces a command's sender with the assignment's owner if m is IdentityFromBody.
func (m Mutant) identify(j *entropy.Job, cmd jobs.JobCommand) jobs.JobCommand {
	if m != IdentityFromBody {
		return cmd
	}
	owner := func(id entropy.AssignmentID) entropy.WorkerID { return attempt(j, id).WorkerID }
	switch c := cmd.(type) {
	case jobs.Ack:
		c.WorkerID = owner(c.AssignmentID)
		return c
	case jobs.GiveBack:
		c.WorkerID = owner(c.AssignmentID)
		return c
	case jobs.Complete:
		c.WorkerID = owner(c.AssignmentID)
		return c
	case jobs.Reattach:
		c.WorkerID = owner(c.AssignmentID)
		return c
	}
	return cmd
}

func attempt(j *entropy.Job, id entropy.AssignmentID) *entropy.Attempt {
	i := slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return t.AssignmentID == id })
	if i < 0 {
		return nil
	}
	return &j.Attempts[i]
}
