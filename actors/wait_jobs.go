package actors

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Wait implements entropy.Service.
func (s *System) Wait(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
	if len(ids) > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d jobs in one wait, at most %d are allowed", len(ids), entropy.MaxBatch)
	}
	limited, cancel := context.WithTimeout(ctx, max(limit, 0))
	defer cancel()
	var ended []*entropy.Job
	for _, id := range ids {
		j, err := s.waitOne(limited, id)
		if err != nil {
			return nil, err
		}
		if ctx.Err() != nil {
			return nil, entropy.Errorf(entropy.CodeUnavailable, "the wait was canceled: %v", context.Cause(ctx))
		}
		if j.State.Terminal() {
			ended = append(ended, j)
		}
	}
	return ended, nil
}

// WaitAny implements entropy.Service.
func (s *System) WaitAny(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
	if len(ids) > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d jobs in one wait, at most %d are allowed", len(ids), entropy.MaxBatch)
	}
	limited, cancel := context.WithTimeout(ctx, max(limit, 0))
	defer cancel()
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = endKey(id)
	}
	for {
		rung, quit := s.bell.listen(keys...)
		ended, err := s.ended(context.WithoutCancel(ctx), ids)
		if err != nil || len(ended) > 0 || limited.Err() != nil || len(ids) == 0 {
			quit()
			if err == nil && ctx.Err() != nil {
				err = entropy.Errorf(entropy.CodeUnavailable, "the wait was canceled: %v", context.Cause(ctx))
			}
			return ended, err
		}
		select {
		case <-rung:
		case <-s.done:
			quit()
			return nil, errStopping()
		case <-limited.Done():
			quit()
		}
	}
}

// ended returns those of the jobs that have ended. It reads the others' states alone: who
// waits for a thousand jobs asks a thousand times.
func (s *System) ended(ctx context.Context, ids []entropy.JobID) (ended []*entropy.Job, err error) {
	states, err := s.cfg.Journal.States(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if state, known := states[id]; known && !state.Terminal() {
			continue
		}
		j, err := s.seen(ctx, id)
		if err != nil {
			return nil, err
		}
		if j.State.Terminal() {
			ended = append(ended, j)
		}
	}
	return ended, nil
}

// waitOne returns the job when it is terminal or ctx has ended.
func (s *System) waitOne(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	for {
		rung, quit := s.bell.listen(entropy.Entity(entropy.KindJob, string(id)))
		j, err := s.seen(context.WithoutCancel(ctx), id)
		if err != nil || j.State.Terminal() || ctx.Err() != nil {
			quit()
			return j, err
		}
		select {
		case <-rung:
		case <-s.done:
			quit()
			return nil, errStopping()
		case <-ctx.Done():
			quit()
		}
	}
}
