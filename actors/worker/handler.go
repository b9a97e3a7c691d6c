package worker

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Handler runs a job in the worker's process. Each call has its own goroutine, and the node's slots limit the number
// of concurrent calls.
//
// The result is encoded as JSON, at most [jobs.MaxResult] bytes, and stored with the job. An error or a panic
// fails the attempt. The context is canceled when the job times out or is canceled, when its lease is about to
// expire under the disconnect policy "stop", or when the node stops. A handler that ignores the context cannot be
// killed: it keeps its slot and its lease until it returns.
type Handler func(ctx context.Context, run *Run) (result any, err error)

// Run gives a handler access to its job. It is valid until the handler returns.
type Run struct {
	JobID        entropy.JobID
	AssignmentID entropy.AssignmentID
	Attempt      int             // 1 for the first
	Payload      json.RawMessage // the job's payload; do not modify it
	Env          map[string]string
	GPUs         []jobs.GPUShare // the GPUs assigned to the attempt, by index
	Actor        bool            // the job is an actor, so Env has jobs.EnvToken and jobs.EnvServer

	h        *handlers
	progress *atomic.Pointer[report]
	dir      workspace.Dir
	inputs   int
	stdout   *workspace.Log // nil until the first call to Stdout
	stderr   *workspace.Log
	maxLog   int64
	logger   *slog.Logger

	checkpoint *entropy.CheckpointPolicy
}

// InputDir returns the directory of the job's inputs. The handler must not modify its contents.
func (r *Run) InputDir() string { return r.dir.InputsOrEmpty(r.inputs) }

// ArtifactDir makes and returns a directory. Every file in it when the handler
// returns without an error becomes an artifact of the job.
func (r *Run) ArtifactDir() (string, error) {
	d, err := r.h.workspace(r.AssignmentID)
	return d.Artifacts(), err
}

// Stdout returns the job's standard output, whose size is limited by Config.MaxLog. Stdout, Stderr and Logger may be
// called only from the handler's goroutine, but their results may be used from any goroutine.
func (r *Run) Stdout() io.Writer { return r.stream(&r.stdout, workspace.Stdout) }

// Stderr returns the job's standard error.
func (r *Run) Stderr() io.Writer { return r.stream(&r.stderr, workspace.Stderr) }

func (r *Run) stream(l **workspace.Log, name string) io.Writer {
	if *l == nil {
		if _, err := r.h.workspace(r.AssignmentID); err != nil {
			r.logger.Warn("cannot store a handler's output", slog.Any("error", err))
		}
		*l = workspace.NewLog(r.dir.Log(name), r.maxLog)
	}
	return *l
}

// Logger returns a logger that writes to the job's standard error.
func (r *Run) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(r.Stderr(), nil)) }

// Report records the job's progress. It may be called at any rate and from any goroutine; the next heartbeat
// carries the latest value.
func (r *Run) Report(p jobs.Progress) {
	next := &report{Progress: p.Bounded(), changes: 1}
	if last := r.progress.Load(); last != nil {
		if last.Progress == next.Progress {
			return
		}
		next.changes += last.changes
	}
	r.progress.Store(next)
}

// report is a handler's latest progress and the number of times that it has changed. That number shows activity even if
// the progress has returned to the same value between two heartbeats.
type report struct {
	jobs.Progress
	changes int64
}
