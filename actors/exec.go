package actors

import (
	"cmp"
	"context"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// openExec admits and records a command beside a running job, and returns the tunnel to it.
func (s *System) openExec(ctx context.Context, id entropy.JobID, x *jobs.Exec) (io.ReadWriteCloser, error) {
	j, missing := s.jobs.Find(ctx, id)
	if err := cmp.Or(x.Validate(), missing, s.ops.Writable()); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.gate.MayExec(ctx, j), s.checkExec(j)); err != nil {
		return nil, err
	}
	record := jobs.RequestExec{AssignmentID: j.Lease.AssignmentID, Command: x.Command, Principal: core.PrincipalFrom(ctx).String()}
	if _, err := s.jobs.Command(ctx, id, &job.Command{Cmd: record}); err != nil {
		return nil, err
	}
	return s.tunnels.Open(ctx, j.Lease.WorkerID, jobs.TunnelOrder{JobID: id, AssignmentID: record.AssignmentID, Exec: x})
}

// checkExec returns an error unless j has a process, on a worker that can run a command beside it.
func (s *System) checkExec(j *entropy.Job) error {
	switch {
	case j.Array != nil:
		return entropy.Errorf(entropy.CodeInvalid, "%s is an array", j.ID).WithHint("name one of its running members")
	case j.Spec.Handler != "":
		return entropy.Errorf(entropy.CodeInvalid, "job %s is a Go handler, which has no process of its own to run a command beside", j.ID)
	case j.State.Terminal():
		return entropy.Errorf(entropy.CodeConflict, "job %s has already finished (%s)", j.ID, j.State).WithHint("see entropy job %s", j.ID)
	case j.State != entropy.Running:
		return entropy.Errorf(entropy.CodeConflict, "job %s is %s, not running", j.ID, j.State).WithHint("see why: entropy explain %s", j.ID)
	}
	switch w, ok := s.registry.Info(j.Lease.WorkerID); {
	case !ok:
		return entropy.Errorf(entropy.CodeUnavailable, "worker %s is not connected", j.Lease.WorkerID)
	case w.TooOld():
		return errTooOld(w.ID, "run a command beside a job")
	}
	return nil
}
