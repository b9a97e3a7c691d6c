package invariant

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// granted checks a job that was assigned as a grant, which lets the worker start it without an ACK. Only some kinds of
// job may be assigned that way.
func (k *Checker) granted(j *Job, a *entropy.JobAttrs) {
	k.conf.Reached(tally.Granted)
	j.Live.Granted, k.Worker(a.WorkerID).granted = true, true
	s := &j.Spec
	if a.Attempt > 1 || s.Retry.NoRetry || s.Retry.MaxLosses == 1 || s.ConcurrencyKey != "" || s.NotAfter != nil || s.Nodes != nil ||
		s.Disconnect.Worker == jobs.DisconnectStop || s.Disconnect.LateResult == jobs.LateDiscard || len(a.GPUs) > 0 || j.InTree() {
		k.fail(startAfterDurable, "%s must wait for its ACK, and is granted as %s", j.ID, a.AssignmentID)
	}
}

// returned records that a worker gave back a job without starting it, which does not count as an attempt. That is
// allowed for a grant (an assignment that may start without an ACK), and for the first assignment of a job that was put
// on hold.
func (k *Checker) returned(j *Job, d *jobs.JobEvent) {
	m := j.assignment(d.Attrs.AssignmentID)
	if m == nil || !m.Granted && j.Fold.Attempt != 1 || m.starts > 0 || m != j.Assignments[len(j.Assignments)-1] {
		k.fail(startAfterDurable, "%s: %s counts as returned, and has started or is not its newest grant", j.ID, d.Attrs.AssignmentID)
		return
	}
	if k.conf.Reached(tally.GrantReturned); d.Type == entropy.JobRefunded {
		k.conf.Reached(tally.LostGrantReturned)
	}
	j.returns++
	j.lastAcked = nil
}

// lostGrant handles an expired lease of a job that its worker could start without an ACK (a grant), and had not
// reported as started. The job may have run anyway, so a late result is still accepted.
func (k *Checker) lostGrant(j *Job, a *entropy.JobAttrs) {
	if k.conf.Reached(tally.GrantLost); j.Live.starts > 0 {
		k.conf.Reached(tally.StartedGrantLost)
	}
	if a.Counted != "" {
		k.fail(budgets, "%s: the loss of the grant %s spends the budget of its %s", j.ID, a.AssignmentID, a.Counted)
	}
	j.lastAcked, j.Live = j.Live, nil
}

// Withdrawn records that the control plane has confirmed a cancel or hold of the job. From then on, no worker may start
// the job, even if it was allowed to start it without an ACK.
func (k *Checker) Withdrawn(j *Job) {
	if j.Live != nil {
		j.Live.withdrawn = true
	}
}

// grantStarts checks that a worker may start a job from its local queue (a grant), which needs no ACK.
func (k *Checker) grantStarts(r *Run, m *Assignment) {
	switch j := k.Job(r.Assignment.JobID); {
	case m.withdrawn:
		k.fail(heldStays, "%s starts %s after its cancel or hold was answered", r.Worker, j.ID)
	case j.Live != m:
		k.fail(leaseExclusivity, "%s starts the grant %s of %s after its lease", r.Worker, m.ID, j.ID)
	case r.Assignment.Attempt != 1:
		k.fail(leaseExclusivity, "%s starts the grant of %s as attempt %d", r.Worker, j.ID, r.Assignment.Attempt)
	}
}

// Planned returns the unfinished runs that have held their lease without interruption. Only those must fit their
// workers, because the planner may give a run's capacity to another job once its lease ends.
func (k *Checker) Planned() (runs []*Run) {
	for _, r := range k.runs {
		if m := k.Job(r.Assignment.JobID).Live; !r.Over() && m != nil && m.ID == r.Assignment.AssignmentID && !m.reattached {
			runs = append(runs, r)
		}
	}
	return runs
}

// runsFit checks that the jobs actually running on a worker fit its slots and resources. It is used for workers that
// queue jobs locally (grants), because those hold more leases than they can run at once.
func (k *Checker) runsFit(w *jobs.Worker) {
	slots, kinds, used := 0, runners{}, entropy.Resources{}
	for _, r := range k.Planned() {
		if r.Worker == w.ID {
			slots++
			kinds.add(k.Job(r.Assignment.JobID))
			for name, n := range r.Assignment.Resources {
				used[name] += n
			}
		}
	}
	if slots -= kinds.seated(actorslots.Of(w)); slots > w.Slots || !w.Resources.Fits(used) {
		k.fail(capacity, "%s has %d slots and %s, and runs %d jobs with %s", w.ID, w.Slots, w.Resources, slots, used)
	}
}

// runners counts the runners on a worker by tenant and kind.
type runners map[[2]string]int

func (c runners) add(j *Job) {
	if kind := j.Fold.RunnerOf(); kind != "" {
		c[[2]string{j.Fold.TenantName(), kind}]++
	}
}

// seated returns how many of them fit into the given number of actor slots.
func (c runners) seated(actorSlots int) (n int) {
	for _, count := range c {
		n += min(count, actorslots.PerKind(actorSlots))
	}
	return min(n, actorSlots)
}
