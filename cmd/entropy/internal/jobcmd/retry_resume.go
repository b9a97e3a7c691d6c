package jobcmd

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// awaitCheckpoint waits until a canceled job has stopped and its last checkpoint has arrived. If a worker that is not
// connected may have a newer checkpoint, it warns, or fails if there is no other.
func awaitCheckpoint(ctx context.Context, a *cli.App, service cli.Client, id entropy.JobID) error {
	j, err := service.Job(ctx, id)
	if err != nil || j.Array != nil || j.Spec.Checkpoint == nil {
		return nil //nolint:nilerr // the retry request itself reports errors
	}
	if j, err = changes.AwaitCancel(ctx, service, j, a.Notef); err == nil && shipped.CheckpointSender(j) != "" {
		j, err = awaitFiles(ctx, a, service, j)
	}
	if err != nil || !j.State.Terminal() || j.State == entropy.Succeeded {
		return err
	}
	i := len(j.Attempts) - 1
	for i >= 0 && j.Attempts[i].StartedAt == nil {
		i--
	}
	if i < 0 || j.Attempts[i].Usage != nil && shipped.CheckpointSender(j) == "" { // its worker has reported everything
		return nil
	}
	worker := j.Attempts[i].WorkerID
	workers, err := service.Workers(ctx)
	switch away := func(w entropy.WorkerInfo) bool { return w.ID == worker && w.State != jobs.WorkerAlive }; {
	case err != nil || !slices.ContainsFunc(workers, away):
	case len(j.Checkpoints) == 0:
		return entropy.Errorf(entropy.CodeConflict, "cannot resume job %s: no checkpoint has arrived, and worker %s, which may have one, is not connected",
			cli.JobRef(j), worker).WithHint("try again when the worker is back, or start from the beginning with: entropy retry %s", cli.JobRef(j))
	default:
		a.Notef("warning: worker %s is not connected, and may have a newer checkpoint of job %s; "+
			"to use that one, cancel the new job, and retry again when the worker is back", worker, cli.JobRef(j))
		if len(changes.Senders(j)) > 0 && dirid.ModeOf(&j.Spec).UsesSubmitDir() {
			a.Notef("the new job first waits up to 10 minutes for the other files of job %s", cli.JobRef(j))
		}
	}
	return nil
}
