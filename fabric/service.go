package fabric

import (
	"context"
	"reflect"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
)

// controlService extends the actors' service with data from the other parts of the control plane.
type controlService struct {
	*actors.System
	control *Control
}

// Workers implements [entropy.Service].
func (s controlService) Workers(ctx context.Context) ([]entropy.WorkerInfo, error) {
	return s.control.analysis.Workers(ctx)
}

// Job implements [entropy.Service].
func (s controlService) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := s.control.analysis.Job(ctx, id)
	return s.control.activity.Describe(j), err
}

// Jobs implements [entropy.Service]. It adds time estimates and current activity to each job.
func (s controlService) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	page, err := s.System.Jobs(ctx, f)
	for i, j := range page.Jobs {
		page.Jobs[i] = s.control.listed(ctx, j, i)
	}
	return page, err
}

// listed returns j with its time estimates and current activity, for a job list. n is the job's index in that list.
func (c *Control) listed(ctx context.Context, j *entropy.Job, n int) *entropy.Job {
	return c.activity.Describe(c.analysis.Listed(ctx, j, n))
}

// Explain implements [entropy.Service].
func (s controlService) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	x, err := s.control.analysis.Explain(ctx, id)
	x.Notes = append(x.Notes, s.control.activity.Notes(id)...)
	return x, err
}

// SetPolicy implements [entropy.Service]. If the retention rules change while the disk is full, it first releases some
// reserved space, so that the new rules can be recorded.
func (s controlService) SetPolicy(ctx context.Context, p entropy.Policy, op entropy.Operation) (entropy.Policy, error) {
	if now, err := s.Policy(ctx); err == nil && !reflect.DeepEqual(now.Retention, p.Retention) {
		s.control.retention.MakeRoomForPolicy()
	}
	return s.System.SetPolicy(ctx, p, op)
}
