package fabric

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// takeoverFile holds a [takeover]. A restore, promotion or repair writes it, and the control plane acts on it at its next
// start. Those commands append no events themselves, so that the journal stays readable for the release that wrote it.
const takeoverFile = "takeover.json"

// takeover lists the jobs that must not run twice, but may already have run. A restore or promotion can lose the newest
// events, including those that recorded a job's start.
type takeover struct {
	Hold []entropy.JobID `json:"hold"`
	Done bool            `json:"done,omitempty"` // the jobs have been held, and may have been released since
	// Running lists the assignments that the journal shows as active. They may have ended, with the record of that lost.
	Running []entropy.AssignmentID `json:"running,omitempty"`
	// Started lists the --no-retry jobs whose assignments are in Running. They never start again, so they need no hold.
	Started []entropy.JobID `json:"started,omitempty"`
}

const holdReason = "it is a --no-retry job and may already have run before the control plane was restored or promoted"

// HeldByTakeover returns the --no-retry jobs and arrays that had not started when a data
// directory was last restored or promoted. The control plane holds them before it serves.
func HeldByTakeover(dir string) ([]entropy.JobID, error) {
	t, err := note.Read[takeover](dir, takeoverFile)
	if t == nil || err != nil {
		return nil, err
	}
	return t.Hold, nil
}

// noteTakeover records in dir which jobs of the journal at path the next start must hold.
func noteTakeover(ctx context.Context, dir, path string) (t takeover, err error) {
	r, err := journal.OpenReader(ctx, path)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if t.Hold, err = unstartedNoRetry(ctx, r); err == nil {
		err = r.EachLeased(ctx, t.noteRunning)
	}
	if err != nil {
		return takeover{}, fmt.Errorf("list the --no-retry jobs: %w", err)
	}
	return t, noteForStart(dir, takeoverFile, t)
}

// noteForStart writes a file into dir for the control plane's next start, and makes sure that the control plane's
// account can read it.
func noteForStart(dir, name string, content any) error {
	owner, err := os.Stat(filepath.Join(dir, JournalFile))
	if err == nil {
		err = note.Write(dir, name, content)
	}
	if err != nil {
		return err
	}
	return system.GiveTo(filepath.Join(dir, name), owner) // root may be running this on behalf of a service account
}

func (t *takeover) noteRunning(j *entropy.Job) error {
	if n := len(j.Attempts); n > 0 {
		t.Running = append(t.Running, j.Attempts[n-1].Assignments()...)
	}
	if j.Spec.Retry.NoRetry && j.State == entropy.Running {
		t.Started = append(t.Started, j.ID)
	}
	return nil
}

// takenOver returns the assignments that were running at the last takeover, for [actors.Config.TakenOver].
func (c *Control) takenOver() map[entropy.AssignmentID]bool {
	ids := make(map[entropy.AssignmentID]bool)
	if t, err := note.Read[takeover](c.cfg.DataDir, takeoverFile); err == nil && t != nil { // finishTakeover reports any read error
		for _, id := range t.Running {
			ids[id] = true
		}
	}
	return ids
}

// unstartedNoRetry returns the --no-retry jobs that could still start. For array members, it returns the array's ID. It
// omits running and lost jobs, which never start again anyway.
func unstartedNoRetry(ctx context.Context, r *journal.Reader) ([]entropy.JobID, error) {
	ids := make(map[entropy.JobID]bool)
	filter := entropy.JobFilter{States: []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Retrying}}
	for j, err := range pages.Jobs(ctx, r.Jobs, filter) {
		if err != nil {
			return nil, err
		}
		switch {
		case !j.Spec.Retry.NoRetry:
		case j.Spec.Array != nil:
			ids[j.Spec.Array.Of] = true
		default:
			ids[j.ID] = true
		}
	}
	err := r.Documents(ctx, jobs.KindArray, func(d core.Document) error {
		if a, ok := d.(*jobs.Array); ok && a.Spec.Retry.NoRetry && a.Unmade() > 0 {
			ids[a.ID] = true
		}
		return nil
	})
	return slices.Sorted(maps.Keys(ids)), err
}

// finishTakeover puts the jobs listed in takeoverFile on hold. It runs before any worker can claim one.
func (c *Control) finishTakeover(ctx context.Context) error {
	t, err := note.Read[takeover](c.cfg.DataDir, takeoverFile)
	if err != nil {
		return fmt.Errorf("read %s: %w", takeoverFile, err)
	}
	if t == nil || t.Done || len(t.Hold) == 0 {
		return nil
	}
	for ids := range slices.Chunk(t.Hold, entropy.MaxBatch) {
		reply, err := c.system.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbHold, IDs: ids, Operation: entropy.Operation{Reason: holdReason}})
		for _, item := range reply.Items {
			// Ignore jobs that have ended or were pruned: an earlier release may have run them without holding them.
			if code := entropy.ErrorCode(item.Err()); err == nil && code != entropy.CodeConflict && code != entropy.CodeNotFound {
				err = item.Err()
			}
		}
		if err != nil {
			return fmt.Errorf("hold the --no-retry jobs: %w", err)
		}
	}
	c.cfg.Logger.Warn("held the unfinished --no-retry jobs, which may have run before the restore or promotion; release or cancel each one",
		"listed_in", filepath.Join(c.cfg.DataDir, takeoverFile))
	t.Done = true
	return note.Write(c.cfg.DataDir, takeoverFile, t)
}
