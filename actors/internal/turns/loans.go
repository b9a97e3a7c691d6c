package turns

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// exchange is one call of a runner.
type exchange struct {
	*Service
	call   *lender.Call
	runner *entropy.Job
	kind   *jobs.ActorKind
}

// ExchangeLoans implements [jobs.ActorService].
func (s *Service) ExchangeLoans(ctx context.Context, runner entropy.JobID, r jobs.LoanRequest) (jobs.LoanReply, error) {
	reply, err := s.exchange(ctx, runner, &r)
	if len(reply.Loans) > 0 {
		s.singles.forgetKind(lender.Kind{Tenant: reply.Tenant, Name: reply.Kind})
	}
	return reply, err
}

func (s *Service) exchange(ctx context.Context, id entropy.JobID, r *jobs.LoanRequest) (reply jobs.LoanReply, err error) {
	x := &exchange{Service: s}
	if x.runner, err = s.admitRunner(ctx, id, r.Want > 0); err != nil {
		return reply, err
	}
	reply = jobs.LoanReply{Tenant: x.runner.TenantName(), Kind: x.runner.RunnerOf(), End: true}
	if x.kind = s.cfg.Kinds.ServedBy(x.runner); x.kind == nil {
		return reply, nil
	}
	if x.call = s.lender.Begin(id, r); x.call == nil {
		return reply, nil
	}
	defer x.call.End()
	reply.Timeout, reply.End = x.kind.Spec.RunTimeout, false
	if err = x.commitAll(ctx, r.Commits); err == nil && r.Want > 0 {
		reply.Loans, reply.End, err = x.awaitLoans(ctx)
	}
	return reply, retryLater(err)
}

// admitRunner returns the calling runner. The first time that it asks for loans, it records that its program has started.
// A restore makes a runner stale, which voids its loans.
func (s *Service) admitRunner(ctx context.Context, id entropy.JobID, asks bool) (*entropy.Job, error) {
	who := core.PrincipalFrom(ctx)
	if who.Role != core.RoleJob || who.Name != string(id) {
		return nil, entropy.Errorf(entropy.CodeForbidden, "permission denied: only job %.200s itself can run turns", id)
	}
	j, err := s.peek(ctx, id)
	attempt := entropy.AssignmentID(who.Token)
	switch {
	case err != nil:
		return nil, err
	case j.RunnerOf() == "":
		return nil, entropy.Errorf(entropy.CodeInvalid, "job %s is not a runner, so it cannot run turns", id).
			WithHint("define a kind of actors with this program, and send one of them a message")
	case j.Serving() && !j.ActorRecord().Stale:
		return j, j.CheckAttempt(attempt)
	case !asks && !j.Serving():
		return nil, entropy.Errorf(entropy.CodeInvalid, "runner %s has no loans; its first call must ask for some", id)
	}
	out, err := s.cfg.Jobs.Command(ctx, id, &job.Command{Cmd: jobs.ReadMail{AssignmentID: attempt, State: true}})
	if err != nil {
		return nil, retryLater(err)
	}
	return out.Job, nil
}

// retryLater turns a full disk into an error after which a runner's client repeats its call, so that it waits and does not fail.
func retryLater(err error) error {
	if entropy.ErrorCode(err) == entropy.CodeDiskFull {
		return entropy.Errorf(entropy.CodeOverloaded, "%s", entropy.AsError(err).Message)
	}
	return err
}

// awaitLoans waits for loans, or until the runner must end.
func (x *exchange) awaitLoans(ctx context.Context) (loans []jobs.Loan, end bool, err error) {
	for deadline := time.Now().Add(service.MaxWait / 2); len(loans) == 0 && err == nil; {
		o := x.call.Take()
		if len(o.Grants) > 0 {
			loans, err = x.fill(ctx, o.Grants)
			continue
		}
		left := time.Until(deadline)
		if o.Changed == nil || left <= 0 {
			return nil, o.End, nil
		}
		timer := time.NewTimer(min(left, cmp.Or(o.Again, left)))
		select {
		case <-o.Changed:
		case <-timer.C:
		case <-ctx.Done():
			err = bell.Canceled(ctx)
		case <-x.cfg.Bell.Done():
			err = bell.Stopping()
		}
		timer.Stop()
	}
	return loans, false, err
}

// fill reads the states and messages of the granted actors. It returns an error only if it has no loan.
func (x *exchange) fill(ctx context.Context, grants []lender.Grant) (loans []jobs.Loan, failure error) {
	questions := make([]es.Question, len(grants))
	for i, g := range grants {
		questions[i] = x.cfg.Jobs.Ask(ctx, string(g.Job.ID), turnbox.Lend{One: g.Suspect})
	}
	for i, g := range grants {
		v, err := questions[i].Await(ctx)
		if loan, _ := v.(jobs.Loan); err == nil && len(loan.Messages) > 0 {
			loans = append(loans, loan)
			continue
		}
		if err == nil { // the lender's view was outdated
			err = x.refresh(ctx, g.Job.ID)
		} else if ctx.Err() == nil && !retry.Transient(err) {
			err = x.failTurn(ctx, turnbox.PositionOf(g.Job), x.kind, entropy.AsError(err).Message, false)
		}
		failure = cmp.Or(failure, err)
		x.call.Return(g.Job.ID, g.Job.Mail().Done)
	}
	if len(loans) > 0 {
		return loans, nil
	}
	return nil, failure
}

// refresh gives the lender a named actor's present state.
func (s *Service) refresh(ctx context.Context, id entropy.JobID) error {
	j, err := s.peek(ctx, id)
	if err == nil && j.Spec.Named != nil {
		s.lender.ActorChanged(j)
	}
	return err
}
