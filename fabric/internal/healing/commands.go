package healing

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// Commands lists the action commands that deal with a faulty worker or a stuck job. Each refuses to act unless there is
// an open alarm about that worker or job.
var Commands = []string{analysis.CommandMarkSlow, analysis.CommandQuarantineForTenant, analysis.CommandRestartStuck}

// Register registers the handlers of [Commands] with an executor.
func (h *Healer) Register(to executor.Registry) {
	const worker, tenant = "worker_id* string", "tenant* string whose jobs raised the alarm"
	handle := func(command string, fn executor.Handler, args executor.Option) {
		to.Handle(command, func(ctx context.Context, t *executor.Task) (any, error) {
			select {
			case <-h.ready:
				return fn(ctx, t)
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			}
		}, executor.DryRun(), executor.Repeatable(), args)
	}
	handle(analysis.CommandQuarantineForTenant, h.restrict(jobs.RestrictQuarantined),
		builtin.Args("keeps a tenant's jobs from a failing worker until it passes a trial", worker, tenant))
	handle(analysis.CommandMarkSlow, h.restrict(jobs.RestrictSlow), builtin.Args("keeps the last jobs of a tenant's batches from a slow worker", worker, tenant))
	handle(analysis.CommandRestartStuck, h.restart,
		builtin.Args("stops a stuck attempt and queues its job again, if its owner allowed that", "job_id* string", "assignment_id* string"))
}

func (h *Healer) restrict(kind jobs.RestrictionKind) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		var args struct {
			Worker entropy.WorkerID `json:"worker_id"`
			Tenant string           `json:"tenant"`
		}
		if err := t.Args(&args); err != nil {
			return nil, err
		}
		h.remedy.Lock()
		defer h.remedy.Unlock()
		w, err := h.journal.Worker(ctx, args.Worker)
		if err != nil {
			return nil, err
		}
		if r := w.Restricted(kind, args.Tenant); r != nil {
			return map[string]any{"worker_id": w.ID, "restriction": r}, nil
		}
		h.mu.Lock()
		r, err := h.monitor.Remedy(w.ID, args.Tenant, kind, time.Now())
		h.mu.Unlock()
		switch {
		case err != nil:
			h.conf.Logger.Warn("a remedy was refused", "worker", w.ID, "tenant", args.Tenant, "why", entropy.AsError(err).Message)
			return nil, err
		case t.DryRun():
			return map[string]any{"would": t.Order.Command, "worker_id": w.ID, "restriction": r}, nil
		}
		if err := h.conf.System.Restrict(ctx, w.ID, r, true); err != nil {
			return nil, err
		}
		h.count(t)
		h.conf.Logger.Warn("a worker was restricted", "worker", w.ID, "tenant", r.Tenant,
			"restriction", kind, "why", r.Reason, "trial_in", r.Pause, "action", t.ActionID())
		return map[string]any{"worker_id": w.ID, "restriction": r}, nil
	}
}

func (h *Healer) restart(ctx context.Context, t *executor.Task) (any, error) {
	var args struct {
		Job        entropy.JobID        `json:"job_id"`
		Assignment entropy.AssignmentID `json:"assignment_id"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	why := h.Stuck(args.Job)
	result := map[string]any{"job_id": args.Job, "restarted": why != "" && !t.DryRun(), "evidence": why}
	switch {
	case why == "": // the job has ended or made progress since the alarm
		return result, nil
	case t.DryRun():
		result["would"] = "restart"
		return result, nil
	}
	if err := h.conf.System.RestartStuck(ctx, args.Job, jobs.RestartStuck{AssignmentID: args.Assignment, Message: why}); err != nil {
		return nil, err
	}
	h.count(t)
	h.conf.Logger.Warn("a stuck job is being restarted", "job", args.Job, "why", why, "action", t.ActionID())
	return result, nil
}

func (h *Healer) count(t *executor.Task) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.applied[t.Order.Command]++
}

// Applied returns how often each remedy was applied since the start.
func (h *Healer) Applied() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := make(map[string]int, len(Commands))
	for _, command := range Commands {
		all[command] = h.applied[command]
	}
	return all
}
