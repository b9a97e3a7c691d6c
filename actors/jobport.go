package actors

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/fleet"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// jobPort connects the scheduler and the sessions with the job actors, so that their packages need not import
// each other.
type jobPort struct{ s *System }

var (
	_ scheduler.Jobs = (*jobPort)(nil)
	_ fleet.Jobs     = (*jobPort)(nil)
	_ fleet.Claims   = (*jobPort)(nil)
)

// replyTimeout is the timeout for a reply from a job actor or the scheduler. An actor that crashed may never
// reply.
const replyTimeout = 30 * time.Second

// Offer implements scheduler.Jobs.
func (p *jobPort) Offer(id entropy.JobID, lease jobs.Assign, claim uint64, replyTo es.Ref) {
	p.s.jobs.Tell(string(id), &job.Offer{Assign: lease, ReplyTo: replyTo,
		Answer: func(id entropy.JobID, j *entropy.Job, err error) any {
			return &scheduler.Answer{Claim: claim, ID: id, Job: j, Err: err}
		}})
}

// Preempt implements scheduler.Jobs.
func (p *jobPort) Preempt(id entropy.JobID, cmd jobs.Preempt) {
	p.s.jobs.Tell(string(id), &job.Command{Cmd: cmd})
}

// Look implements scheduler.Jobs.
func (p *jobPort) Look(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return p.s.cfg.Journal.Job(ctx, id)
}

// Renew implements fleet.Jobs.
func (p *jobPort) Renew(h entropy.Held, w *jobs.Worker, at time.Duration, replyTo es.Ref) {
	p.s.jobs.Tell(string(h.JobID), &job.Renew{Held: h, WorkerID: w.ID, Incarnation: w.Incarnation, At: at, ReplyTo: replyTo,
		Answer: func(a entropy.AssignmentID, v jobs.Verdict, stop entropy.Reason) any {
			return &fleet.Verdict{AssignmentID: a, Verdict: v, Stop: stop}
		}})
}

// Reattach implements fleet.Jobs.
func (p *jobPort) Reattach(ctx context.Context, h entropy.Held, w *jobs.Worker) (jobs.Verdict, entropy.Reason, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	out, err := p.s.jobs.Command(ctx, h.JobID, &job.Command{Cmd: jobs.Reattach{AssignmentID: h.AssignmentID, WorkerID: w.ID,
		Incarnation: w.Incarnation, TTL: p.s.cfg.LeaseTTL}})
	if err != nil {
		return "", "", err
	}
	return out.Decision.Verdict, out.Decision.Stop, nil
}

// EndLease implements fleet.Jobs.
func (p *jobPort) EndLease(ctx context.Context, id entropy.JobID, end jobs.EndLease) error {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	_, err := p.s.jobs.Command(ctx, id, &job.Command{Cmd: end})
	return err
}

// Leased implements fleet.Jobs.
func (p *jobPort) Leased(ctx context.Context, w entropy.WorkerID) ([]entropy.Held, error) {
	leased, err := p.s.cfg.Journal.Leases(ctx, w)
	return append(append(leased, p.s.lost.of(w)...), p.s.members.of(w)...), err
}

// Live implements fleet.Jobs.
func (p *jobPort) Live(ctx context.Context, h entropy.Held) (*entropy.Job, error) {
	j, err := p.s.cfg.Journal.Job(ctx, h.JobID)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, nil
	}
	if err != nil || !j.Holds(h.AssignmentID) {
		return nil, err
	}
	return j, nil
}

// LastClaim implements fleet.Jobs.
func (p *jobPort) LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error) {
	incarnation, seq, items, err = p.s.cfg.Journal.LastClaim(ctx, w)
	if err == nil {
		incarnation, seq, items = p.s.members.lastClaim(w, incarnation, seq, items)
	}
	return incarnation, seq, items, err
}

// Claim implements fleet.Claims.
func (p *jobPort) Claim(ctx context.Context, w *jobs.Worker, r jobs.ClaimRequest) ([]*entropy.Job, error) {
	r.Ahead = 0
	jobs, _, err := p.ClaimAhead(ctx, w, r)
	return jobs, err
}

// ClaimAhead is like Claim, but also returns prefetched assignments: jobs that stay queued, and that the worker may ask
// to start when a slot becomes free.
func (p *jobPort) ClaimAhead(ctx context.Context, w *jobs.Worker, r jobs.ClaimRequest) ([]*entropy.Job, []jobs.Assignment, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Wait.D()+replyTimeout)
	defer cancel()
	q := p.s.scheduler.Ask(ctx, &scheduler.Claim{Worker: w.ID,
		Incarnation: r.Incarnation, Seq: r.ClaimSeq, Want: r.Want, Ahead: r.Ahead, Grants: r.Grants, Wait: r.Wait.D(), Idle: !w.Schedulable()})
	// If the worker has changed since the session read w, the session's Withdraw may have overtaken this claim. The session
	// updates the registry first, so a Withdraw for any change that is not visible here arrives after the claim.
	if now, _ := p.s.registry.Info(w.ID); now.Schedulable() != w.Schedulable() || now.Capacity() != w.Capacity() || now.Incarnation != w.Incarnation {
		p.Withdraw(w.ID)
	}
	v, err := q.Await(ctx)
	if err != nil {
		return nil, nil, err
	}
	granted := v.(*scheduler.Granted)
	return granted.Jobs, p.preview(ctx, w.ID, granted.Ahead), nil
}

// preview builds the assignments for the jobs that the scheduler has chosen for worker w to prefetch. It records
// nothing. If one of the jobs cannot be prefetched, it returns none, because the others would overtake that job.
func (p *jobPort) preview(ctx context.Context, w entropy.WorkerID, marks []planner.Earmark) (ahead []jobs.Assignment) {
	questions := make([]es.Question, len(marks))
	for i, m := range marks {
		questions[i] = p.s.jobs.Ask(ctx, string(m.ID), &job.Preview{AssignmentID: m.Assignment, WorkerID: w,
			TTL: p.s.cfg.LeaseTTL, Resources: m.Resources})
	}
	for _, q := range questions {
		v, _ := q.Await(ctx) // any error surfaces again when the job is assigned
		if a, ok := v.(*jobs.Assignment); ok {
			a.AckTimeout = entropy.Duration(planner.EarmarkTTL)
			ahead = append(ahead, *a)
		}
	}
	if len(ahead) < len(marks) {
		p.s.scheduler.Tell(scheduler.Unsuited{Worker: w})
		return nil
	}
	return ahead
}

// Withdraw implements fleet.Claims.
func (p *jobPort) Withdraw(w entropy.WorkerID) { p.s.scheduler.Tell(scheduler.Withdraw{Worker: w}) }
