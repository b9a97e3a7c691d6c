package worker

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A result that the control plane does not know stays in the spool, with its workspace, until its record in Node.unknown
// is due. Until then a control plane that is restored from a newer backup can still accept it.

// keepUnknown parks a result that got VerdictNotFound, and puts what only the spool holds next to its files.
func (n *Node) keepUnknown(r *result) {
	x := &r.exit
	n.recordUnknown(&jobs.UnknownJob{JobID: x.Completion.JobID, AssignmentID: x.ID(), Outcome: x.Completion.Outcome,
		Name: x.Owner.JobName, Tenant: x.Owner.Tenant, Submitter: x.Owner.Submitter, Directory: n.workspaceOf(r).Path()},
		map[string][]byte{workspace.Stdout: spooledOutput(x, workspace.Stdout), workspace.Stderr: spooledOutput(x, workspace.Stderr),
			"result.json": x.Completion.Result})
	n.out.park(r)
}

func (n *Node) recordUnknown(j *jobs.UnknownJob, files map[string][]byte) {
	if err := n.unknown.Add(j, files, time.Now()); err != nil {
		n.log.Error("cannot save the output of an unknown job; it stays in the spool", slog.String("job_id", string(j.JobID)), slog.Any("error", err))
	}
	n.log.Warn("the control plane does not know this assignment; its output and files are kept",
		slog.String("job_id", string(j.JobID)), slog.String("assignment_id", string(j.AssignmentID)), slog.String("tenant", j.Tenant),
		slog.String("submitter", j.Submitter), slog.String("directory", j.Directory), slog.Time("until", j.Until))
	retry.Wake(n.evac.news)
}

func (n *Node) forgetUnknown(id entropy.AssignmentID) {
	if err := n.unknown.Remove(id); err != nil {
		n.log.Warn("cannot remove the record of an unknown job", slog.Any("error", err))
	}
}

// sweepUnknown removes the unknown jobs that are due. It spares a result that is being offered again.
func (n *Node) sweepUnknown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, j := range n.unknown.Due(time.Now()) {
		n.out.mu.Lock()
		r := n.out.parked[j.AssignmentID]
		n.out.mu.Unlock()
		if ds := []spool.Decision{{AssignmentID: j.AssignmentID, Verdict: jobs.VerdictNotFound}}; r != nil && r.ex.decide(ctx, ds) == nil {
			n.logs.forget(ds)
			n.saves.forget(ds)
			n.out.remove([]*result{r})
		}
		if !n.out.has(j.AssignmentID) {
			n.forgetUnknown(j.AssignmentID)
			n.log.Info("the files of an unknown job are no longer kept", slog.String("job_id", string(j.JobID)), slog.String("directory", j.Directory))
		}
	}
}

// sendHeartbeat sends a heartbeat in which the unknown jobs are reported instead of held, because they have no lease.
// It offers them again when the control plane has restarted, perhaps from another backup.
func (s *session) sendHeartbeat(ctx context.Context, beat *jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	if beat.Unknown = s.n.unknown.Report(); len(beat.Unknown) > 0 {
		beat.Held = slices.DeleteFunc(slices.Clone(beat.Held), func(h entropy.Held) bool {
			_, kept := s.n.unknown.Get(h.AssignmentID)
			return kept && s.n.out.isParked(h.AssignmentID)
		})
	}
	reply, err := s.n.conf.Service.Heartbeat(ctx, *beat)
	if err == nil && reply.Epoch > max(s.epoch, s.reg.Epoch) {
		s.epoch = reply.Epoch
		s.n.out.unpark()
	}
	return reply, err
}
