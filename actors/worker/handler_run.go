package worker

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/joblog"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/handler"
)

// handlerRun is one running call of a handler. It holds the call's large values, so that the goroutine's stack need not grow.
type handlerRun struct {
	*handler.Attempt // its Term implements deadline.Target

	run  Run
	exit spool.Exit

	name         string // of the handler
	broken       string // see supervisor.StartItem
	stopped      entropy.Reason
	spoolsOutput bool
	artifacts    *entropy.JobSpec // the spec, if it says anything about artifacts; otherwise noArtifacts

	progress atomic.Pointer[report] // the handler's latest progress report
	began    time.Duration          // on the boot clock
	limit    atomic.Int64           // its current time limit
}

// noArtifacts stands for the spec of a job that sets nothing about artifacts, which saves a large copy.
var noArtifacts entropy.JobSpec

func (h *handlers) newRun(it *supervisor.StartItem, began time.Duration) *handlerRun {
	a, spec := &it.Assignment, &it.Assignment.Spec
	r := &handlerRun{Attempt: handler.NewAttempt(), name: spec.Handler, broken: it.Broken, stopped: it.Stopped, spoolsOutput: it.SpoolsOutput,
		artifacts: &noArtifacts, began: began}
	r.run = Run{JobID: a.JobID, AssignmentID: a.AssignmentID, Attempt: a.Attempt, GPUs: a.GPUs, Payload: spec.Payload, Env: spec.Env, Actor: spec.Actor,
		h: h, progress: &r.progress, dir: h.root.Dir(a.AssignmentID), inputs: spec.CountInputs(),
		maxLog: it.MaxLog, logger: h.conf.Logger, checkpoint: spec.Checkpoint}
	r.exit.Completion.JobID, r.exit.Completion.AssignmentID = a.JobID, a.AssignmentID
	if len(spec.Artifacts) > 0 || spec.ArtifactsOn != "" || spec.Cwd != "" {
		r.artifacts = new(*spec)
	}
	return r
}

// Kill implements deadline.Target. It cannot force the handler to stop, because a goroutine cannot be killed.
func (r *handlerRun) Kill() {
	r.run.logger.Warn("a handler is still running after its context was canceled; it keeps its slot until it returns",
		slog.String("handler", r.name), slog.String("job_id", string(r.exit.Completion.JobID)))
}

// main calls the handler and records its result.
func (r *handlerRun) main() {
	c, began := &r.exit.Completion, time.Now()
	c.StartedAt = began.UTC()
	defer r.finish(began) // runs even if the handler calls runtime.Goexit
	if r.broken != "" {
		c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, handler.Cut(r.broken)
		if r.stopped != "" {
			c.Outcome, c.Reason = jobs.OutcomeStopped, r.stopped
		}
		return
	}
	do := r.run.h.conf.Handlers[r.name]
	r.Call(c, func(ctx context.Context) (any, error) { return do(handler.WithWorker(ctx, r.run.h.staying), &r.run) }, r.run.Stderr)
}

// finish completes the run's exit record and queues it for the spool.
func (r *handlerRun) finish(began time.Time) {
	c := &r.exit.Completion
	r.End(c, entropy.Duration(r.limit.Load()))
	r.describe()
	ended := time.Now()
	c.FinishedAt = ended.UTC()
	c.Usage = &jobs.Usage{Wall: entropy.Duration(ended.Sub(began))}
	joblog.Seal(&r.exit, r.run.dir, r.run.maxLog, r.spoolsOutput)
	r.run.h.ended.put(r)
}

// describe adds the handler's output and artifacts to its exit record.
func (r *handlerRun) describe() {
	run, x, c := &r.run, &r.exit, &r.exit.Completion
	if run.stdout != nil {
		x.Stdout = run.stdout.Finish()
		c.Notes = append(c.Notes, run.stdout.LeftOut("standard output")...)
	}
	if run.stderr != nil {
		x.Stderr = run.stderr.Finish()
		c.Notes = append(c.Notes, run.stderr.LeftOut("standard error")...)
	}
	for _, log := range []*workspace.Log{run.stdout, run.stderr} {
		if log != nil && log.Failed() != nil {
			c.Notes = append(c.Notes, reasons.OutputLost.String()+" because the worker could not write the log: "+log.Failed().Error())
		}
	}
	if len(r.artifacts.Artifacts) == 0 && !run.h.hasWorkspace(run.AssignmentID) {
		return // the handler never requested a directory, so it has no artifacts
	}
	if err := workspace.Gather(context.Background(), x, r.artifacts, workspace.Wanted{Workdir: run.dir.Scratch(), Artifacts: run.dir.Artifacts()}); err != nil {
		c.Outcome, c.Reason, c.Message, c.Result = jobs.OutcomeFailed, entropy.ReasonArtifact, handler.Cut(err.Error()), nil
	}
}
