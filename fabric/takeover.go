package fabric

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// takeoverFile passes a takeover from a restore, promotion or repair to the next start. Those
// commands append no events, so that the journal stays readable for the release that wrote it.
const takeoverFile = "takeover.json"

// takeover lists the jobs that must not run twice and may have run in the lost history.
type takeover struct {
	Hold []entropy.JobID `json:"hold"`
	Done bool            `json:"done,omitempty"` // they were held, and may have been released since
}

const holdReason = "it is a --no-retry job and may already have run before the control plane was restored or promoted"

// HeldByTakeover returns the --no-retry jobs and arrays that had not started when a data
// directory was last restored or promoted. The control plane holds them before it serves.
func HeldByTakeover(dir string) ([]entropy.JobID, error) {
	t, err := readNote[takeover](dir, takeoverFile)
	if t == nil || err != nil {
		return nil, err
	}
	return t.Hold, nil
}

// noteTakeover records in dir which jobs of the journal at path the next start must hold.
func noteTakeover(ctx context.Context, dir, path string) (hold []entropy.JobID, err error) {
	r, err := journal.OpenReader(ctx, path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if hold, err = unstartedNoRetry(ctx, r); err != nil {
		return nil, fmt.Errorf("list the --no-retry jobs: %w", err)
	}
	return hold, writeNote(dir, takeoverFile, takeover{Hold: hold})
}

// unstartedNoRetry returns the --no-retry jobs that could still start; an array stands for its
// members. Running and lost ones never start again anyway.
func unstartedNoRetry(ctx context.Context, r *journal.Reader) ([]entropy.JobID, error) {
	ids := make(map[entropy.JobID]bool)
	filter := entropy.JobFilter{States: []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Retrying}, Limit: entropy.MaxBatch}
	for more := true; more; {
		page, err := r.Jobs(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			switch {
			case !j.Spec.Retry.NoRetry:
			case j.Spec.Array != nil:
				ids[j.Spec.Array.Of] = true
			default:
				ids[j.ID] = true
			}
		}
		filter.Cursor, more = page.Next, page.Next != ""
	}
	err := r.Documents(ctx, entropy.KindArray, func(d entropy.Document) error {
		if a, ok := d.(*entropy.Array); ok && a.Spec.Retry.NoRetry && a.Unmade() > 0 {
			ids[a.ID] = true
		}
		return nil
	})
	return slices.Sorted(maps.Keys(ids)), err
}

// finishTakeover holds the jobs that a takeover listed. It runs before any worker can claim one.
func (c *Control) finishTakeover(ctx context.Context) error {
	t, err := readNote[takeover](c.cfg.DataDir, takeoverFile)
	if err != nil {
		return fmt.Errorf("read %s: %w", takeoverFile, err)
	}
	if t == nil || t.Done || len(t.Hold) == 0 {
		return nil
	}
	for _, id := range t.Hold {
		_, err := c.system.Hold(ctx, id, entropy.Operation{Reason: holdReason})
		switch code := entropy.ErrorCode(err); {
		case err == nil:
			c.cfg.Logger.Warn("held a job: "+holdReason, "job", id, "to_run_it", "entropy release "+id)
		case code != entropy.CodeConflict && code != entropy.CodeNotFound: // those ended under an earlier release
			return fmt.Errorf("hold job %s: %w", id, err)
		}
	}
	t.Done = true
	return writeNote(c.cfg.DataDir, takeoverFile, t)
}
