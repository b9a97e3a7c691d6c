package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	apijobs "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Pin implements service.DiskService.
func (s *System) Pin(ctx context.Context, id entropy.JobID, pinned bool) (service.Retention, error) {
	j, err := s.jobs.Find(ctx, id)
	if err == nil && core.PrincipalFrom(ctx).Within() != "" {
		err = s.checkOwns(ctx, j, "and operators may pin or unpin it")
	}
	if err != nil {
		return service.Retention{}, err
	}
	for {
		p := *s.policy.Load()
		others := p.Retention
		others.Pinned = slices.DeleteFunc(slices.Clone(others.Pinned), func(x entropy.JobID) bool { return x == id })
		switch listed := len(others.Pinned) < len(p.Retention.Pinned); {
		case !pinned && !listed && others.Pins(j):
			return others, entropy.Errorf(entropy.CodeConflict, "job %s is pinned with its array, or with the job that it retries", id).WithHint("unpin that one")
		case listed == pinned:
			return p.Retention, nil
		case pinned && core.PrincipalFrom(ctx).Within() != "" && len(others.Pinned) >= 9*service.MaxPolicyEntries: // the rest is for operators
			return others, entropy.Errorf(entropy.CodeTooLarge, "too many jobs are pinned").WithHint("unpin some, or ask an operator")
		case pinned:
			others.Pinned = append(others.Pinned, id)
		}
		p.Retention = others
		now, err := s.SetPolicy(ctx, p, entropy.Operation{})
		if entropy.ErrorCode(err) != entropy.CodeConflict || s.policy.Load().Version == p.Version { // otherwise another change came first
			return now.Retention, err
		}
	}
}

// Share implements service.DiskService.
func (s *System) Share(ctx context.Context, id entropy.JobID, shared bool) (service.SharedFiles, error) {
	who := core.PrincipalFrom(ctx)
	whole, err := s.jobs.Find(ctx, id)
	if err == nil && !rights.IsAdmin(who) {
		err = s.checkOwns(ctx, whole, "and admins may decide who gets its files")
	}
	if err = cmp.Or(err, s.ops.Writable()); err != nil {
		return service.SharedFiles{}, err
	}
	jobs, err := s.runsOf(ctx, whole)
	if err != nil {
		return service.SharedFiles{}, err
	}
	for _, j := range append(jobs, whole) {
		if shared && !j.State.Terminal() {
			return service.SharedFiles{}, entropy.Errorf(entropy.CodeConflict, "job %s is %s; only the files of a finished job can be shared", j.ID, j.State).
				WithHint("wait for it with: entropy wait %s", id)
		}
	}
	errs := make([]error, len(jobs))
	jobdir.Parallel(len(jobs), func(i int) {
		_, errs[i] = s.jobs.Command(ctx, jobs[i].ID, &job.Command{Cmd: apijobs.ShareFiles{Shared: shared, Principal: who.String()}})
	})
	return service.SharedFiles{Tenant: whole.TenantName(), Shared: shared, Jobs: len(jobs)}, cmp.Or(errs...)
}

// runsOf returns a job, or the members of an array and their retries by the same owner.
func (s *System) runsOf(ctx context.Context, whole *entropy.Job) ([]*entropy.Job, error) {
	switch {
	case whole.Array == nil && whole.Version == 0:
		return nil, jobdir.NotMade(whole)
	case whole.Array == nil:
		return []*entropy.Job{whole}, nil
	}
	members, err := s.jobs.Members(ctx, whole.ID, nil)
	if err != nil || whole.OriginalArray() != whole.ID {
		return members, err
	}
	retries, err := pages.Collect(pages.Jobs(ctx, s.cfg.Journal.Jobs, whole.RetriesFilter()))
	return append(members, slices.DeleteFunc(retries, func(j *entropy.Job) bool { return j.Principal != whole.Principal })...), err
}

// checkOwns refuses a caller who does not own a job. The text completes "only the owner of job ID".
func (s *System) checkOwns(ctx context.Context, j *entropy.Job, text string) error {
	if own, err := rights.Owns(ctx, s, core.PrincipalFrom(ctx), j); own || err != nil {
		return err
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: only the owner of job %s %s", j.ID, text)
}
