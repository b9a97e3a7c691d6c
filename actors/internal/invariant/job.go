package invariant

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/patch"
)

// authorized checks that an event's principal was allowed to cause it. A worker reports on its own assignments,
// a client manages jobs, and the control plane causes all other events.
func (k *Checker) authorized(j *Job, by string, e *jobs.JobEvent) {
	a := &e.Attrs
	if j.Spec.Nodes != nil && e.Type != entropy.JobEvidence && e.Type != jobs.JobMemberEnded && a.AssignmentID != "" {
		k.authorizedCrew(j, by, e)
		return
	}
	workers := e.Type == jobs.JobStarted || e.Type == jobs.JobReattached || a.Outcome != "" || a.Cause == entropy.CauseReturned ||
		e.Type == entropy.JobReleased && (a.Cause == jobs.CauseRefused || a.Cause == jobs.CauseTransient)
	if workers {
		if m := j.assignment(a.AssignmentID); m == nil || string(m.Worker) != by {
			k.fail(authority, "%s: %s of %s was caused by %s", j.ID, e.Type, a.AssignmentID, by)
		}
		return
	}
	switch e.Type {
	case entropy.JobSubmitted, jobs.JobCancelRequested, jobs.JobHeld, jobs.JobUnheld, jobs.JobReprioritized, jobs.JobEdited:
		if forFailures := e.Type == jobs.JobHeld && (a.Reason != "" || a.Cause != ""); by != ByClient && !forFailures {
			k.fail(authority, "%s: %s was caused by %s", j.ID, e.Type, by)
		}
	}
}

// once checks that an operation is carried out only once.
func (k *Checker) once(j *Job, e *jobs.JobEvent) {
	if op := e.Attrs.Operation; op != "" {
		if k.done[op] {
			k.fail(operations, "%s: %s is done again by the repeat of operation %s", j.ID, e.Type, op)
		}
		k.done[op] = true
	}
}

// follow checks an event against the checker's independent model, and applies it there.
func (k *Checker) follow(j *Job, d *jobs.JobEvent) {
	a := &d.Attrs
	if a.Cause == entropy.CauseReturned {
		k.returned(j, d)
	}
	if (d.Type == jobs.JobCancelRequested || d.Type == jobs.JobHeld) && j.Fold.Granted() {
		k.conf.Reached(tally.GrantWithdrawn)
	}
	if a.Reason == jobs.ReasonUnstarted && a.Outcome != "" {
		j.acks-- // its worker has proof that it never began
	}
	switch d.Type {
	case entropy.JobSubmitted:
		if j.Submitted {
			k.fail(submitIdempotency, "%s was submitted twice", j.ID)
		}
		j.Submitted, j.Spec = true, *a.Spec
		if a.State == entropy.Pending {
			k.dependenciesMet(j, d.Type)
		}
	case jobs.JobEligible, jobs.JobUnblocked:
		k.dependenciesMet(j, d.Type)
	case entropy.JobAssigned:
		k.assigned(j, a)
	case jobs.JobStarted:
		k.acked(j, a)
	case entropy.JobReleased:
		if j.Live == nil || j.Live.ID != a.AssignmentID || j.Live.Acked {
			k.fail(leaseExclusivity, "%s: %s was released and is not the live assignment without ACK", j.ID, a.AssignmentID)
		}
		j.Live = nil
	case jobs.JobMemberEnded:
		k.memberEnded(j, a)
	case entropy.JobLost, jobs.JobAttemptFailed, jobs.JobPreempted, jobs.JobSnoozed:
		k.ended(j, d)
	case jobs.JobReattached:
		if m := k.mayReturn(j, a.AssignmentID, "reattached"); m != nil {
			m.counted, m.reattached, m.Acked, j.Live = "", true, true, m
			k.keyed(j, "given back")
		}
	case jobs.JobCancelRequested:
		j.CancelAsked = true
	case jobs.JobHeld, jobs.JobUnheld:
		j.followHold(d)
	case jobs.JobEdited:
		patch.Apply(&j.Spec, a.Spec, a.Clear)
	case jobs.JobLateFailure:
		if m := k.mayReturn(j, a.AssignmentID, foundFailed); m != nil {
			k.complete(j, a)
			m.counted = a.Counted
		}
	case entropy.JobRefunded:
		for _, m := range j.Assignments {
			if m.counted == jobs.CountLoss && (a.AssignmentID == "" || a.AssignmentID == m.ID) {
				m.counted = ""
			}
		}
	case entropy.JobEvidence:
		if a.Delivery == nil || a.Delivery.Pending && !a.Delivery.Recovered { // the arrival of files decides nothing
			k.evidence(j, a)
		}
	case entropy.JobSucceeded, entropy.JobFailed, entropy.JobCanceled:
		k.terminal(j, d)
	}
}

