package actors

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
)

// recalled reports whether a job was canceled or held while its worker may still start it.
func recalled(j *entropy.Job) bool { return j != nil && j.Granted() && (j.CancelRequested || j.Held) }

// awaitRecalls blocks until none of the jobs that were just canceled or held can start: its worker
// has returned the grant or reported the start, or the time to start it is over. It replaces
// those jobs by their new states, and skips nil ones.
func (s *System) awaitRecalls(ctx context.Context, jobs []*entropy.Job) error {
	began := time.Now()
	for i, j := range jobs {
		if !recalled(j) {
			continue
		}
		limited, cancel := context.WithDeadline(ctx, began.Add(j.AckTimeout()))
		_, err := s.bell.Wait(limited, func() (_ bool, err error) {
			jobs[i], err = s.cfg.Journal.Job(ctx, j.ID)
			return !recalled(jobs[i]), err
		}, bell.JobKey(j.ID))
		cancel()
		if ctx.Err() != nil {
			return bell.Canceled(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
