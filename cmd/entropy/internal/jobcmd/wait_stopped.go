package jobcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// maxStopChecks bounds the jobs and dependencies that one round of a wait looks up.
const maxStopChecks = 16

// checkStopped ends the wait if --max-failures holds one of the jobs, or an array that they depend on. A failed lookup is
// ignored, because the next round repeats it.
func (w *waiter) checkStopped(ctx context.Context, open []entropy.JobID) error {
	var ids []entropy.JobID
	for i := range min(len(open), maxStopChecks/4) { // each round takes the next few
		ids = append(ids, open[(w.rounds*maxStopChecks/4+i)%len(open)])
	}
	for i := 0; i < min(len(ids), maxStopChecks); i++ {
		j, err := w.service.Job(ctx, ids[i])
		if err != nil {
			continue
		}
		if j.Stopped && j.Array != nil && (!w.original || !j.State.Terminal()) {
			return w.stopped(ctx, j)
		}
		w.mayStop = w.mayStop || j.Array != nil && j.Array.MaxFailures > 0
		if j.Stopped && j.Spec.Array != nil && j.State != entropy.Running {
			ids = append(ids, j.Spec.Array.Of)
		}
		for _, d := range j.Spec.After {
			if j.State == entropy.Scheduled && !slices.Contains(ids, d.Job) {
				ids = append(ids, d.Job)
			}
		}
	}
	return nil
}

func (w *waiter) stopped(ctx context.Context, array *entropy.Job) error {
	w.bar.clear()
	fmt.Fprint(w.a.Stderr, failuresOf(ctx, w.a, w.service, array))
	return cli.Outcome{Code: cli.ExitJobFailed, Message: fmt.Sprintf("array %[1]s is %s; fix the cause, as with edit --here, and then run: entropy release %[1]s",
		cli.JobRef(array), array.Message)}
}
