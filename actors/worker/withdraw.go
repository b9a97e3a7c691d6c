package worker

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Executors stop running jobs. This file stops an assignment while its result is being uploaded.

// stoppedUploadTimeout limits the time for uploading the output and small artifacts of a canceled or superseded attempt.
const stoppedUploadTimeout = 10 * time.Second

// stop applies stop directives to fetches, pending results and running jobs.
func (n *Node) stop(stops []jobs.StopDirective) {
	n.noteLosses(stops)
	if len(stops) == 0 {
		return
	}
	n.fetches.stop(stops)
	for _, r := range n.out.withdraw(stops) {
		go n.amendWithdrawn(r)
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, ex := range n.executors() {
		if err := ex.stop(ctx, stops); err != nil {
			n.log.Error("the executor could not be asked to stop assignments", slog.Any("error", err))
		}
	}
}

// unwanted reports whether a stop request with this reason discards the result of a job that has already finished. A
// preemption or a deadline does not, because the job finished in time.
func unwanted(reason entropy.Reason) bool {
	return reason == entropy.ReasonCancel || reason == entropy.ReasonSuperseded
}

// withdraw marks the results of canceled or superseded attempts and interrupts their uploads. It returns the newly
// marked ones.
func (o *outbox) withdraw(stops []jobs.StopDirective) (fresh []*result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range stops {
		r := o.tracked[s.AssignmentID]
		if r == nil || r.withdrawn != "" || r.reported || !unwanted(s.Reason) {
			continue
		}
		// A preempted or evacuated attempt keeps uploading its checkpoint, unless the job is canceled.
		if r.exit.Completion.Outcome == jobs.OutcomeStopped && !r.waits && (over(&r.exit) || s.Reason != entropy.ReasonCancel) {
			continue
		}
		r.withdrawn = s.Reason
		if r.interrupt != nil {
			r.interrupt()
		}
		fresh = append(fresh, r)
	}
	return fresh
}

// amendWithdrawn rewrites the result of an attempt that was canceled or superseded during delivery. The new result says
// that the attempt was stopped, and a superseded one has no artifacts or checkpoint. Node.pump then delivers it.
func (n *Node) amendWithdrawn(r *result) {
	x := r.exit
	c := &x.Completion
	c.Outcome, c.Reason, c.Message, c.Result = jobs.OutcomeStopped, r.withdrawn, reasons.StoppedInUpload.String(), nil
	if r.withdrawn != entropy.ReasonCancel {
		x.Files, c.Artifacts, x.Checkpoint = nil, nil, false
	}
	for wait := newBackoff(); n.out.current(r); {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		err := r.ex.amend(ctx, x)
		cancel()
		if err == nil {
			return
		}
		n.log.Error("cannot write the result of a canceled job to the spool", slog.Any("error", err), slog.String("assignment_id", string(x.ID())))
		if !wait.Wait(n.life) {
			return
		}
	}
}

// isWithdrawn reports whether the result's attempt was canceled or superseded during delivery.
func (o *outbox) isWithdrawn(r *result) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return r.withdrawn != ""
}

// sending returns a copy of the session for uploading one result. Its context is also canceled if the result is
// withdrawn.
func (s *session) sending(r *result) (*session, func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	s.n.out.mu.Lock()
	defer s.n.out.mu.Unlock()
	if r.interrupt = cancel; r.withdrawn != "" {
		cancel()
	}
	return &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}, cancel
}

// finishStopped uploads the output and small artifacts of canceled and superseded attempts. They have their own queue and a
// time limit, so that they are reported promptly.
func (s *session) finishStopped() {
	for {
		next := s.n.out.stopped.take(s.ctx, 1)
		if len(next) == 0 {
			return
		}
		r := next[0]
		if !s.n.out.current(r) {
			continue
		}
		began, long := time.Now(), s.n.reportIfLong()
		ctx, cancel := context.WithTimeout(s.ctx, stoppedUploadTimeout)
		u := &session{n: s.n, reg: s.reg, ctx: ctx, end: s.end}
		_ = u.finishLogs(r) // a stopped attempt does not wait for room
		if r.outputFollows = ctx.Err() != nil && r.exit.Completion.Reason == entropy.ReasonCancel; r.outputFollows {
			r.losses = []string{reasons.OutputFollows.String()}
		}
		r.early = u.stageEarly(r)
		late := ctx.Err() != nil
		cancel()
		long.Stop()
		switch {
		case s.ctx.Err() != nil:
			s.n.out.stopped.put(r)
			return
		case late && !s.n.connected(began): // the control plane is unreachable, so the completion could not be reported either
			s.n.out.stopped.put(r)
		default:
			s.n.out.ready.put(r)
		}
	}
}

// over reports whether an attempt was canceled or superseded, so that its end is reported before its large artifacts.
func over(x *spool.Exit) bool {
	return x.Completion.Outcome == jobs.OutcomeStopped && unwanted(x.Completion.Reason)
}
