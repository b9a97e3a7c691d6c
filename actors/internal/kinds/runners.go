package kinds

import (
	"context"
	"maps"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// StartRunner submits a runner with a kind's current definition.
func (m Manager) StartRunner(ctx context.Context, start lender.Start) error {
	e := m.find(start.Tenant, start.Name)
	if e == nil {
		return noKind(start.Tenant, start.Name)
	}
	e.creating.RLock() // a new definition must find the runners of the old one
	defer e.creating.RUnlock()
	k := e.kind()
	if k == nil {
		return noKind(start.Tenant, start.Name)
	}
	request, err := m.cfg.Gate.BeginRunner(k)
	if err != nil {
		return err
	}
	sub := entropy.Submission{ID: entropy.JobID(runnerid.New(entropy.NewID())), Spec: k.Spec}
	sub.Spec.Name, sub.Spec.Pool, sub.Spec.Notify = runnerName(k), nil, ""
	if start.Light && len(k.Spec.Labels) < jobs.MaxLabels {
		sub.Spec.Labels = map[string]string{actorslots.LightLabel: "true"}
		maps.Copy(sub.Spec.Labels, k.Spec.Labels)
	}
	if turn := k.Spec.RunTimeout; turn > 0 { // the last turn of its lifetime still gets all of its time
		sub.Spec.RunTimeout = m.cfg.Gate.WithinTimeLimit(2 * max(turn, entropy.Duration(lender.Lifetime)))
	}
	results, err := m.cfg.Submit(context.WithoutCancel(ctx), request, []entropy.Submission{sub})
	if err != nil {
		return err
	}
	return results[0].Err()
}

func runnerName(k *jobs.ActorKind) string { return k.Name + "/" }

// Of returns the kind of a named actor or a runner, or nil if it was deleted.
func (m Manager) Of(j *entropy.Job) *jobs.ActorKind {
	key := lender.KindOf(j)
	return m.find(key.Tenant, key.Name).kind()
}

// ServedBy returns the kind whose turns a runner may commit. It is nil if the kind was deleted or has a new owner.
func (m Manager) ServedBy(runner *entropy.Job) *jobs.ActorKind {
	if k := m.Of(runner); k != nil && k.Owner == runner.Principal && !runner.CreatedAt.Before(k.OwnedSince) {
		return k
	}
	return nil
}

// Current returns an unfinished named actor with the spec that its kind has now, and any other job as it is. The result
// must not be modified.
func (m Manager) Current(j *entropy.Job) *entropy.Job {
	if j.Spec.Named == nil || j.State.Terminal() {
		return j
	}
	k := m.Of(j)
	if k == nil || k.Owner != j.Principal {
		return j
	}
	c := *j
	c.Spec = k.SpecOf(j)
	return &c
}

// EachRunner calls f for each unfinished runner, the oldest of a kind first, and says whether it has its kind's definition.
func (m Manager) EachRunner(ctx context.Context, f func(j *entropy.Job, current bool)) error {
	for _, e := range m.kinds.Range {
		k := e.(*entry).stored.Load()
		if k == nil {
			continue
		}
		filter := actorsOf(k)
		filter.Labels, filter.Name = nil, runnerName(k)
		var ids []entropy.JobID
		for j, err := range pages.Jobs(ctx, m.cfg.Jobs.Journal.Jobs, filter) {
			if err != nil {
				return err
			}
			if j.RunnerOf() == k.Name {
				ids = append(ids, j.ID)
			}
		}
		for i := range ids {
			j, err := m.cfg.Jobs.Journal.Job(ctx, ids[len(ids)-1-i]) // a listing omits some attempts
			if err != nil {
				return err
			}
			f(j, !k.Deleted && !j.CreatedAt.Before(k.DefinedAt))
		}
	}
	return nil
}
