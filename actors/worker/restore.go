package worker

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// An interrupted restore is kept for the job's next agent or attempt on this worker, within these limits.
const (
	restoreKept    = 24 * time.Hour
	restoreMinFree = 256 << 20 // bytes
)

// restoresDir returns the directory that has each job's partial restore.
func (n *Node) restoresDir() string {
	return filepath.Join(n.exec.root.Dir("any").Path(), "../../restoring")
}

// restore downloads the checkpoint that an assignment resumes from into its workspace.
func (n *Node) restore(ctx context.Context, a *jobs.Assignment) error {
	d, err := n.makeDir(a)
	if err != nil {
		return err
	}
	conf := checkpoint.Config{Dir: checkpoint.At(d.Path()), JobID: a.JobID, AssignmentID: a.AssignmentID, Logger: n.log, Reserve: n.reserve}
	if err := errors.Join(core.ValidateID("job id", string(a.JobID)), conf.Dir.MakeFor(a.Spec.Checkpoint, a.Members)); err != nil {
		return err
	}
	if _, busy := n.restoring.LoadOrStore(a.JobID, nil); !busy {
		defer n.restoring.Delete(a.JobID)
		if canRename(n.restoresDir(), d.Path()) {
			conf.Partial = filepath.Join(n.restoresDir(), string(a.JobID))
		}
	}
	began := time.Now()
	text, err := checkpoint.Restore(ctx, conf, resumingParts{n.conf.Service, n}, a.Checkpoints)
	if stop, _ := errors.AsType[halt](context.Cause(ctx)); stop.reason == entropy.ReasonCancel && conf.Partial != "" {
		_ = workspace.RemoveAll(conf.Partial) // sweepRestores removes any leftovers
	}
	if err != nil {
		return err
	}
	n.log.Info("checkpoint restored", slog.String("job_id", string(a.JobID)), slog.String("what", text), slog.Duration("took", time.Since(began)))
	n.saves.note(a.AssignmentID, text)
	return nil
}

// canRename reports whether files can be renamed from one directory to another, which fails between two mounts.
func canRename(from, to string) bool {
	name := "." + entropy.NewID()
	from, to = filepath.Join(from, name), filepath.Join(to, name)
	defer os.Remove(from)
	return os.MkdirAll(from, 0o700) == nil && os.Rename(from, to) == nil && os.Remove(to) == nil
}

// resumingParts makes each part of a checkpoint a [download].
type resumingParts struct {
	jobs.CheckpointService
	n *Node
}

// OpenCheckpointPart implements [jobs.CheckpointService]. Parts are small, so the route has no offset.
func (r resumingParts) OpenCheckpointPart(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, hash string) (io.ReadCloser, error) {
	return r.n.download(ctx, 0, func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		part, err := r.CheckpointService.OpenCheckpointPart(ctx, job, a, hash)
		if err != nil {
			return nil, err
		}
		if _, err := io.CopyN(io.Discard, part, offset); err != nil {
			part.Close()
			return nil, err
		}
		return part, nil
	})
}

// sweepRestores removes the partial restores that have expired, and others while the disk is nearly full.
func (n *Node) sweepRestores() {
	if n.exec == nil {
		return
	}
	list, _ := os.ReadDir(n.restoresDir()) // it does not exist until a checkpoint is restored
	for _, e := range list {
		job := entropy.JobID(e.Name())
		if _, busy := n.restoring.LoadOrStore(job, nil); busy {
			continue
		}
		info, statErr := e.Info()
		free, freeErr := system.Free(n.restoresDir())
		if statErr == nil && time.Since(info.ModTime()) > restoreKept || freeErr == nil && free < restoreMinFree {
			_ = workspace.RemoveAll(filepath.Join(n.restoresDir(), e.Name())) // the next sweep tries again
		}
		n.restoring.Delete(job)
	}
}
