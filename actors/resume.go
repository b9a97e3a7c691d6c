package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// checkpointLinker is a [CheckpointStore] that can give one job the checkpoints of another.
type checkpointLinker interface {
	LinkCheckpoints(from, to entropy.JobID, manifests []entropy.CheckpointPart) error
}

// resume is Retry for a job or an array whose new jobs start from the checkpoints of the old.
func (s *System) resume(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	old, err := s.seen(ctx, id)
	if err != nil {
		return nil, err
	}
	if old.State == entropy.Lost { // its next attempt resumes anyway
		return s.Retry(ctx, id, op)
	}
	c := s.newCloning(ctx, op)
	c.resume = true
	if old.Array != nil {
		err = c.addArray(ctx, id)
	} else {
		err = c.addJob(old)
	}
	if err == nil {
		err = c.accept(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.seen(ctx, c.to[id])
}

// inheritance returns the checkpoints of old as a job that resumes it lists them.
func inheritance(old *entropy.Job) []entropy.Checkpoint {
	list := slices.Clone(old.Checkpoints)
	for i := range list {
		list[i].From = cmp.Or(list[i].From, old.ID)
	}
	return list
}

func inherits(g *entropy.Group) bool {
	return slices.ContainsFunc(g.Jobs, func(j entropy.GroupJob) bool { return len(j.Inherited) > 0 })
}

func noCheckpoint(id entropy.JobID, why string) error {
	return entropy.Errorf(entropy.CodeConflict, "cannot resume job %s: it %s", id, why).WithHint("start it from the beginning with: entropy retry %s", id)
}

// storeInherited makes the parts of inherited checkpoints durable under the IDs of the new jobs.
// If those are never accepted, the next sweep removes the parts.
func (s *System) storeInherited(g *entropy.Group) error {
	for i := range g.Jobs {
		j := &g.Jobs[i]
		if len(j.Inherited) == 0 {
			continue
		}
		linker, ok := s.cfg.Checkpoints.(checkpointLinker)
		if !ok {
			return entropy.Errorf(entropy.CodeInvalid, "this control plane cannot resume jobs from checkpoints")
		}
		var manifests []entropy.CheckpointPart
		for _, c := range j.Inherited {
			manifests = append(manifests, c.Manifest)
		}
		err := linker.LinkCheckpoints(j.Spec.RetryOf, j.ID, manifests)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return noCheckpoint(j.Spec.RetryOf, "no longer has its checkpoints, which are deleted seven days after a job ends")
		}
		if err != nil {
			return err
		}
	}
	return nil
}
