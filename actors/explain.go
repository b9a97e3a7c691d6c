package actors

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// withReassignTime returns a copy of a lost job whose RetryAt is the time at which the job will be reassigned. Periods
// in which the control plane could not receive heartbeats postpone that time. Other jobs are returned unchanged.
func (s *System) withReassignTime(j *entropy.Job) *entropy.Job {
	t := j.Awaited()
	if t == nil || j.RetryAt == nil {
		return j
	}
	at := j.ReassignAt(s.registry.Silence(t.WorkerID, s.listening.Now()), s.clock.Now())
	c := *j
	c.RetryAt = &at
	return &c
}

// withProgress returns a running job with its latest reported progress.
func (s *System) withProgress(j *entropy.Job) *entropy.Job {
	if j.State != entropy.Running || j.Lease == nil {
		return j
	}
	told := s.registry.Told(j.Lease.WorkerID, j.Lease.AssignmentID)
	if told.Progress == nil && told.SaveSchedule == nil {
		return j
	}
	c := *j
	c.Progress, c.SaveSchedule = told.Progress, told.SaveSchedule
	return &c
}

// Explain implements entropy.Service. It explains a job from its state and, if it is queued, adds the
// scheduler's reasons.
func (s *System) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	j, err := s.jobs.FindJob(ctx, id)
	if err != nil {
		return entropy.Explanation{}, err
	}
	if j.Version == 0 && j.State == entropy.Pending {
		return explainUnmade(j, s.clock.Now()), nil
	}
	x := s.withReassignTime(j).Explain(s.clock.Now())
	if l := j.Lease; l != nil && j.State == entropy.Running && len(x.Causes) == 0 {
		x.During(s.registry.Told(l.WorkerID, l.AssignmentID).Phase, l.WorkerID)
	}
	if h, _ := s.turns.Whereabouts(ctx, j); h.Text != "" {
		x.Summary, x.Causes = h.Text, append([]jobs.Hurdle{h}, x.Causes...)
	}
	s.explainEvacuation(j, &x)
	s.explainLoan(j, &x)
	s.explainBatch(j, &x)
	if err := s.explainMembers(ctx, j, &x); err != nil {
		return entropy.Explanation{}, err
	}
	s.explainRoom(j, &x)
	s.explainDependencyRoom(j, &x)
	s.explainLease(j, &x)
	s.explainUnfit(j, &x)
	s.explainFailedChild(ctx, j, &x)
	for i := range x.Causes {
		if x.Causes[i].Code == jobs.HurdleRetrySlot {
			x.Causes[i].Fix = s.retries.of(j).raiseLimitCommand(j.QueueName())
		}
	}
	if j.State != entropy.Pending || j.Held {
		return x, nil
	}
	v, err := s.scheduler.Ask(ctx, scheduler.Explain{ID: id}).Await(ctx)
	if err != nil {
		return entropy.Explanation{}, err
	}
	why := v.(*scheduler.Explained)
	x.Never = why.Never
	x.Causes = append(x.Causes, why.Hurdles...)
	if j.Parent() != "" {
		if err := s.explainDeadlock(ctx, j, &x); err != nil {
			return entropy.Explanation{}, err
		}
	}
	if len(x.Causes) > 0 {
		x.Summary = x.Causes[0].Text
	}
	return x, nil
}

// explainLease updates the summary of a running job in two cases: its worker has stopped responding but the lease has
// not expired yet, or the lease is too short to survive a failover of the control plane.
func (s *System) explainLease(j *entropy.Job, x *entropy.Explanation) {
	if j.State != entropy.Running || j.Lease == nil || len(x.Causes) > 0 {
		return
	}
	if w, _ := s.registry.Info(j.Lease.WorkerID); w.State == jobs.WorkerLost && j.Spec.Nodes == nil {
		left := max(0, j.Lease.TTL.D()-s.registry.Silence(w.ID, s.listening.Now())).Round(time.Second)
		x.Summary = fmt.Sprintf("its worker %s is not responding; the job may still run there until its lease of %s ends in %s", w.ID, j.Lease.TTL, left)
		return
	}
	if j.Spec.Disconnect.Worker == jobs.DisconnectStop && j.Lease.TTL.D() < s.minLeaseTTL(&j.Spec) {
		x.Summary += fmt.Sprintf("; it keeps the lease of %s that it started with, so a failover may stop it", j.Lease.TTL)
	}
}

// explainUnfit adds a note to x if the job is running or lost and its worker has reported a fault, such as a full disk.
func (s *System) explainUnfit(j *entropy.Job, x *entropy.Explanation) {
	if t := j.LastAttempt(); t != nil && (j.State == entropy.Running || j.State == entropy.Lost) {
		w, _ := s.registry.Info(t.WorkerID)
		if w.State == jobs.WorkerAlive && w.Unfit != "" {
			x.Notes = append(x.Notes, fmt.Sprintf("its worker %s is unfit: %s", w.ID, w.Unfit))
		}
		if w.State == jobs.WorkerAlive && len(w.StuckMounts) > 0 {
			x.Notes = append(x.Notes, fmt.Sprintf("on its worker %s, %s does not respond; if the job uses it, it hangs until the server is back",
				w.ID, human.Some(w.StuckMounts, 5)))
		}
	}
}

// explainUnmade explains an array member that has not been created yet. Only commands on the whole array affect
// such a member.
func explainUnmade(j *entropy.Job, now time.Time) entropy.Explanation {
	x := j.Explain(now)
	h := jobs.Hurdle{Code: jobs.HurdleDependency, Text: behindMembers}
	if j.Held {
		h = jobs.Hurdle{Code: jobs.HurdleHeld, Text: "its array is held", Fix: "entropy release " + string(j.Spec.Array.Of)}
	}
	x.Summary, x.Causes = h.Text, []jobs.Hurdle{h}
	return x
}
