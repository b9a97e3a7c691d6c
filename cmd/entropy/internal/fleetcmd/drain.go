package fleetcmd

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// drainInterval is how often drain --wait checks the worker.
const drainInterval = time.Second

// awaitDrained waits until the jobs of a drained worker, or of one of its GPUs, have ended. For a whole worker it
// also waits for a later heartbeat without jobs or results, because a job's files can follow its end.
func awaitDrained(ctx context.Context, a *cli.App, service cli.Client, id entropy.WorkerID, gpu string) (entropy.WorkerInfo, error) {
	var idle *entropy.WorkerInfo // the worker when its last job had ended
	for noted := 0; ; {
		active, err := cli.Patiently(ctx, a, func() ([]*entropy.Job, error) { return cli.JobsOn(ctx, service, id) })
		if err != nil {
			return entropy.WorkerInfo{}, err
		}
		w, err := findWorker(ctx, a, service, id)
		if err != nil {
			return w, err
		}
		drained := w.Draining
		if gpu != "" {
			d, err := w.Device(gpu)
			if err != nil {
				return w, err
			}
			drained, active = d.Aside != "", slices.DeleteFunc(active, func(j *entropy.Job) bool { return !usesGPU(j, id, d) })
		}
		switch {
		case !drained:
			return w, entropy.Errorf(entropy.CodeConflict, "worker %s was resumed before its jobs had ended", id)
		case w.State == jobs.WorkerLost:
			return w, entropy.Errorf(entropy.CodeConflict, "worker %s is drained but lost, so it may still be running jobs", id)
		case len(active) > 0:
			if idle = nil; noted != len(active) {
				noted = len(active)
				a.Notef("waiting for %s on %s", human.Count(noted, "job"), id)
			}
		case gpu != "" || w.State == jobs.WorkerLeft:
			return w, nil
		case idle == nil:
			idle = &w
		case w.LastHeartbeat != nil && w.HeartbeatSeq != idle.HeartbeatSeq && w.Running+w.Spooled == 0:
			return w, nil
		}
		if retry.Sleep(ctx, drainInterval) != nil {
			return w, context.Cause(ctx)
		}
	}
}

// usesGPU reports whether a job that runs on a worker has a share of one of that worker's GPUs.
func usesGPU(j *entropy.Job, id entropy.WorkerID, d *jobs.Device) bool {
	t := j.LastAttempt()
	return t.WorkerID == id && slices.ContainsFunc(t.GPUs, d.Owns) ||
		slices.ContainsFunc(t.Members, func(m jobs.JobMember) bool { return m.WorkerID == id && slices.ContainsFunc(m.GPUs, d.Owns) })
}
