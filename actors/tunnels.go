package actors

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

var _ jobs.TunnelService = (*System)(nil)

// OpenTunnel implements jobs.TunnelService.
func (s *System) OpenTunnel(ctx context.Context, r jobs.TunnelRequest) (io.ReadWriteCloser, error) {
	if r.Exec != nil {
		return s.openExec(ctx, r.JobID, r.Exec)
	}
	if r.Port < 0 || r.Port > 65535 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "port %d must be between 1 and 65535", r.Port)
	}
	t, err := s.awaitAttempt(ctx, r)
	if err != nil {
		return nil, err
	}
	if w, ok := s.registry.Info(t.WorkerID); ok && !w.RunsCommands() {
		return nil, entropy.Errorf(entropy.CodeInvalid, "worker %s runs only Go handlers, and opens no tunnels", t.WorkerID)
	}
	if t.End != "" { // the worker may be dormant by now; wake it by ending its long poll for jobs
		s.scheduler.Tell(scheduler.Withdraw{Worker: t.WorkerID})
	}
	return s.tunnels.Open(ctx, t.WorkerID, jobs.TunnelOrder{JobID: r.JobID, AssignmentID: t.AssignmentID, Port: r.Port})
}

// awaitAttempt returns the newest started attempt that matches r, waiting for one if necessary. Port forwarding
// needs a running attempt, but the output streams may still be drained after it ends.
func (s *System) awaitAttempt(ctx context.Context, r jobs.TunnelRequest) (*entropy.Attempt, error) {
	limited, cancel := context.WithTimeout(ctx, min(r.Wait, service.MaxWait))
	defer cancel()
	var j *entropy.Job
	var t *entropy.Attempt
	found, err := s.bell.Wait(limited, func() (_ bool, err error) {
		if j, err = s.jobs.FindJob(ctx, r.JobID); err != nil {
			return false, err
		}
		if t = jobdir.StartedAttempt(j, 0); t != nil && t.Number > r.After && (t.End == "" || r.Port == 0) {
			return true, nil
		}
		if j.State.Terminal() {
			err = entropy.Errorf(entropy.CodeConflict, "job %s has already finished (%s)", j.ID, j.State).
				WithHint("see entropy job %s", j.ID)
		}
		return false, err
	}, bell.JobKey(r.JobID))
	switch {
	case found || err != nil:
		return t, err
	case ctx.Err() != nil:
		return nil, entropy.Errorf(entropy.CodeUnavailable, "the tunnel was canceled: %v", context.Cause(ctx))
	}
	return nil, entropy.Errorf(entropy.CodeConflict, "job %s is %s, not running", j.ID, j.State).
		WithHint("see why: entropy explain %s", j.ID)
}

// TunnelOrders implements service.WorkerService.
func (s *System) TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error) {
	if len(q.Abandoned) > entropy.MaxBatch {
		return jobs.TunnelOrders{}, entropy.Errorf(entropy.CodeTooLarge, "%d abandoned jobs, at most %d are allowed", len(q.Abandoned), entropy.MaxBatch)
	}
	for _, h := range q.Abandoned {
		if err := s.jobs.MayAccept(ctx, h.JobID, h.AssignmentID); err != nil {
			continue // the assignment is no longer current
		}
		if _, err := s.Cancel(ctx, h.JobID, entropy.Operation{Reason: "its client disconnected"}); err != nil && entropy.ErrorCode(err) != entropy.CodeConflict {
			return jobs.TunnelOrders{}, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-s.bell.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	w := entropy.WorkerID(core.PrincipalFrom(ctx).Name)
	return jobs.TunnelOrders{Orders: s.tunnels.Orders(ctx, w, min(q.Wait.D(), service.MaxWait))}, nil
}

// AnswerTunnel implements service.WorkerService.
func (s *System) AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	return s.tunnels.Answer(entropy.WorkerID(core.PrincipalFrom(ctx).Name), id)
}

// Signal implements jobs.ActorService.
func (s *System) Signal(ctx context.Context, id entropy.JobID, r jobs.SignalRequest) error {
	name, invalid := jobs.ParseSignal(r.Signal)
	j, missing := s.jobs.FindJob(ctx, id)
	if err := cmp.Or(invalid, missing, s.ops.Writable()); err != nil {
		return err
	}
	if err := s.deliversSignals(j); err != nil {
		return err
	}
	out, err := s.jobs.Command(ctx, id, &job.Command{Cmd: jobs.RequestSignal{Signal: name, Principal: core.PrincipalFrom(ctx).String()}})
	if err != nil {
		return err
	}
	if err := s.deliversSignals(out.Job); err != nil { // check again: a new attempt may have started on another worker
		return err
	}
	lease := out.Job.Lease
	conn, err := s.tunnels.Open(ctx, lease.WorkerID, jobs.TunnelOrder{JobID: id, AssignmentID: lease.AssignmentID,
		Signal: name, Steps: r.Steps && j.Spec.Batch != nil})
	if err != nil {
		return entropy.Errorf(entropy.CodeConflict, "the signal was not sent: %s", entropy.AsError(err).Message)
	}
	defer conn.Close()
	limited, cancel := context.WithTimeout(ctx, signalTimeout)
	defer cancel()
	defer context.AfterFunc(limited, func() { _ = conn.Close() })()
	var refusal *entropy.Error
	if err := json.NewDecoder(io.LimitReader(conn, 1<<16)).Decode(&refusal); err != nil {
		return entropy.Errorf(entropy.CodeUnknown, "worker %s did not confirm the signal; it may or may not have been sent", lease.WorkerID)
	}
	if refusal != nil {
		return entropy.Errorf(entropy.CodeConflict, "the signal was not sent: %.500s", refusal.Message)
	}
	return nil
}

// signalTimeout is how long a worker that has taken a signal order has to confirm it.
const signalTimeout = 10 * time.Second

// deliversSignals returns an error if the job's worker is too old and would misinterpret a signal order.
func (s *System) deliversSignals(j *entropy.Job) error {
	if j.Lease == nil {
		return nil
	}
	if w, ok := s.registry.Info(j.Lease.WorkerID); ok && w.TooOld() {
		return errTooOld(w.ID, "deliver signals")
	}
	return nil
}
