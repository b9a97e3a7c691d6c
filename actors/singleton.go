package actors

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A job with Slurm's --dependency=singleton waits for its user's unfinished jobs of the same name to end. Unlike a
// concurrency key, such dependencies keep the jobs in order, and still apply while one of them is requeued or lost.

func isSingleton(s *entropy.JobSpec) bool {
	return s.Batch != nil && slurm.IsSingleton(s.Batch.Variables)
}

func hasSingleton(g *jobs.Group) bool {
	return slices.ContainsFunc(g.Jobs, func(j jobs.GroupJob) bool { return isSingleton(&j.Spec) }) ||
		slices.ContainsFunc(g.Arrays, func(a *jobs.Array) bool { return isSingleton(&a.Spec) })
}

// submitted is a job or a whole array.
type submitted struct {
	id    entropy.JobID
	spec  *entropy.JobSpec
	array bool
}

func submittedOf(id entropy.JobID, spec *entropy.JobSpec) submitted {
	if spec.Array != nil {
		return submitted{spec.Array.Of, spec, true}
	}
	return submitted{id, spec, false}
}

// chainSingletons makes each job in g that has --dependency=singleton depend on the earlier unfinished jobs with its
// name. It does not update the specs' hashes, so that a repeated submission is still recognized as a duplicate. The
// caller holds s.singletons until the group is committed.
func (s *System) chainSingletons(ctx context.Context, g *jobs.Group, owner string) error {
	order, after := inDependencyOrder(g), make(map[entropy.JobID][]entropy.Dependency)
	for i, x := range order {
		if !isSingleton(x.spec) {
			continue
		}
		earlier, err := s.unfinishedNamesakes(ctx, g, x.spec, owner)
		if err != nil {
			return err
		}
		if after[x.id] = waitForNamesakes(x.spec, append(earlier, order[:i]...)); len(after[x.id]) > jobs.MaxAfter {
			return entropy.Errorf(entropy.CodeTooLarge, "a singleton can wait for at most %d jobs, and more are named %q", jobs.MaxAfter, x.spec.Name).
				WithHint("submit them as an array")
		}
	}
	for i := range g.Jobs {
		if j := &g.Jobs[i]; isSingleton(&j.Spec) {
			j.Spec.After = after[submittedOf(j.ID, &j.Spec).id]
			if j.Spec.Array != nil { // the members have the same name, so they must also run one at a time
				j.Spec.Array.MaxRunning = 1
			}
		}
	}
	for _, a := range g.Arrays {
		if isSingleton(&a.Spec) {
			a.Spec.After, a.MaxRunning = after[a.ID], 1
		}
	}
	return nil
}

// unfinishedNamesakes returns the unfinished jobs outside the group that have the same name as spec, and the same
// tenant or owner. The oldest comes first.
func (s *System) unfinishedNamesakes(ctx context.Context, g *jobs.Group, spec *entropy.JobSpec, owner string) (list []submitted, _ error) {
	filter := entropy.JobFilter{OmitEnv: true, Fold: true, Name: spec.Name, Limit: entropy.MaxBatch,
		States: []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost, entropy.Retrying}}
	confined := core.PrincipalFrom(ctx).Within() != ""
	for j, err := range pages.Jobs(ctx, s.cfg.Journal.Jobs, filter) {
		if err != nil {
			return nil, err
		}
		if x := submittedOf(j.ID, &j.Spec); !g.Has(x.id) && (j.TenantName() == rights.Tenant(spec) || !confined && j.Principal == owner) {
			list = append(list, x)
		}
	}
	slices.Reverse(list)
	return list, nil
}

// waitForNamesakes returns a spec's dependencies, plus a dependency on each earlier job with the same name and Slurm user.
func waitForNamesakes(spec *entropy.JobSpec, earlier []submitted) []entropy.Dependency {
	after, awaited := slices.Clone(spec.After), make(map[entropy.JobID]bool)
	for _, d := range after {
		awaited[d.Job] = awaited[d.Job] || d.On != jobs.OnFailure
	}
	for _, x := range earlier {
		if awaited[x.id] || x.spec.Name != spec.Name || x.spec.Batch == nil || x.spec.Batch.User != spec.Batch.User {
			continue
		}
		d := entropy.Dependency{Job: x.id, On: jobs.OnEnd}
		if shipped.Is(spec) && shipped.Is(x.spec) && shipped.SameDirectory(spec, x.spec) && rights.Tenant(x.spec) == rights.Tenant(spec) {
			d.Into = slurm.ResultDir(len(after), x.array)
		}
		after, awaited[x.id] = append(after, d), true
	}
	return after
}

// inDependencyOrder returns a group's jobs and arrays in topological order, so that adding a dependency on an earlier
// entry cannot create a cycle.
func inDependencyOrder(g *jobs.Group) (order []submitted) {
	all, seen := make(map[entropy.JobID]submitted), make(map[entropy.JobID]bool)
	for i := range g.Jobs {
		all[g.Jobs[i].ID] = submittedOf(g.Jobs[i].ID, &g.Jobs[i].Spec)
	}
	for _, a := range g.Arrays {
		all[a.ID] = submitted{a.ID, &a.Spec, true}
	}
	var visit func(entropy.JobID)
	visit = func(id entropy.JobID) {
		if x, ok := all[id]; ok && !seen[x.id] {
			seen[x.id] = true
			for _, d := range x.spec.After {
				visit(d.Job)
			}
			order = append(order, x)
		}
	}
	for i := range g.Jobs {
		visit(g.Jobs[i].ID)
	}
	for _, a := range g.Arrays {
		visit(a.ID)
	}
	return order
}
