package actors

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
)

// Wait implements entropy.Service.
func (s *System) Wait(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
	limited, cancel := context.WithTimeout(ctx, max(limit, 0))
	defer cancel()
	var ended []*entropy.Job
	for _, id := range ids {
		j, err := s.awaitEnd(limited, id)
		if err != nil {
			return nil, err
		}
		if ctx.Err() != nil {
			return nil, bell.Canceled(ctx)
		}
		if j.State.Terminal() {
			ended = append(ended, j)
		}
	}
	return ended, nil
}

// awaitEnd returns a job when it has ended, or when ctx is done. An array ends with the latest runs of its members.
func (s *System) awaitEnd(ctx context.Context, id entropy.JobID) (j *entropy.Job, err error) {
	for keys := []string{bell.JobKey(id)}; ; {
		before := len(keys)
		err = s.bell.Poll(ctx, func() (_ bool, err error) {
			j, err = s.jobs.Find(context.WithoutCancel(ctx), id)
			if err == nil && j.State.Terminal() {
				keys, err = s.followEnded(context.WithoutCancel(ctx), j, keys)
			}
			return err == nil && (j.State.Terminal() || len(keys) > before), err
		}, keys...)
		if err != nil || j.State.Terminal() || ctx.Err() != nil {
			return j, err
		}
	}
}

// followEnded gives an array whose original members have ended the state of their latest runs. If some are unfinished,
// it adds the keys that announce their ends.
func (s *System) followEnded(ctx context.Context, j *entropy.Job, keys []string) ([]string, error) {
	if err := s.jobs.Follow(ctx, j); err != nil || j.State.Terminal() || j.Array == nil || j.Array.Retries == nil {
		return keys, err
	}
	for _, id := range j.Array.Retries.Jobs {
		if key := bell.EndKey(id); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// WaitAny implements entropy.Service.
func (s *System) WaitAny(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
	limited, cancel := context.WithTimeout(ctx, max(limit, 0))
	defer cancel()
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = bell.EndKey(id)
	}
	for {
		var ended []*entropy.Job
		before := len(keys)
		err := s.bell.Poll(limited, func() (_ bool, err error) {
			ended, err = s.ended(context.WithoutCancel(ctx), ids)
			for i := 0; i < len(ended) && err == nil; i++ {
				keys, err = s.followEnded(context.WithoutCancel(ctx), ended[i], keys)
			}
			ended = slices.DeleteFunc(ended, func(j *entropy.Job) bool { return !j.State.Terminal() })
			return len(ended) > 0 || len(ids) == 0 || len(keys) > before, err
		}, keys...)
		if err == nil && ctx.Err() != nil {
			err = bell.Canceled(ctx)
		}
		if err != nil || len(ended) > 0 || len(keys) == before {
			return ended, err
		}
	}
}

// ended returns the jobs in ids that have ended. For the others it reads only the state, because a client that
// waits for a thousand jobs calls this a thousand times.
func (s *System) ended(ctx context.Context, ids []entropy.JobID) (ended []*entropy.Job, err error) {
	states, err := s.cfg.Journal.States(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if state, known := states[id]; known && !state.Terminal() {
			continue
		}
		j, err := s.jobs.Find(ctx, id)
		if err != nil {
			return nil, err
		}
		if j.State.Terminal() {
			ended = append(ended, j)
		}
	}
	return ended, nil
}
