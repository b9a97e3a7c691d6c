package jobs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

// evacuate implements evacuate_worker. It succeeds only if every job leaves the worker with all of its saved state.
func (h *handlers) evacuate(ctx context.Context, t *executor.Task) (any, error) {
	args := struct {
		WorkerID entropy.WorkerID `json:"worker_id"`
		Within   entropy.Duration `json:"within"`
		Reason   string           `json:"reason"`
	}{Within: entropy.Duration(2 * time.Minute)}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	id, err := workerOf(t, args.WorkerID)
	if err != nil {
		return nil, err
	}
	if t.DryRun() {
		return map[string]any{"would": jobs.WorkerEvacuate, "worker_id": id, "within": args.Within}, nil
	}
	order := op(t, string(jobs.WorkerEvacuate))
	if order.Within = args.Within; args.Reason != "" {
		order.Reason = args.Reason
	}
	// Repeating the operation changes nothing, and returns the worker's current state.
	send := func(ctx context.Context) (entropy.WorkerInfo, error) {
		return h.Service.SetWorker(ctx, id, jobs.WorkerEvacuate, order)
	}
	if _, err := send(ctx); err != nil {
		return nil, fmt.Errorf("worker %s: %w", id, err)
	}
	t.Progress(10, "waiting until the jobs have left worker "+string(id))
	report, err := evacuation.Await(ctx, args.Within.D(), evacuation.Ordered(send))
	if entropy.ErrorCode(err) == entropy.CodeConflict {
		return nil, executor.Final(fmt.Errorf("worker %s: %w", id, err), string(entropy.CodeConflict))
	}
	if err != nil {
		return nil, fmt.Errorf("worker %s: %w", id, err)
	}
	shown := min(len(report.Jobs), maxReported)
	return map[string]any{"worker_id": id, "mode": jobs.WorkerEvacuate, "jobs": report.Jobs[:shown], "omitted": report.Omitted + len(report.Jobs) - shown}, nil
}

// isEvacuated reports whether a worker is under an operator's evacuation.
func (h *handlers) isEvacuated(ctx context.Context, id entropy.WorkerID) (bool, error) {
	workers, err := h.Service.Workers(ctx)
	if err != nil {
		return false, fmt.Errorf("list the workers: %w", err)
	}
	i := slices.IndexFunc(workers, func(w entropy.WorkerInfo) bool { return w.ID == id })
	if i < 0 {
		return false, entropy.Errorf(entropy.CodeNotFound, "worker %s not found", id)
	}
	return workers[i].EvacuateBy != nil, nil
}

// maxReported bounds the jobs in the action's result.
const maxReported = 100

// workerOf returns the worker that an action targets: the one given in its arguments, or else the request's entity.
func workerOf(t *executor.Task, named entropy.WorkerID) (entropy.WorkerID, error) {
	if named != "" {
		return named, nil
	}
	if kind, id := entropy.SplitEntity(t.Event.EntityID); kind == core.KindWorker && id != "" {
		return entropy.WorkerID(id), nil
	}
	return "", executor.Invalidf("worker_id is missing, and the request's entity is not a worker")
}
