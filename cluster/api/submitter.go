package api

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// submitter returns the checker that limits what the caller may submit. The control plane's service makes the same
// checks. They are repeated here because Config.Service may be another implementation.

func (s *Server) submitter(ctx context.Context) rights.Submitter {
	return rights.Submitter{Who: core.PrincipalFrom(ctx), Actor: callingJob(ctx), Find: s.conf.Service.Job}
}

// confineJobs fills in the tenant of submissions, and refuses those that the caller may not make.
func (s *Server) confineJobs(ctx context.Context, subs []entropy.Submission) error {
	err := s.submitter(ctx).Confine(ctx, subs)
	for i := 0; i < len(subs) && err == nil; i++ {
		if spec := &subs[i].Spec; len(spec.Secrets) > 0 && s.conf.Secrets != nil {
			err = s.conf.Secrets.Check(ctx, spec)
		}
	}
	return err
}

// confineSchedule is like confineJobs, but checks the job or action that a schedule starts.
func (s *Server) confineSchedule(ctx context.Context, x *entropy.ScheduleSpec) error {
	if len(x.Action) > 0 {
		return rights.CheckAuthor(core.PrincipalFrom(ctx), x)
	}
	subs := []entropy.Submission{{Spec: x.Job}}
	err := s.confineJobs(ctx, subs)
	x.Job = subs[0].Spec
	return err
}

// mayPrioritize refuses a priority above the caller's limit.
func (s *Server) mayPrioritize(ctx context.Context, priority int) error {
	if core.PrincipalFrom(ctx).Within() == "" { // an unconfined caller has no limit, so skip the policy, which the service may lack
		return nil
	}
	policy, err := s.conf.Service.Policy(ctx)
	return cmp.Or(err, s.submitter(ctx).CheckPriority(&policy, priority))
}
