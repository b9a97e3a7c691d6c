package action

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/actions"
)

func (a *Actor) onRequest(c *es.Context, m *Request) (*Outcome, error) {
	changed, err := a.execute(c, m.Operation, func(x *actions.Action, now time.Time) ([]entropy.Event, error) {
		return m.Asked.Create(x, a.cfg.Rule(m.Asked.Spec.Command), m.Principal, now)
	})
	if err != nil {
		return nil, err
	}
	return &Outcome{Action: a.action, Unchanged: !changed}, nil
}

func (a *Actor) onSet(c *es.Context, m *Set) (*Outcome, error) {
	changed, err := a.execute(c, m.Operation, func(x *actions.Action, now time.Time) ([]entropy.Event, error) {
		if x == nil {
			return nil, NotFound(a.id)
		}
		return x.Set(m.Verb, m.Principal, m.Op, now)
	})
	if err != nil {
		return nil, err
	}
	return &Outcome{Action: a.action, Unchanged: !changed}, nil
}

// NotFound returns the error for an unknown action ID.
func NotFound(id entropy.ActionID) error {
	return entropy.Errorf(entropy.CodeNotFound, "action %s not found", id).WithHint("list actions with entropy actions ls")
}

func (a *Actor) onReport(c *es.Context, m *Report) (actions.ActionVerdict, error) {
	v := actions.ActionVerdict{Report: m.ID, ActionID: m.Report.ActionID,
		AttemptID: m.Report.AttemptID, Verdict: actions.ReportRefused, Message: "action not found"}
	_, err := a.execute(c, nil, func(x *actions.Action, now time.Time) (events []entropy.Event, err error) {
		if x == nil {
			return nil, nil
		}
		if !a.cfg.MayExecute(m.Report.Executor, x.Spec.Command) {
			return nil, entropy.Errorf(entropy.CodeForbidden, "the credential of %s does not allow the command %s", m.Report.Executor, x.Spec.Command)
		}
		events, v, err = x.Report(m.Type, m.ID, m.Report, now)
		return events, err
	})
	if err != nil {
		return actions.ActionVerdict{}, err
	}
	if l := a.live(); l != nil && v.Verdict == actions.ReportAccepted && l.ID == v.AttemptID {
		a.lastReport = a.cfg.Now()
		if m.Type == actions.ActionProgressType {
			a.cfg.Progress(a.id, l.ID, &m.Report, a.lastReport)
		}
	}
	return v, nil
}

// onTurn issues the action under a new attempt ID. If the append fails, the dispatcher sends another Turn.
func (a *Actor) onTurn(c *es.Context) {
	_, err := a.execute(c, nil, func(x *actions.Action, now time.Time) ([]entropy.Event, error) {
		if x == nil {
			return nil, nil
		}
		note := ""
		if a.cfg.Waits != nil && x.Ready(now) {
			note = a.cfg.Waits(x)
		}
		return x.IssueTo(actions.AttemptID(entropy.NewID()), note, now)
	})
	if err != nil {
		a.cfg.Logger.Warn("cannot dispatch an action; retrying later", "action", a.id, "error", err)
	}
}

func (a *Actor) onRevive(c *es.Context) {
	if a.load(c) != nil {
		return
	}
	a.lastReport = a.cfg.Now()
	a.follow(c)
}

// send publishes the order of the current attempt in a separate goroutine.
func (a *Actor) send(c *es.Context) {
	order, envelope, ok := a.action.Order(a.cfg.Now())
	if !ok || a.cfg.Orders == nil {
		return
	}
	a.sending = order.AttemptID
	orders := a.cfg.Orders
	c.Go(func() any {
		ctx, cancel := context.WithTimeout(context.Background(), issueTimeout)
		defer cancel()
		return &sent{order.AttemptID, orders.Issue(ctx, order, envelope)}
	})
}

func (a *Actor) onSent(c *es.Context, m *sent) {
	if a.sending != m.attempt {
		return
	}
	wait := reissueInterval
	if a.tries++; m.err == nil {
		a.tries = 0
	} else {
		wait = min(minIssueBackoff<<min(a.tries-1, 10), maxIssueBackoff)
		level := slog.LevelWarn
		if a.tries > 1 { // the first failure was already logged as a warning
			level = slog.LevelDebug
		}
		a.cfg.Logger.Log(context.Background(), level, "cannot publish an order", "action", a.id, "attempt", m.attempt, "error", m.err)
	}
	if l := a.live(); l != nil && l.ID == m.attempt && l.Executor == "" {
		c.After(wait, resend{m.attempt})
	}
}

// onResend publishes an order again if no executor has accepted it. An empty attempt means the current one.
func (a *Actor) onResend(c *es.Context, attempt actions.AttemptID) {
	if a.load(c) != nil {
		return
	}
	if l := a.live(); l != nil && l.Executor == "" && (attempt == "" || attempt == l.ID) {
		a.send(c)
	}
}
