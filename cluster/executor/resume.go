package executor

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
)

// resume reruns a repeatable handler for an attempt that an earlier process started.
func (r *run) resume(h *handler, rec *record) {
	a := &attempt{rec: rec, h: h, bound: true, log: r.logOf(rec)}
	r.mu.Lock()
	r.attempts[rec.Order.AttemptID] = a
	r.mu.Unlock()
	a.log.Info("going on with what an earlier process has begun")
	r.running.Go(func() {
		defer r.drop(a)
		slots := r.slotsFor(h)
		for !slots.take() {
			if slots.wait(r.work) != nil {
				return // the next process resumes it
			}
		}
		defer slots.give()
		r.deliver(r.carryOut(a))
	})
}

// logOf returns a logger annotated with the command, action and attempt.
func (r *run) logOf(rec *record) *slog.Logger {
	return r.log.With(slog.String("command", rec.Order.Command),
		slog.String("action", string(rec.Order.ActionID)), slog.String("attempt", string(rec.Order.AttemptID)))
}

// interrupt cancels the repeatable handlers immediately, since the next process resumes them.
func (r *run) interrupt() {
	r.mu.Lock()
	var all []*attempt
	for _, a := range r.attempts {
		if a.h.repeatable {
			all = append(all, a)
		}
	}
	r.mu.Unlock()
	for _, a := range all {
		a.end(errStopped)
	}
}

// interrupted reports whether a repeatable handler was canceled only because the executor is stopping.
func (a *attempt) interrupted(ctx context.Context, err error) bool {
	return err != nil && a.h.repeatable && errors.Is(context.Cause(ctx), errStopped)
}

// Ended reports whether a handler's context is done because the action was canceled or timed out. It returns false if
// the executor is stopping or another attempt has taken over.
func Ended(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, errCanceled) || errors.Is(cause, errTimeout)
}

// announce tells the control plane what the commands do and which arguments they have.
func (r *run) announce(ctx context.Context, handlers map[string]*handler) {
	var said actions.Announcement
	for _, h := range handlers {
		if h.description != "" || h.arguments != nil {
			said.Commands = append(said.Commands, actions.CommandInfo{Name: h.command, Description: h.description, Args: h.arguments, DryRun: h.dryRun})
		}
	}
	if len(said.Commands) == 0 {
		return
	}
	e, err := said.Envelope(r.conf.Name, time.Now())
	if err != nil {
		r.log.Error("cannot encode the command descriptions", slog.Any("error", err))
		return
	}
	switch v, err := r.report(ctx, e); {
	case err != nil: // the executor is stopping
	case v.Verdict != actions.ReportAccepted:
		r.log.Warn("cannot announce the command descriptions", slog.String("why", v.Message))
	}
}