// dependenciesMet checks that a job's dependencies have ended with the required outcomes.
func (k *Checker) dependenciesMet(j *Job, what string) {
	for _, d := range j.Spec.After {
		if up := k.Job(d.Job); up.Ended == "" || d.On != jobs.OnEnd && d.NeedsSuccess() != (up.Ended == entropy.JobSucceeded) {
			k.fail(dependenciesKept, "%s: %s while it waits for %s (%q)", j.ID, what, d.Job, up.Ended)
		}
	}
}

func (k *Checker) assigned(j *Job, a *entropy.JobAttrs) {
	if j.Live != nil {
		k.fail(leaseExclusivity, "%s is assigned as %s while %s is live", j.ID, a.AssignmentID, j.Live.ID)
	}
	if attempts := len(j.Assignments) - j.returns; a.Attempt != attempts+1 {
		k.fail(leaseExclusivity, "%s: attempt %d after %d", j.ID, a.Attempt, attempts)
	}
	if j.assignment(a.AssignmentID) != nil {
		k.fail(leaseExclusivity, "%s: assignment %s is not new", j.ID, a.AssignmentID)
	}
	if j.Held {
		k.fail(heldStays, "%s is held and assigned as %s", j.ID, a.AssignmentID)
	}
	k.dependenciesMet(j, entropy.JobAssigned)
	j.Live = &Assignment{ID: a.AssignmentID, Worker: a.WorkerID, resources: a.Resources, gpus: a.GPUs}
	j.Assignments = append(j.Assignments, j.Live)
	if a.Grant.Slots > 0 {
		k.granted(j, a)
	}
	k.membersAssigned(j, a)
	k.fits(j, j.Live)
	k.keyed(j, "assigned")
	k.given(claimKey{a.WorkerID, a.Incarnation, a.ClaimSeq}, a.AssignmentID)
	for i, m := range j.Live.others {
		k.fits(j, m)
		k.given(claimKey{m.Worker, a.Members[i+1].Incarnation, a.Members[i+1].ClaimSeq}, m.ID)
	}
	k.eligible(j, a.WorkerID)
}

// eligible checks that the replayed job may start, and on this worker.
func (k *Checker) eligible(j *Job, w entropy.WorkerID) {
	if j.Fold.Held || j.Fold.Blocked {
		k.fail(heldStays, "%s is assigned though it is held (%t) or waits for others (%t)", j.ID, j.Fold.Held, j.Fold.Blocked)
	}
	if labels, ok := k.conf.Labels(w); !ok || !j.Spec.Matches(labels) || slices.Contains(j.Fold.Excluded, w) {
		k.fail(capacity, "%s is assigned to %s, which cannot or may not run it", j.ID, w)
	}
}

// fitsAmong checks that the leases of the selected jobs fit a worker's capacity. It ignores reattached leases:
// the scheduler did not place them, and the worker never released their resources.
func (k *Checker) fitsAmong(of *Assignment, counts func(*Job) bool) {
	w := k.Worker(of.Worker).Fold
	slots, kinds, used := 0, runners{}, make(entropy.Resources)
	gpus := make(map[int]entropy.Amount)
	add := func(m *Assignment) {
		if m.Worker != of.Worker || m.Ended || m.Vacated || m.Granted { // a grant may still be queued on the worker; see runsFit
			return
		}
		slots++
		for name, n := range m.resources {
			used[name] += n
		}
		for _, g := range m.gpus {
			if gpus[g.Index] += g.Amount; gpus[g.Index] > entropy.Unit || g.Index >= int(w.Resources[jobs.ResourceGPU]/entropy.Unit) {
				k.fail(capacity, "%s of GPU %d of %s are leased", gpus[g.Index], g.Index, w.ID)
			}
		}
	}
	for _, j := range k.order {
		if j.Live == nil || j.Live.reattached || !counts(j) {
			continue
		}
		if add(j.Live); j.Live.Worker == of.Worker && !j.Live.Ended {
			kinds.add(j)
		}
		for _, m := range j.Live.others {
			add(m)
		}
	}
	if slots -= kinds.seated(actorslots.Usable(w)); slots > w.Capacity() || !w.Resources.Fits(used) {
		k.fail(capacity, "%s has %d slots and %s; with %s, %d ordinary slots and %s are leased", w.ID, w.Slots, w.Resources, of.ID, slots, used)
	}
}

// keyed checks that no other job of a concurrency key has a lease.
func (k *Checker) keyed(j *Job, how string) {
	if j.Spec.ConcurrencyKey == "" {
		return
	}
	for _, o := range k.order {
		if o != j && o.Live != nil && o.Spec.ConcurrencyKey == j.Spec.ConcurrencyKey {
			k.fail(keyExclusive, "%s is %s while %s of the same key has a lease", j.ID, how, o.ID)
		}
	}
}

