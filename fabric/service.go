package fabric

import (
	"context"
	"reflect"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
)

// service is the actors' service, completed by the other parts of the control plane.
type service struct {
	*actors.System
	control *Control
}

// Workers implements [entropy.Service].
func (s service) Workers(ctx context.Context) ([]entropy.WorkerInfo, error) {
	return s.control.analysis.Workers(ctx)
}

// Job implements [entropy.Service].
func (s service) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return s.control.analysis.Job(ctx, id)
}

// Jobs implements [entropy.Service]. It adds the expected times.
func (s service) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	page, err := s.System.Jobs(ctx, f)
	for i, j := range page.Jobs {
		page.Jobs[i] = s.control.analysis.Listed(ctx, j, i)
	}
	return page, err
}

// Explain implements [entropy.Service].
func (s service) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	return s.control.analysis.Explain(ctx, id)
}

// SetPolicy implements [entropy.Service]. A change of the retention may use the reserved disk space.
func (s service) SetPolicy(ctx context.Context, p entropy.Policy, op entropy.Operation) (entropy.Policy, error) {
	if now, err := s.Policy(ctx); err == nil && !reflect.DeepEqual(now.Retention, p.Retention) {
		s.control.retention.MakeRoomForPolicy()
	}
	return s.System.SetPolicy(ctx, p, op)
}
