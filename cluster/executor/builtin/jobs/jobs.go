// Package jobs executes Entropy's own commands: restart_job, retry_step, cancel_job, submit_job, drain_worker,
// evacuate_worker, resume_worker, quarantine_worker and for_each.
//
// Each command calls the control plane with operation IDs derived from the action's or the job's ID. This makes
// retries safe: a job is restarted once per action, and only one copy of it runs.
package jobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

// Service is the part of [entropy.Service] that this package uses.
type Service interface {
	Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error)
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Cancel(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error)
	Retry(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error)
	Wait(ctx context.Context, ids []entropy.JobID, max time.Duration) ([]*entropy.Job, error)
	Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error)
	RequestAction(ctx context.Context, r entropy.ActionRequest) (entropy.ActionResult, error)
	WaitAction(ctx context.Context, id entropy.ActionID, max time.Duration) (entropy.ActionInfo, error)
	SetAction(ctx context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (entropy.ActionInfo, error)
	SetWorker(ctx context.Context, id entropy.WorkerID, mode entropy.WorkerMode, op entropy.Operation) (entropy.WorkerInfo, error)
	CheckSubmit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error)
	Bulk(ctx context.Context, r entropy.BulkRequest) (entropy.BulkReply, error)
	Workers(ctx context.Context) ([]entropy.WorkerInfo, error)
}

// Config sets the service that the commands call, and the identity that they use.
type Config struct {
	Service Service
	// As is the principal that makes the calls. The default is an admin named "executor".
	As core.Principal
	// Poll is the longest single wait for a job to end; 0 means 20 s.
	Poll time.Duration
}

type handlers struct {
	Config
}

// Register registers the handlers of [Commands].
func Register(to executor.Registry, conf Config) error {
	if conf.Service == nil {
		return errors.New("jobs: a service is required")
	}
	if conf.As == (core.Principal{}) {
		conf.As = core.Principal{Role: core.RoleAdmin, Name: "executor"}
	}
	conf.Poll = cmp.Or(conf.Poll, 20*time.Second)
	h := &handlers{Config: conf}
	const job, force = "job_id string default: the entity", "force boolean even if it succeeded"
	const worker = "worker_id string default: the entity"
	for command, x := range map[string]struct {
		fn   executor.Handler
		args executor.Option
	}{
		"restart_job":       {h.restart, builtin.Args("cancels a job and submits it again", job, force)},
		"retry_step":        {h.retry, builtin.Args("submits a finished job again", job, force)},
		"cancel_job":        {h.cancel, builtin.Args("cancels a job", job)},
		"submit_job":        {h.submit, builtin.Args("submits a job", "spec* object as in POST /v1/jobs", "array object", "hold boolean submit it held")},
		"drain_worker":      {h.worker(jobs.WorkerDrain), builtin.Args("drains a worker: it finishes its jobs and takes no more", worker)},
		"quarantine_worker": {h.worker(jobs.WorkerQuarantine), builtin.Args("quarantines a suspect worker", worker)},
		"resume_worker": {h.worker(jobs.WorkerResume), builtin.Args("ends a worker's drain and evacuation, or its quarantine", worker,
			"only_evacuation boolean end only an evacuation, and keep a drain or quarantine")},
		"evacuate_worker": {h.evacuate, builtin.Args("makes a worker save its jobs and hand them back", worker,
			"within string the time that it may take (default 2m)", "reason string shown in the worker's state")},
		actions.CommandForEach: {h.each, builtin.Args("requests an action for each entity and collects the results",
			"entities* array as in printer:7", "action* object command, args and the rest of attrs",
			"at_once integer how many run at a time (default 10)", "stop_after integer stop requesting after this many failures")},
	} {
		options := []executor.Option{executor.DryRun(), executor.Repeatable(), x.args}
		if command == actions.CommandForEach { // separate slots, because its child actions may need this executor
			options = append(options, executor.Apart(forEachSlots))
		}
		to.Handle(command, func(ctx context.Context, t *executor.Task) (any, error) {
			return x.fn(core.WithPrincipal(ctx, h.As), t)
		}, options...)
	}
	return nil
}

// op returns an idempotent operation for one step of an action.
func op(t *executor.Task, step string) entropy.Operation { return operation(step, t.ActionID(), t) }

// operation returns an idempotent operation whose ID is derived from step and from "of", an action or job ID. The
// latter is hashed, because it may already have the maximum length of an ID.
func operation(step, of string, t *executor.Task) entropy.Operation {
	h := sha256.Sum256([]byte(of))
	return entropy.Operation{ID: step + "-" + hex.EncodeToString(h[:20]), Reason: "action " + t.ActionID() + " (" + t.Order.Command + ")"}
}

// jobArgs selects a job. JobID defaults to the request's entity.
type jobArgs struct {
	JobID entropy.JobID `json:"job_id"`
	Force bool          `json:"force"`
}

