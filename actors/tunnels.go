package actors

import (
	"context"
	"io"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler"
)

var (
	_ entropy.TunnelService       = (*System)(nil)
	_ entropy.TunnelWorkerService = (*System)(nil)
)

// OpenTunnel implements entropy.TunnelService.
func (s *System) OpenTunnel(ctx context.Context, r entropy.TunnelRequest) (io.ReadWriteCloser, error) {
	if r.Port < 0 || r.Port > 65535 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "port %d must be between 1 and 65535", r.Port)
	}
	t, err := s.awaitAttempt(ctx, r)
	if err != nil {
		return nil, err
	}
	if w, ok := s.registry.Info(t.WorkerID); ok && w.Labels[entropy.LabelConsole] == "" && !s.tunnels.Polled(t.WorkerID) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "worker %s runs release %s, which does not support tunnels", t.WorkerID, w.AgentVersion).
			WithHint("upgrade the worker; its jobs keep running during the upgrade")
	}
	if t.End != "" { // its worker may rest; the end of its claim wakes it
		s.scheduler.Tell(scheduler.Withdraw{Worker: t.WorkerID})
	}
	return s.tunnels.Open(ctx, t.WorkerID, entropy.TunnelOrder{JobID: r.JobID, AssignmentID: t.AssignmentID, Port: r.Port})
}

// awaitAttempt returns the newest attempt that has started and that r wants, and
// waits for it if it has to. A port is of use only while the job runs; its streams
// may have to be read to their end afterwards.
func (s *System) awaitAttempt(ctx context.Context, r entropy.TunnelRequest) (*entropy.Attempt, error) {
	over := time.NewTimer(min(r.Wait, entropy.MaxWait))
	defer over.Stop()
	for {
		rung, quit := s.bell.listen(entropy.Entity(entropy.KindJob, string(r.JobID)))
		j, err := s.existing(ctx, r.JobID)
		if err != nil {
			quit()
			return nil, err
		}
		t := startedAttempt(j, 0)
		if t != nil && t.Number > r.After && (t.End == "" || r.Port == 0) {
			quit()
			return t, nil
		}
		if j.State.Terminal() {
			quit()
			return nil, entropy.Errorf(entropy.CodeConflict, "job %s has already finished (%s)", j.ID, j.State).WithHint("see entropy job %s", j.ID)
		}
		select {
		case <-rung:
			continue
		case <-over.C:
			err = entropy.Errorf(entropy.CodeConflict, "job %s is %s, not running", j.ID, j.State).WithHint("see why: entropy explain %s", j.ID)
		case <-s.done:
			err = errStopping()
		case <-ctx.Done():
			err = entropy.Errorf(entropy.CodeUnavailable, "the tunnel was canceled: %v", context.Cause(ctx))
		}
		quit()
		return nil, err
	}
}

// TunnelOrders implements entropy.TunnelWorkerService.
func (s *System) TunnelOrders(ctx context.Context, q entropy.TunnelPoll) (entropy.TunnelOrders, error) {
	if len(q.Abandoned) > entropy.MaxBatch {
		return entropy.TunnelOrders{}, entropy.Errorf(entropy.CodeTooLarge, "%d abandoned jobs, at most %d are allowed", len(q.Abandoned), entropy.MaxBatch)
	}
	for _, h := range q.Abandoned {
		if err := s.mayAccept(ctx, h.JobID, h.AssignmentID); err != nil {
			continue // another attempt runs elsewhere, or none
		}
		if _, err := s.Cancel(ctx, h.JobID, entropy.Operation{Reason: "its client disconnected"}); err != nil && entropy.ErrorCode(err) != entropy.CodeConflict {
			return entropy.TunnelOrders{}, err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	w := entropy.WorkerID(entropy.PrincipalFrom(ctx).Name)
	return entropy.TunnelOrders{Orders: s.tunnels.Orders(ctx, w, min(q.Wait.D(), entropy.MaxWait))}, nil
}

// AnswerTunnel implements entropy.TunnelWorkerService.
func (s *System) AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	return s.tunnels.Answer(entropy.WorkerID(entropy.PrincipalFrom(ctx).Name), id)
}