func (k *Checker) acked(j *Job, a *entropy.JobAttrs) {
	if j.Live == nil || j.Live.ID != a.AssignmentID || j.Live.Acked {
		k.fail(fencing, "%s: %s was ACKed and is not the live assignment", j.ID, a.AssignmentID)
		return
	}
	if j.Live.Worker != a.WorkerID {
		k.fail(fencing, "%s: %s was ACKed by %s and is assigned to %s", j.ID, a.AssignmentID, a.WorkerID, j.Live.Worker)
	}
	if j.Spec.Nodes != nil {
		k.allMembersAccepted(j)
	}
	j.Live.Acked, j.lastAcked = true, j.Live
	if j.acks++; j.acks > 1 && j.Spec.Retry.NoRetry {
		k.fail(noRetryAbsolute, "%s is not to be tried again, and %s is its second attempt that was ACKed", j.ID, a.AssignmentID)
	}
}

// ended records the end of an attempt that does not end the job.
func (k *Checker) ended(j *Job, d *jobs.JobEvent) {
	a := &d.Attrs
	if m := j.Live; d.Type == entropy.JobLost && m != nil && m.ID == a.AssignmentID && m.Granted && !m.Acked {
		k.lostGrant(j, a)
		return
	}
	if j.Live == nil || j.Live.ID != a.AssignmentID || !j.Live.Acked {
		k.fail(fencing, "%s: %s names %s, which is not the live and ACKed assignment", j.ID, d.Type, a.AssignmentID)
		return
	}
	k.concludes(j, a)
	if (d.Type == jobs.JobPreempted || d.Type == jobs.JobSnoozed) && a.Counted != "" || a.Cause == jobs.CauseContract && a.Counted != "" {
		k.fail(budgets, "%s: %s (%s) spends the budget of its %s", j.ID, d.Type, a.Cause, a.Counted)
	}
	j.Live.counted = a.Counted
	j.Live = nil
}

// foundFailed is the way to return that leaves the live attempt as it is.
const foundFailed = "found failed"

// mayReturn checks that an assignment whose lease has ended may still be reattached or deliver a result, and returns
// the assignment. The job may have a newer assignment that was not ACKed yet. mayReturn ends that one, unless the old
// assignment only reports a late failure.
func (k *Checker) mayReturn(j *Job, id entropy.AssignmentID, how string) *Assignment {
	m := j.assignment(id)
	switch {
	case j.Spec.Nodes != nil:
		k.fail(lateMember, "%s runs on several hosts, and %s was %s after its end", j.ID, id, how)
		return nil
	case m != nil && m.Decided:
		k.fail(oneTerminal, "%s: %s was %s after its completion was decided", j.ID, id, how)
		return nil
	case m == nil || m != j.lastAcked || m == j.Live:
		k.fail(fencing, "%s: %s was %s and is not the last that was ACKed", j.ID, id, how)
		return nil
	case j.Live != nil && how != foundFailed:
		j.Live = nil
	}
	return m
}

// concludes records the end of the live attempt. A single-node attempt ends with its completion, and a
// multi-node attempt once all its members have ended.
func (k *Checker) concludes(j *Job, a *entropy.JobAttrs) {
	if j.Spec.Nodes != nil {
		k.allMembersEnded(j, a)
		return
	}
	k.complete(j, a)
}

// complete notes that a completion was applied, if the event came from one.
func (k *Checker) complete(j *Job, a *entropy.JobAttrs) {
	if a.Outcome == "" {
		return
	}
	m := j.assignment(a.AssignmentID)
	if m.Decided {
		k.fail(oneTerminal, "%s: a completion of %s was accepted twice", j.ID, m.ID)
	}
	m.Decided = true
	if executed := k.executed[completionKey{a.SpoolID, a.CompletedSeq}]; executed != a.AssignmentID {
		k.fail(fencing, "%s: the result of %s was accepted for %s", j.ID, executed, a.AssignmentID)
	}
}

func (k *Checker) evidence(j *Job, a *entropy.JobAttrs) {
	m := j.assignment(a.AssignmentID)
	if m == nil || m.Decided {
		k.fail(oneTerminal, "%s: evidence about %s, which is unknown or was decided before", j.ID, a.AssignmentID)
		return
	}
	m.Decided = true
}

func (k *Checker) terminal(j *Job, d *jobs.JobEvent) {
	a := &d.Attrs
	j.Ended = d.Type
	k.open--
	switch {
	case a.AssignmentID == "" && d.Type == entropy.JobSucceeded:
		k.fail(fencing, "%s succeeded without an assignment", j.ID)
	case a.AssignmentID == "":
		if j.Live != nil && j.Live.Acked && j.Spec.Nodes != nil {
			k.allMembersEnded(j, a)
		}
	case j.Live != nil && j.Live.ID == a.AssignmentID:
		if !j.Live.Acked {
			k.fail(fencing, "%s ended by %s, which was not ACKed", j.ID, a.AssignmentID)
		}
		k.concludes(j, a)
		j.Live.counted = a.Counted
	default:
		if m := k.mayReturn(j, a.AssignmentID, "given a late result"); m != nil {
			k.complete(j, a)
			m.counted = a.Counted
		}
		if j.Spec.Disconnect.LateResult == jobs.LateDiscard {
			k.fail(contractKept, "%s discards late results and ended by one", j.ID)
		}
	}
	j.Live = nil
}