func (h *handlers) job(ctx context.Context, t *executor.Task) (jobArgs, *entropy.Job, error) {
	var args jobArgs
	if err := t.Args(&args); err != nil {
		return args, nil, err
	}
	if kind, id := entropy.SplitEntity(t.Event.EntityID); args.JobID == "" && kind == entropy.KindJob {
		args.JobID = entropy.JobID(id)
	}
	if args.JobID == "" {
		return args, nil, executor.Invalidf("job_id is missing, and the request's entity is not a job")
	}
	job, err := h.Service.Job(ctx, args.JobID)
	if err != nil {
		return args, nil, fmt.Errorf("job %s: %w", args.JobID, err)
	}
	return args, job, nil
}

// restart cancels the job if it is still active, waits until it has ended, and resubmits it. Restarting a job that
// succeeded requires force.
//
// Resubmitting creates a copy, and each job gets at most one. If the job was restarted before, restart follows the
// chain and restarts the latest copy. If it finds a copy that was created after this action was requested, the work is
// already done, whether by a crashed attempt of this action or by another action.
func (h *handlers) restart(ctx context.Context, t *executor.Task) (any, error) {
	args, job, err := h.job(ctx, t)
	if err != nil {
		return nil, err
	}
	if t.DryRun() {
		if job.State == entropy.Succeeded && !args.Force {
			return nil, succeeded(job, "restarted")
		}
		if err := h.checkRetry(ctx, job.ID); err != nil {
			return nil, err
		}
		return map[string]any{"would": "restart", "job_id": job.ID, "state": job.State, "cancel_first": !job.State.Terminal()}, nil
	}
	asked, err := h.Service.Action(ctx, entropy.ActionID(t.ActionID()))
	if err != nil {
		return nil, fmt.Errorf("read the time of the request: %w", err)
	}
	first, was := job.ID, job.State
	for {
		if job.State == entropy.Succeeded && !args.Force {
			return nil, succeeded(job, "restarted")
		}
		if !job.State.Terminal() {
			if err := h.checkRetry(ctx, job.ID); err != nil { // do not cancel a job that cannot run again
				return nil, err
			}
			if job, err = h.end(ctx, t, job.ID); err != nil {
				return nil, err
			}
			// If the job succeeded in the meantime, there is nothing to restart.
			if job.State == entropy.Succeeded && !args.Force {
				return map[string]any{"job_id": job.ID, "state": job.State, "restarted": false}, nil
			}
		}
		t.Progress(80, "job "+string(job.ID)+" is "+string(job.State)+"; submitting it anew")
		if job, err = h.successor(ctx, t, job.ID); err != nil {
			return nil, err
		}
		if !job.CreatedAt.Before(asked.CreatedAt) {
			return map[string]any{"job_id": first, "was": was, "new_job_id": job.ID, "restarted": true}, nil
		}
	}
}

// checkRetry uses a dry run to test whether the job could be resubmitted. It ignores the objection that the job has not
// ended yet.
func (h *handlers) checkRetry(ctx context.Context, id entropy.JobID) error {
	reply, err := h.Service.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbRetry, IDs: []entropy.JobID{id}, DryRun: true})
	if err == nil && len(reply.Items) > 0 && reply.Items[0].Error != nil && reply.Items[0].Error.Code != entropy.CodeConflict {
		return fmt.Errorf("job %s cannot run again: %w", id, reply.Items[0].Error)
	}
	return err
}

// successor resubmits a finished job. It is idempotent: every call returns the same new job.
func (h *handlers) successor(ctx context.Context, t *executor.Task, id entropy.JobID) (*entropy.Job, error) {
	next, err := h.Service.Retry(ctx, id, operation("again", string(id), t))
	if err != nil {
		return nil, fmt.Errorf("retry job %s: %w", id, err)
	}
	return next, nil
}

func succeeded(job *entropy.Job, done string) error {
	return executor.Final(fmt.Errorf("job %s has succeeded; it is %s only with force", job.ID, done), string(entropy.CodeConflict))
}

// end cancels a job and waits until its end is confirmed: its processes are gone,
// or its lease has ended.
func (h *handlers) end(ctx context.Context, t *executor.Task, id entropy.JobID) (*entropy.Job, error) {
	t.Progress(10, "canceling job "+string(id))
	job, err := h.Service.Cancel(ctx, id, operation("cancel", t.ActionID()+"\x00"+string(id), t))
	if entropy.ErrorCode(err) == entropy.CodeConflict { // the job has already ended
		job, err = h.Service.Job(ctx, id)
	}
	if err != nil {
		return nil, fmt.Errorf("cancel job %s: %w", id, err)
	}
	for !job.State.Terminal() {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("job %s is %s and has not been confirmed to have ended: %w", id, job.State, err)
		}
		t.Progress(40, "waiting until job "+string(id)+" has ended")
		ended, err := h.Service.Wait(ctx, []entropy.JobID{id}, h.Poll)
		if err != nil {
			return nil, fmt.Errorf("wait for job %s: %w", id, err)
		}
		if len(ended) > 0 {
			job = ended[0]
		}
	}
	return job, nil
}

