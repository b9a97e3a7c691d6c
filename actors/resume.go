package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// resume is Retry for a job or an array whose new jobs start from the checkpoints of the old.
func (s *System) resume(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	old, err := s.jobs.Find(ctx, id)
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
	return s.jobs.Find(ctx, c.to[id])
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
