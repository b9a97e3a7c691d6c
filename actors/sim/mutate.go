package sim

import (
	"cmp"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// mutate alters the job and the command so that Decide behaves as if the mutant's safeguard were missing.
func (w *world) mutate(j *entropy.Job, cmd jobs.JobCommand) (*entropy.Job, jobs.JobCommand) {
	if w.cfg.Mutant == "" {
		return j, cmd
	}
	switch m := cmd.(type) {
	case jobs.Complete:
		return w.mutateComplete(j, m)
	case jobs.Submit:
		if w.mutant(OtherBody) && j.State != "" {
			m.SpecHash = j.SpecHash
		}
		return j, m
	case jobs.Ack:
		if w.mutant(LateJoin) && j.LiveMember(m.AssignmentID) != nil {
			c := j.Clone()
			live := attemptOf(c, c.Lease.AssignmentID)
			live.Members = slices.Clone(live.Members)
			live.Members[live.Member(m.AssignmentID)].End = ""
			return c, m
		}
	case jobs.Assign:
		if w.mutant(DoubleAssign) && j.State == entropy.Assigned {
			c := j.Clone()
			c.State, c.Lease = entropy.Pending, nil
			return c, m
		}
		if w.mutant(HeldAssigned) && j.Held {
			c := j.Clone()
			c.Held = false
			return c, m
		}
	case jobs.EndLease:
		if w.mutant(RegisterTwice) && m.Cause == jobs.CauseForgotten || w.mutant(GossipFreesKey) && m.Cause == jobs.CauseWorkerLost {
			c := j.Clone()
			c.Spec.Disconnect.Worker = jobs.DisconnectContinue
			return c, m
		}
		if w.mutant(NoRetryIgnored) && j.Spec.Retry.NoRetry {
			c := j.Clone()
			c.Spec.Retry.NoRetry = false
			return c, m
		}
	}
	return j, cmd
}

func (w *world) mutateComplete(j *entropy.Job, m jobs.Complete) (*entropy.Job, jobs.JobCommand) {
	t := attemptOf(j, m.AssignmentID)
	switch w.cfg.Mutant {
	case NoFencing:
		if l := j.Lease; l != nil && l.Acked && l.AssignmentID != m.AssignmentID {
			m.AssignmentID, m.WorkerID = l.AssignmentID, l.WorkerID
		}
	case LateAfterAck:
		if t != nil && t.End == entropy.EndLost && t.Answer == "" && j.Lease != nil && j.Lease.Acked {
			return asLost(j, m.AssignmentID), m
		}
	case DuplicateCompletion:
		if t != nil && t.Answer == jobs.VerdictAccepted {
			return asLost(j, m.AssignmentID), m
		}
	case BudgetOffByOne:
		return moreFailures(j), m
	}
	return j, m
}

// unmutate returns the job to which the decided events are applied. Normally that is the original j, which has the true
// spec. If mutate changed the job's state, j would reject the events, so the mutated job is used.
func (w *world) unmutate(j, mutated *entropy.Job, d *jobs.Decision) *entropy.Job {
	if first := &d.Events[0]; w.mutant(PreemptionCounted) && first.Type == jobs.JobPreempted {
		first.Attrs.Counted = jobs.CountLoss
	}
	if mutated == j || mutated.State == j.State {
		return j
	}
	return mutated
}

func attemptOf(j *entropy.Job, id entropy.AssignmentID) *entropy.Attempt {
	i := slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return t.AssignmentID == id })
	if i < 0 {
		return nil
	}
	return &j.Attempts[i]
}

// asLost returns j as if the assignment had been lost a moment ago and nothing
// had come after it.
func asLost(j *entropy.Job, id entropy.AssignmentID) *entropy.Job {
	c := j.Clone()
	c.State, c.Lease, c.LastAcked = entropy.Lost, nil, id
	t := attemptOf(c, id)
	t.End, t.Answer = entropy.EndLost, ""
	return c
}

func moreFailures(j *entropy.Job) *entropy.Job {
	c := j.Clone()
	c.Spec.Retry.MaxAttempts = cmp.Or(c.Spec.Retry.MaxAttempts, jobs.DefaultMaxAttempts)
	c.Spec.Retry.MaxAttempts++
	return c
}