// retry resubmits a finished job, or the failed members of an array. Like restart, it acts on the latest copy of a job
// that was retried before.
func (h *handlers) retry(ctx context.Context, t *executor.Task) (any, error) {
	args, job, err := h.job(ctx, t)
	if err != nil {
		return nil, err
	}
	asked, err := h.Service.Action(ctx, entropy.ActionID(t.ActionID()))
	if err != nil {
		return nil, fmt.Errorf("read the time of the request: %w", err)
	}
	for first := job.ID; ; {
		switch {
		case !job.State.Terminal():
			return nil, executor.Final(fmt.Errorf("job %s is %s; use restart_job to cancel it first", job.ID, job.State), string(entropy.CodeConflict))
		case job.State == entropy.Succeeded && !args.Force:
			return nil, succeeded(job, "retried")
		case t.DryRun():
			if err := h.checkRetry(ctx, job.ID); err != nil {
				return nil, err
			}
			return map[string]any{"would": "retry", "job_id": job.ID, "state": job.State}, nil
		}
		if job, err = h.successor(ctx, t, job.ID); err != nil {
			return nil, err
		}
		if !job.CreatedAt.Before(asked.CreatedAt) {
			return map[string]any{"job_id": first, "new_job_id": job.ID}, nil
		}
	}
}

// cancel ends a job and waits until that is confirmed.
func (h *handlers) cancel(ctx context.Context, t *executor.Task) (any, error) {
	_, job, err := h.job(ctx, t)
	if err != nil {
		return nil, err
	}
	if t.DryRun() {
		return map[string]any{"would": "cancel", "job_id": job.ID, "state": job.State}, nil
	}
	if !job.State.Terminal() {
		if job, err = h.end(ctx, t, job.ID); err != nil {
			return nil, err
		}
	}
	return map[string]any{"job_id": job.ID, "state": job.State}, nil
}

// submit submits a job. Its idempotency key contains the action's ID, so a retry finds the same job.
func (h *handlers) submit(ctx context.Context, t *executor.Task) (any, error) {
	var args struct {
		Spec  json.RawMessage    `json:"spec"`
		Array *entropy.ArraySpec `json:"array"`
		Hold  bool               `json:"hold"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	sub := entropy.Submission{IdempotencyKey: "action:" + t.ActionID(), Array: args.Array, Hold: args.Hold}
	if err := json.Unmarshal(args.Spec, &sub.Spec); err != nil {
		return nil, executor.Invalidf("the spec: %w", err)
	}
	submit, would := h.Service.Submit, map[string]any{"would": "submit", "name": sub.Spec.Name, "command": sub.Spec.Command}
	if t.DryRun() {
		submit = h.Service.CheckSubmit
	}
	res, err := submit(ctx, []entropy.Submission{sub})
	if err != nil {
		return nil, fmt.Errorf("submit: %w", err)
	}
	if len(res) != 1 {
		return nil, fmt.Errorf("submit: %d answers to one submission", len(res))
	}
	if res[0].Error != nil {
		return nil, fmt.Errorf("submit: %w", res[0].Error)
	}
	if t.DryRun() {
		return would, nil
	}
	return map[string]any{"job_id": res[0].ID, "created": res[0].Created}, nil
}

// worker returns a handler that sets a worker's mode.
func (h *handlers) worker(mode entropy.WorkerMode) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		var args struct {
			WorkerID       entropy.WorkerID `json:"worker_id"`
			OnlyEvacuation bool             `json:"only_evacuation"`
		}
		if err := t.Args(&args); err != nil {
			return nil, err
		}
		var err error
		if args.WorkerID, err = workerOf(t, args.WorkerID); err != nil {
			return nil, err
		}
		var evacuated bool
		if args.OnlyEvacuation || mode == jobs.WorkerResume {
			evacuated, err = h.isEvacuated(ctx, args.WorkerID) // without only_evacuation, it only decides the note
		}
		send := mode
		switch {
		case !args.OnlyEvacuation:
		case err != nil:
			return nil, err
		case !evacuated:
			return map[string]any{"worker_id": args.WorkerID, "note": "it is not evacuated, so nothing was changed"}, nil
		case mode == jobs.WorkerResume:
			send = evacuation.End
		}
		if t.DryRun() {
			return map[string]any{"would": mode, "worker_id": args.WorkerID}, nil
		}
		w, err := h.Service.SetWorker(ctx, args.WorkerID, send, op(t, string(send)))
		if err != nil {
			return nil, fmt.Errorf("worker %s: %w", args.WorkerID, err)
		}
		result := map[string]any{"worker_id": args.WorkerID, "mode": mode, "running": w.Running}
		if mode == jobs.WorkerResume && w.Draining {
			result["note"] = "its evacuation has ended, but it stays drained or quarantined"
		} else if send == jobs.WorkerResume && evacuated {
			result["note"] = "its evacuation has ended, and so has any drain"
		}
		return result, nil
	}
}
