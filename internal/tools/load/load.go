// Package load generates job load for the benchmarks.
package load

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

// Submit submits n jobs in full batches, and returns the ID of the last.
func Submit(ctx context.Context, s entropy.Service, n int, spec entropy.JobSpec) (last entropy.JobID, err error) {
	for n > 0 {
		batch := make([]entropy.Submission, min(n, entropy.MaxBatch))
		for i := range batch {
			last = entropy.JobID(entropy.NewID())
			batch[i] = entropy.Submission{ID: last, Spec: spec}
		}
		results, err := s.Submit(ctx, batch)
		if err != nil {
			return "", err
		}
		for _, r := range results {
			if r.Error != nil {
				return "", r.Error
			}
		}
		n -= len(batch)
	}
	return last, nil
}

// Flow submits n jobs while keeping at most underWay jobs unfinished, to measure a steady flow instead of a backlog.
// It waits on the last job of each batch, which costs the control plane less than polling its status.
func Flow(ctx context.Context, s entropy.Service, n, underWay int, spec entropy.JobSpec) error {
	size := min(entropy.MaxBatch, underWay/4)
	var lasts []entropy.JobID
	for n > 0 || len(lasts) > 0 {
		if n == 0 || len(lasts)*size >= underWay {
			ended, err := s.Wait(ctx, lasts[:1], service.MaxWait)
			if err != nil {
				return err
			}
			lasts = lasts[len(ended):]
			continue
		}
		last, err := Submit(ctx, s, min(n, size), spec)
		if err != nil {
			return err
		}
		n, lasts = n-min(n, size), append(lasts, last)
	}
	return nil
}

// Await waits until n jobs have succeeded.
func Await(ctx context.Context, s entropy.Service, n int) error {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		st, err := s.Status(ctx)
		if err != nil {
			return err
		}
		if st.Jobs[entropy.Failed] > 0 {
			return fmt.Errorf("%d jobs failed", st.Jobs[entropy.Failed])
		}
		if st.Jobs[entropy.Succeeded] >= int64(n) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}
