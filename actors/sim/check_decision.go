package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// decided checks a decision about a job before it is written.
func (k *checker) decided(j *entropy.Job, cmd jobs.JobCommand, d *jobs.Decision) {
	m := k.timesOf(k.Job(j.ID))
	switch x := cmd.(type) {
	case jobs.EndLease:
		k.leaseEnds(j, &x)
	case jobs.Complete:
		k.completed(j, &x, d)
	case jobs.GiveBack:
		if x.NobodyLeft {
			k.w.tally[RefusedByAll]++
		}
	case jobs.Wake:
		k.woken(m, j, d)
	}
	first, last := &d.Events[0], &d.Events[len(d.Events)-1]
	if l := j.Lease; l != nil && l.AssignmentID != first.Attrs.AssignmentID &&
		(first.Type == jobs.JobReattached || first.Attrs.Late && first.Type != entropy.JobEvidence) {
		k.w.tally[SuccessorRevoked]++
	}
	if at := last.Attrs.RetryAt; at != nil {
		m.backoff, m.backoffFrom = at.Sub(last.TS), k.w.now
	}
	switch first.Type {
	case jobs.JobEligible, entropy.JobSubmitted:
		m.queuedFrom = k.w.now
	case jobs.JobUnheld:
		if j.State == entropy.Pending { // in other states its queue time does not restart
			m.queuedFrom = k.w.now
		}
	}
}

func (k *checker) completed(j *entropy.Job, m *jobs.Complete, d *jobs.Decision) {
	t := k.w.tally
	switch e := &d.Events[len(d.Events)-1]; {
	case d.Verdict == jobs.VerdictSuperseded:
		t[StaleRefused]++
	case e.Type == jobs.JobLateFailure || e.Type == entropy.JobFailed && e.Attrs.Late:
		t[LateFailure]++
	case e.Attrs.Late && e.Type != entropy.JobEvidence:
		t[LateAccepted]++
	case e.Type == jobs.JobPreempted:
		t[PreemptedGone]++
	case j.PreemptRequested && m.Outcome != jobs.OutcomeStopped:
		t[PreemptBeaten]++
	}
	if m.Reason == entropy.ReasonContract {
		t[StoppedByContract]++
	}
}

// woken checks a timer's decision. A relative delay must have lasted its full length in true time, unless a restart
// intervened. An absolute time must not fire just after the wall clock was stepped.
func (k *checker) woken(m *jobTimes, j *entropy.Job, d *jobs.Decision) {
	const tolerance = 10 * time.Millisecond
	now := k.w.now
	e := &d.Events[0]
	switch {
	case j.State == entropy.Lost && j.RetryAt != nil:
		if e.Attrs.Reason != entropy.ReasonDeadline { // the deadline ends any wait
			k.checkReassignAfter(j)
		}
	case j.State == entropy.Lost:
		k.w.tally[NoRetryWaited]++
	case e.Type == jobs.JobRequeued && m.backoffFrom >= k.startedAt && now-m.backoffFrom < m.backoff-tolerance:
		k.w.fail(Clocks, "%s is tried again after %s, its backoff is %s", j.ID, now-m.backoffFrom, m.backoff)
	case e.Attrs.Reason == entropy.ReasonQueueTimeout && m.queuedFrom >= k.startedAt && now-m.queuedFrom < j.Spec.QueueTimeout.D()-tolerance:
		k.w.fail(Clocks, "%s is given up after %s in the queue, its timeout is %s", j.ID, now-m.queuedFrom, j.Spec.QueueTimeout)
	}
	named := e.Type == jobs.JobEligible || e.Attrs.Reason == entropy.ReasonDeadline
	stepped := k.w.steppedAt
	differs := k.w.wall().Sub(k.w.ctl.clock.at(now)).Abs() > drift // the step may have been undone before it was noticed
	if named && stepped > k.startedAt && now-stepped < settleTime && differs {
		k.w.fail(ClockSettles, "%s: %s only %s after the clock was set", j.ID, e.Type, now-stepped)
	}
}

