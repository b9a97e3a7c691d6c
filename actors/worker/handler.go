package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/handler"
)

// Handler carries out jobs in the worker's own process. It runs in its own
// goroutine, with as many others as the node has slots.
//
// The result is encoded as JSON, at most [entropy.MaxResult] bytes, and stored
// with the job. An error, or a panic, fails the attempt. The context ends when
// the job is to stop: its run timeout, a cancel, the end of trust under the
// contract "stop", or the end of the node. A handler that goes on regardless
// cannot be killed: it keeps its slot and its lease until it returns.
type Handler func(ctx context.Context, run *Run) (result any, err error)

// Run is what a handler knows about its job. It is valid until the handler returns.
type Run struct {
	JobID        entropy.JobID
	AssignmentID entropy.AssignmentID
	Attempt      int             // 1 for the first
	Payload      json.RawMessage // of the job; do not change it
	Env          map[string]string
	GPUs         []entropy.GPUShare // that the attempt owns, by index
	Actor        bool               // Env has entropy.EnvToken and entropy.EnvServer

	h        *handlers
	progress *atomic.Pointer[entropy.Progress]
	dir      workspace.Dir
	inputs   int
	stdout   *workspace.Log // nil until asked for
	stderr   *workspace.Log
	maxLog   int64
	logger   *slog.Logger

	checkpoint *entropy.CheckpointPolicy
}

// InputDir returns the directory of the job's inputs. It must not be changed.
func (r *Run) InputDir() string { return r.dir.InputsOrEmpty(r.inputs) }

// ArtifactDir makes and returns a directory. Every file in it when the handler
// returns without an error becomes an artifact of the job.
func (r *Run) ArtifactDir() (string, error) {
	d, err := r.h.workspace(r.AssignmentID)
	return d.Artifacts(), err
}

// Stdout returns the job's standard output. It is capped; see Config.MaxLog.
// Like Stderr and Logger it may be called from the handler's goroutine only;
// what it returns may be used from any.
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

// Report says how far the job is. It may be called as often as one likes, from any
// goroutine: the next heartbeat has the newest.
func (r *Run) Report(p entropy.Progress) {
	p = p.Bounded()
	r.progress.Store(&p)
}

// Permanent marks an error that another attempt would not cure: the job fails.
func Permanent(err error) error { return handler.Permanent(err) }

// WithExitCode gives the attempt that fails with err an exit code, for the
// job's retry policy to tell by; 1 is that of an error without.
func WithExitCode(err error, code int) error { return handler.WithExitCode(err, code) }

// RetryAfter marks an error after which the next attempt waits for d, at most a day, in
// place of the backoff of the job's retry policy: whoever was asked has said when to come
// again.
func RetryAfter(err error, d time.Duration) error { return handler.RetryAfter(err, d) }

// Snooze returns an error that ends the attempt without spending one. The next attempt follows
// after d, at most a day. A job that may not be retried fails.
func Snooze(d time.Duration) error {
	return handler.Snooze(errors.New("it asked to run again later"), d)
}
