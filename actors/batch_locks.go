package actors

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/lockname"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// explainBatch adds to x any problem that a worker reported with a batch job's directory.
func (s *System) explainBatch(j *entropy.Job, x *entropy.Explanation) {
	if !dirid.ModeOf(&j.Spec).UsesSubmitDir() || len(j.Attempts) == 0 {
		return
	}
	switch _, last := j.Refusals(); {
	case last == nil || j.State == entropy.Running || j.State.Terminal():
	case reasons.LockWait.In(last.Message):
		x.Causes = slices.DeleteFunc(x.Causes, func(h jobs.Hurdle) bool { return h.Code != jobs.HurdleHeld })
		x.Causes = append(x.Causes, jobs.Hurdle{Code: jobs.HurdleLost, Text: last.Message})
		x.Summary = x.Causes[0].Text
	case j.Excludes(last.WorkerID):
		x.Notes = append(x.Notes, "worker "+string(last.WorkerID)+" refused it: "+last.Message)
	}
}

// withLostLocks fills in each assignment's LostLocks: the directory locks that lost attempts may still hold, and that
// the batch job must wait for. It does not modify the slice that it is given.
func (s *System) withLostLocks(ctx context.Context, list []jobs.Assignment) []jobs.Assignment {
	for i := range list {
		if names := lockname.Lost(&list[i], func(id entropy.JobID) (*entropy.Job, error) { return s.jobs.FindJob(ctx, id) }); names != nil {
			list = slices.Clone(list)
			list[i].LostLocks = names
		}
	}
	return list
}