// checkReassignAfter checks that a silent worker kept its job for ReassignAfter. Time in which the control plane was
// down or paused does not count.
func (k *checker) checkReassignAfter(j *entropy.Job) {
	const tolerance = 10 * time.Millisecond
	k.w.tally[SilentGivenUp]++
	t, after := j.Awaited(), j.Spec.Disconnect.ReassignAfter.D()
	silence := k.listened() - k.renewedAt[k.Assignment(j.ID, t.AssignmentID)]
	if k.w.ctl.silence(t.WorkerID) > 0 && silence < after-tolerance {
		k.w.fail(ContractKept, "%s is given away after %s of its worker's silence, it is to wait for %s", j.ID, silence, after)
	}
}

// leaseEnds checks that an expired lease lasted its full TTL. Time in which the control plane was down or paused does
// not count.
func (k *checker) leaseEnds(j *entropy.Job, m *jobs.EndLease) {
	l := j.Lease
	if m.Cause != jobs.CauseLeaseExpired || l == nil {
		return
	}
	const tolerance = 10 * time.Millisecond
	a := k.Assignment(j.ID, m.AssignmentID)
	if since := k.listened() - k.renewedAt[a]; l.Acked && since < l.TTL.D()-tolerance {
		k.w.fail(ListeningTime, "the lease of %s %s ended %s of listening time after its renewal, its TTL is %s", j.ID, l.AssignmentID, since, l.TTL)
	}
	if k.Executing(m.AssignmentID) {
		k.w.tally[ExpiredAlive]++
	}
}

// picked checks the planner's choices: no job overtakes an earlier one with the same requirements, and no job goes to
// a draining or quarantined worker.
func (k *checker) picked(c *control, w *jobs.Worker, chosen []planner.Choice) {
	if len(chosen) == 0 {
		return
	}
	if m := k.Worker(w.ID).Fold; m.Draining || m.Quarantined {
		k.w.fail(DrainKept, "%s takes no work and is given %s", w.ID, chosen[0].ID)
	}
	if own, _ := orders(c.planner); own || k.w.shape.reserves || k.w.shape.preempts { // custom orders and reservations may overtake
		return
	}
	taken := make(map[entropy.JobID]bool, len(chosen))
	for i := range chosen {
		taken[chosen[i].ID] = true
	}
	free := c.free()
	for i := range chosen {
		j := c.jobs[chosen[i].ID].job
		if v := &k.w.policy; c.now().Sub(*j.EligibleAt) >= v.ReserveAfterOrDefault() {
			continue // a worker may have been reserved for it
		}
		for _, q := range free {
			if k.w.cfg.Ahead && q.Priority() <= j.Priority() {
				continue // another worker may have prefetched q
			}
			if !taken[q.ID] && !c.jobs[q.ID].granting && key(&k.w.policy, q) < key(&k.w.policy, j) &&
				sameDemand(&q.Spec, &j.Spec, k.w.policy.Gates) && !q.Excludes(w.ID) && !slices.Contains(q.FailedOn(), w.ID) {
				k.w.fail(Order, "%s (priority %d) is given to %s before %s (priority %d), which has waited longer for its priority",
					j.ID, j.Priority(), w.ID, q.ID, q.Priority())
			}
		}
	}
}

// sameDemand reports whether two jobs have the same requirements for the purpose of scheduling order.
func sameDemand(a, b *entropy.JobSpec, gates []service.Gate) bool {
	return a.Queue == b.Queue && a.Tenant == b.Tenant && (a.Priority == b.Priority || len(gates) == 0) && a.ConcurrencyKey == "" && b.ConcurrencyKey == "" &&
		a.Handler == b.Handler && maps.Equal(a.Require, b.Require) && maps.Equal(a.Resources, b.Resources) && len(a.AnyOf)+len(b.AnyOf) == 0 &&
		a.Nodes == nil && b.Nodes == nil
}
